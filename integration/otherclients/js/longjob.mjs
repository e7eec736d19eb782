// A worker of the official JavaScript client whose job blocks its only thread.
// Usage: node longjob.mjs URL MESSAGES
//
// It prints a line when the job begins. The job ends with standard input.
// The program exits with 0 if its ack is confirmed, and MESSAGES have arrived on "news".
import { readFileSync, writeSync } from "node:fs";

import { connect } from "@nats-io/transport-node";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";

const [servers, messages] = process.argv.slice(2);
const timeout = 120_000;
const nc = await connect({ servers, name: "worker", reconnect: false, timeout });
const news = nc.subscribe("news", { max: Number(messages) });

const manager = await jetstreamManager(nc, { timeout });
await manager.streams.add({ name: "JOBS" });
await manager.consumers.add("JOBS", { durable_name: "workers", ack_policy: "explicit", ack_wait: 3600e9 });
const js = jetstream(nc, { timeout });
await js.publish("JOBS");
const consumer = await js.consumers.get("JOBS", "workers");
const job = await consumer.next();

writeSync(1, "working\n");
readFileSync(0);

const isAcked = await job.ackAck({ timeout });
let received = 0;
for await (const _ of news) received++;
if (!isAcked || received !== Number(messages)) throw new Error(`acked: ${isAcked}, with ${received} messages`);
await nc.close();
