import assert from "node:assert/strict";
import { test } from "node:test";
import { bootstrapOf, cli, target, word } from "../page/lib/cli.js";

test("words are quoted where the shell would read them", () => {
  assert.equal(word("orders"), "orders");
  assert.equal(word("it's $HOME"), "'it'\\''s $HOME'");
  assert.equal(word(""), "''");
  assert.equal(word("a\u001b[201~\n'"), String.raw`$'a\x1b[201~\x0a\''`);
  assert.equal(word("a\u202eb"), String.raw`$'a\xe2\x80\xaeb'`);
});

test("commands are those of the program", () => {
  assert.equal(cli.split("bill ing", "orders", 3, true), "anabranch group split 'bill ing' orders:3 --dry-run");
  assert.equal(cli.enableDryRun("g"), "anabranch group enable g --dry-run");
  assert.equal(cli.decisions(null), "anabranch decisions");
  assert.equal(cli.decisions("g"), "anabranch decisions --group g");
  assert.equal(
    cli.reset("g", { topic: "t", partitions: [0, 2], to: { shift_by: -5 }, execute: true }),
    "anabranch group reset g --topic t:0,2 --shift-by=-5 --execute",
  );
  assert.equal(
    cli.reset("g", { topic: "t", to: { time_ms: 0 } }),
    "anabranch group reset g --topic t --to-datetime 1970-01-01T00:00:00.000Z",
  );
  const layout = String.raw`--isolation read_uncommitted --output '%p %o %k %h %s\n'`;
  assert.equal(cli.consume("t", { partition: 1, offset: 7 }), `anabranch consume t --partition 1 --from 7 --until-end ${layout}`);
  assert.equal(cli.consume("t", {}), `anabranch consume t --from=-50 --until-end ${layout}`);
  assert.equal(cli.consume("t", { key: "-k" }, true), `anabranch consume t --key-contains=-k --from end ${layout}`);
  assert.equal(
    cli.consume("t", { key: "k", exact_key: true, value: "zürich", header_value: "a=b" }),
    `anabranch consume t --key k --value-contains 'zürich' --header '=a=b' --from start --until-end ${layout}`,
  );
  assert.equal(cli.limit("g", { records_per_second: null }), "anabranch group limit g --records-per-second none");
});

test("commands name the broker, and a name that starts with - stays an argument", (context) => {
  Object.assign(target, { bootstrap: "kafka:9092", admin: "http://kafka:9099" });
  context.after(() => Object.assign(target, { bootstrap: null, admin: null }));
  assert.equal(cli.topics(), "anabranch topic list -b kafka:9092");
  assert.equal(cli.members("--state"), "anabranch group describe --members -b kafka:9092 --admin http://kafka:9099 -- --state");
  assert.equal(cli.split("g", "-t", 0), "anabranch group split --admin http://kafka:9099 -- g -t:0");
  assert.equal(cli.decisions("-f"), "anabranch decisions --group=-f --admin http://kafka:9099");
});

test("the listener to name is one that the page's host can reach", () => {
  const at = (address, advertised = null) => ({ address, advertised });
  assert.equal(bootstrapOf([at("127.0.0.1:9092"), at("0.0.0.0:9093")], "kafka"), "kafka:9093");
  assert.equal(bootstrapOf([at("[::]:9092", "public.example:19092")], "kafka"), "public.example:19092");
  assert.equal(bootstrapOf([], "kafka"), null);
});
