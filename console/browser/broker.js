// A broker for the tests, with members that work as fast as they are let: the real program, on ports of its own.

import { execFile, spawn } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";

const READY_MS = 90_000;

export class Broker {
  #process;
  #folder;
  #children = new Set();

  /** Starts it, as a node if `upstream` names a Kafka; resolves once it serves. */
  static async start(program, settings = [], upstream = null) {
    const broker = new Broker();
    const [kafka, http] = [await freePort(), await freePort()];
    broker.program = program;
    broker.bootstrap = `127.0.0.1:${kafka}`;
    broker.url = `${settings.includes("admin.tls=true") ? "https" : "http"}://127.0.0.1:${http}`;
    broker.#folder = await mkdtemp(join(tmpdir(), "anabranch-console-"));
    const args = ["serve", "--data", broker.#folder, "--listen", broker.bootstrap, "--http", `127.0.0.1:${http}`];
    args.push(...settings.flatMap((setting) => ["--set", setting]));
    if (upstream) args.push("--upstream", upstream);
    broker.#process = spawn(program, args, { stdio: ["ignore", "ignore", "inherit"] });
    await until(async () => (await fetch(`${broker.url}/readyz`).catch(() => null))?.ok, "the broker to be ready", READY_MS);
    return broker;
  }

  get #environment() {
    return { ...process.env, ANABRANCH_BOOTSTRAP: this.bootstrap, ANABRANCH_ADMIN: this.url };
  }

  /** Runs a command of the program to its end; what it printed. */
  async run(args, input = "") {
    const child = spawn(this.program, args, { env: this.#environment, stdio: ["pipe", "pipe", "pipe"] });
    const [out, err] = [text(child.stdout), text(child.stderr)];
    // A command that takes no input may end before it was offered any.
    child.stdin.on("error", () => {});
    child.stdin.end(input);
    const code = await new Promise((resolve) => child.on("close", resolve));
    if (code !== 0) throw new Error(`anabranch ${args.join(" ")} ended with ${code}: ${await err}`);
    return out;
  }

  /** Enables a group by its setting, which takes no sample of its records. */
  async enable(group) {
    await this.run(["group", "config", group, "elastic.order=key"]);
  }

  /** Runs a command line in a shell whose environment names no broker; what it printed. */
  async shell(line) {
    const { stdout } = await promisify(execFile)("bash", ["--norc", "-c", line], { env: { PATH: `${dirname(this.program)}:${process.env.PATH}` } });
    return stdout;
  }

  /** Starts a command that goes on; it is ended with the broker. */
  background(args, stdio = "ignore", stdin = "ignore") {
    return this.#adopt(spawn(this.program, args, { env: this.#environment, stdio: [stdin, stdio, "ignore"] }));
  }

  /** Starts another program that goes on, with its output in a pipe; it is ended with the broker. */
  beside(program, args, environment) {
    return this.#adopt(spawn(program, args, { env: { ...process.env, ...environment }, stdio: ["ignore", "pipe", "ignore"] }));
  }

  #adopt(child) {
    this.#children.add(child);
    child.on("exit", () => this.#children.delete(child));
    return child;
  }

  /** A member of a group that takes so many bytes of records a second: its output is a pipe that is read that slowly. */
  member(topic, group, bytesPerSecond) {
    const args = ["consume", topic, "--group", group, "--from", "start"];
    const child = this.background([...args, "-X", `client.id=${group}-${this.#children.size + 1}`], "pipe");
    child.stdout.pause();
    const timer = setInterval(() => child.stdout.read(Math.ceil(bytesPerSecond / 10)) ?? child.stdout.read(), 100);
    child.on("exit", () => clearInterval(timer));
    return {
      /** Stops reading its output, so that it hangs at a record and stays in the group. */
      stall: () => clearInterval(timer),
      async leave() {
        clearInterval(timer);
        child.stdout.resume();
        child.kill("SIGTERM");
        await new Promise((resolve) => child.on("exit", resolve));
      },
    };
  }

  async api(path) {
    const response = await fetch(`${this.url}/api/v1/${path}`);
    return response.json();
  }

  async stop() {
    const ends = [...this.#children, this.#process].map((child) => {
      if (child.exitCode != null || child.signalCode != null) return null;
      const end = new Promise((resolve) => child.on("exit", resolve));
      child.kill("SIGKILL");
      return end;
    });
    await Promise.all(ends);
    await rm(this.#folder, { recursive: true, force: true });
  }
}

/** Waits until it is so. */
export async function until(check, what, patienceMs = 30_000) {
  const end = Date.now() + patienceMs;
  for (;;) {
    if (await check()) return;
    if (Date.now() > end) throw new Error(`waited in vain for ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}

async function text(stream) {
  let all = "";
  for await (const chunk of stream) all += chunk;
  return all;
}

/** With FIRST_PORT set, ports are counted up from it; otherwise the system chooses them. */
let nextPort = Number(process.env.FIRST_PORT ?? 0);

export function freePort() {
  return new Promise((resolve, reject) => {
    const server = createServer();
    server.on("error", reject);
    server.listen(nextPort && nextPort++, "127.0.0.1", () => {
      const { port } = server.address();
      server.close(() => resolve(port));
    });
  });
}
