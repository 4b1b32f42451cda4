// Records from Confluent's serializers in the console, the search and `consume`, with a mock of a schema registry.

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { Broker, freePort, until } from "./broker.js";
import { launch, nameless, open, shots } from "./page.js";

const { records, responses } = JSON.parse(await readFile(new URL("../../crates/registry/tests/records.json", import.meta.url)));
const KEY = records["avro-string"].value;
const UNKNOWN = "\0\0\0\0\x63abc";

const registry = createServer((request, response) => {
  const document = responses[request.url] ?? responses[request.url.split("?")[0]];
  const status = request.headers.authorization !== `Basic ${btoa("ann:sesame")}` ? 401 : document ? 200 : 404;
  response.writeHead(status).end(JSON.stringify(status === 200 ? document : {}));
});
let [broker, browser, directory, properties] = [];

before(async () => {
  await once(registry.listen(await freePort(), "127.0.0.1"), "listening");
  directory = await mkdtemp(join(tmpdir(), "anabranch-registry-"));
  properties = join(directory, "client.properties");
  await writeFile(properties, `schema.registry.url=http://127.0.0.1:${registry.address().port}\nbasic.auth.user.info=ann:sesame\n`);
  [broker, browser] = await Promise.all([Broker.start(process.env.ANABRANCH, [`schema.registry.config=${properties}`]), launch()]);
  await broker.run(["topic", "create", "orders", "copy", "hot"]);
  const lines = [...Object.values(records), { value: btoa(UNKNOWN) }].map(({ value, header }, at) => {
    const headers = header ? [{ key: "__value_schema_id", value_base64: header }] : [];
    return JSON.stringify({ key_base64: at === 0 ? KEY : btoa(`order-${at}`), value_base64: value, headers });
  });
  await broker.run(["produce", "orders", "--input", "json"], lines.join("\n"));
});

after(async () => {
  await browser?.close();
  await broker?.stop();
  registry.close();
  await rm(directory, { recursive: true });
});

test("consume prints JSON, and its layout json still copies the bytes", async () => {
  const consume = (...args) => broker.run(["consume", ...args, "-e", "--command-config", properties]);
  assert.deepEqual((await consume("orders")).split("\n"), [...Object.values(records).map((one) => one.json), UNKNOWN, ""]);
  assert.equal(await consume("orders", "--schema-registry", "none"), await broker.run(["consume", "orders", "-e"]));
  const lines = await consume("orders", "-f", "json");
  assert.match(lines, /"key_decoded":"customer-7","value_decoded":\{"id":9223372036854775807,.*"value_decode_error":"schema 99: /s);
  assert.match(lines, /"value_decoded":\{"sku":"bolt"\},"value_decoded_type":"shop.Cart.Line"/);
  await broker.run(["produce", "copy", "--input", "json"], lines);
  assert.equal(await consume("copy", "-f", "json"), lines.replaceAll('"topic":"orders"', '"topic":"copy"'));
});

test("the console shows and searches decoded records, and says why one is not decoded", { timeout: 120_000 }, async () => {
  const { page, faults, close } = await open(browser, `${broker.url}/#/topics/orders`);
  await page.getByRole("button", { name: "Details of partition 0, offset 9" }).click();
  await page.getByText(/^Not decoded: schema 99: .* does not have this schema/).waitFor();
  await page.getByText("hex 0000000063616263").waitFor();
  await shots(page, "schemas");
  // Neither a field's name nor an enum's symbol is in the bytes.
  await page.goto(`${broker.url}/#/topics/orders?value="state":"paid"`);
  await page.getByText(/^1 record, .* searched only as bytes: schema 99/).waitFor();
  await page.goto(`${broker.url}/#/topics/orders?key=customer-7&exact=1`);
  await page.getByText(/^1 record, .* in 1 partition\.$/).waitFor();
  await page.getByRole("link", { name: "0", exact: true }).click();
  await page.getByText("Avro, schema 2").waitFor();
  await page.getByText("shop.Order", { exact: true }).waitFor();
  await page.getByText('"id": 9223372036854775807,').waitFor();
  assert.deepEqual(await nameless(page), []);
  await shots(page, "avro");
  await close();
  assert.deepEqual(faults, []);
});

test("a hot key is named as its schema decodes it", async () => {
  await broker.run(["produce", "hot", "--input", "json"], `{"key_base64":"${KEY}","value":"v"}\n`.repeat(500));
  await broker.run(["consume", "hot", "-g", "billing", "-n", "1"]);
  await until(async () => /key 0x[\da-f]+ \("customer-7"\) has about 100 %/.test(await broker.run(["group", "explain", "billing"])), "the key");
  const advise = (...args) => broker.run(["advise", "billing", "--watch", "1s", "--command-config", properties, ...args]);
  assert.match(await advise(), /hot keys in a sample of \d+: 0x[\da-f]+ \("customer-7"\) 100 %/);
  const [hot] = JSON.parse(await advise("--format", "json")).groups[0].partitions[0].hot_keys;
  assert.deepEqual([hot.key_decoded, hot.encoding], ["customer-7", "hex"]);
});

test("every reader of records names the topic's subject to the registry", async () => {
  responses["/schemas/ids/3?subject=abroad-key"] = { schema: '"bytes"' };
  const json = JSON.stringify(btoa("\x14customer-7"));
  await broker.run(["topic", "create", "abroad"]);
  await broker.run(["produce", "abroad", "--input", "json"], `{"key_base64":"${KEY}","value":"v"}\n`.repeat(500));
  const consume = ["consume", "abroad", "-g", "customs", "-n", "1", "-f", "%k", "--command-config", properties];
  assert.equal((await broker.run(consume)).trim(), json);
  assert.equal((await broker.api("topics/abroad/record?partition=0&offset=0")).key.decoded.json, json);
  assert.equal((await broker.api("topics/abroad/messages")).messages[0].key.decoded.json, json);
  const search = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify({ key: json }) };
  assert.equal((await (await fetch(`${broker.url}/api/v1/topics/abroad/search`, search)).json()).records[0].key.decoded.json, json);
  await until(async () => (await broker.run(["group", "explain", "customs"])).includes(`(${json}) has`), "the key");
});
