// A real Apache Kafka on loopback, for the tests of a node. `compat/kafka_cluster.py` installs and runs it.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { freePort } from "./broker.js";

const SCRIPT = fileURLToPath(new URL("../../compat/kafka_cluster.py", import.meta.url));

/** The class path of Kafka's own libraries, which `startKafka` has installed. */
export const KAFKA_JARS = fileURLToPath(new URL("../../.cache/compat/tools/jars/*", import.meta.url));

/** Kafka's controller takes the port after the broker's, which may be in use. */
const ATTEMPTS = 5;

/** Starts Kafka, and resolves to `{bootstrap, secured, stop()}` once it serves groups. With `isSecured` it has ACLs:
 * `bootstrap` is then its administrator's, and `secured` takes SCRAM-SHA-512. */
export async function startKafka({ isSecured = false } = {}) {
  for (let attempt = 1; ; attempt++) {
    const port = await freePort();
    // Where ports are counted up, this reserves the controller's.
    await freePort();
    const saslPort = isSecured ? await freePort() : null;
    const sasl = saslPort ? ["--sasl-port", String(saslPort)] : [];
    const child = spawn("python3", [SCRIPT, "--port", String(port), ...sasl], { stdio: ["ignore", "pipe", "pipe"] });
    const ended = once(child, "close");
    let errors = "";
    child.stderr.on("data", (chunk) => (errors += chunk));
    for await (const line of createInterface({ input: child.stdout })) {
      if (!line.startsWith("Kafka is ready")) continue;
      child.stdout.resume();
      return {
        bootstrap: `127.0.0.1:${port}`,
        secured: saslPort && `127.0.0.1:${saslPort}`,
        async stop() {
          child.kill("SIGTERM");
          await ended;
        },
      };
    }
    await ended;
    if (attempt === ATTEMPTS || !errors.includes("cannot listen on port")) throw new Error(`Kafka did not start: ${errors}`);
  }
}
