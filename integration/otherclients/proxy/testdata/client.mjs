// The client program for nats.js. doc_test.go describes its arguments and its lines.
import { setTimeout as sleep } from "node:timers/promises";
import { jetstream } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { connect } from "@nats-io/transport-node";

const [address, name, ...chosen] = process.argv.slice(2);
// nats.js ignores a login in a server's URL.
const url = new URL(address);
const nc = await connect({ name, servers: url.host, user: url.username, pass: url.password });

const report = (kind, value) => console.error(`${kind} ${value} ${Date.now()}`);

// Calls f with 1, 2, 3 ... It catches up after a delay, so that the rate is right.
async function every(millis, f) {
  for (let n = 1, began = Date.now(); ; n++) {
    await f(String(n));
    const wait = began + n * millis - Date.now();
    if (wait > 0) await sleep(wait);
  }
}

async function work(jobs) {
  for await (const m of jobs) {
    report("pull", m.string());
    m.ack();
  }
}

const tasks = {
  publish: () => every(20, (n) => {
    report("sent", n);
    nc.publish(`out.${name}`, n);
  }),
  flood() {
    const data = new Uint8Array(25_000);
    return every(5, () => nc.publish("flood", data));
  },
  request: () => every(20, (n) => nc.request("echo", n).then(
    (reply) => reply.string() === n ? report("reply", n) : report("error", "wrong-reply"),
    () => sleep(20), // the test sees which replies are missing
  )),
  async respond() {
    for await (const m of nc.subscribe(`ask.${name}`)) m.respond(m.data);
  },
  async pull() {
    const consumer = await jetstream(nc).consumers.get("JOBS", name);
    await work(await consumer.consume());
  },
  async late() {
    const consumer = await jetstream(nc).consumers.get("JOBS", name);
    const start = new Promise((callback) => nc.subscribe("start", { callback }));
    await nc.flush();
    report("waits", 1);
    await start;
    await work(await consumer.consume());
  },
  async fetch() {
    const consumer = await jetstream(nc).consumers.get("JOBS", name);
    await work(await consumer.fetch()).catch(() => report("failed", 1));
  },
  async ordered() {
    const consumer = await jetstream(nc).consumers.get("JOBS");
    for await (const m of await consumer.consume()) report("pull", m.string());
  },
  count: () => every(500, () => report("count", nc.stats().outMsgs)),
  async watch() {
    const bucket = await new Kvm(nc).open("STATE");
    for await (const entry of await bucket.watch()) report("watch", entry.string());
  },
};

nc.subscribe("feed", { callback: (_, m) => report("feed", m.string()) });
for (const task of chosen) tasks[task](); // an error ends the program
console.log("ready");
for await (const status of nc.status()) {
  if (status.type !== "reconnect") continue;
  for (const server of nc.getServers()) report("known", server.listen);
  report("reconnected", status.server);
}
throw (await nc.closed()) ?? new Error("the connection is closed");
