// Publishes a number every second, and prints the numbers of all examples. It connects to vigil proxy.
import { connect } from "@nats-io/transport-node";

function fail(reason) {
  console.error(reason);
  process.exit(1);
}

// The first connection may take any time, so the signals need a handler before it.
let onSignal = () => fail("stopped before the first connection");
process.once("SIGTERM", () => onSignal());
process.once("SIGINT", () => onSignal());

// nats.js reports nothing while it tries, not even a refused login.
const reminder = setInterval(() => console.error("not connected yet; check the URL and the login, and see the proxy's log"), 10_000);
const nc = await connect({
  servers: process.env.NATS_URL || "nats://127.0.0.1:4222",
  name: "node-example", // shown in the proxy's log
  waitOnFirstConnect: true, // the proxy or the servers may start later
  maxReconnectAttempts: -1, // the default is 10
  ignoreAuthErrorAbort: true, // otherwise an expired JWT ends the reconnects
  reconnectTimeWait: 250,
  // A login belongs here. This one reads a renewed file again:
  //   authenticator: credsAuthenticator(() => readFileSync("app.creds")),
  // Set no tls option: TLS ends at the proxy.
});
clearInterval(reminder);
console.log(`connected to ${nc.info.server_name}`);

nc.subscribe("ticks.*", {
  callback: (err, msg) => {
    if (err) console.error(`subscription failed: ${err.message}`);
    else console.log(`received ${msg.subject} ${msg.string()}`);
  },
});

let count = 0;
const ticker = setInterval(() => nc.publish("ticks.node", String(++count)), 1000);

// Handles the messages that are on their way, sends the published ones, and closes the connection.
async function stop() {
  clearInterval(ticker);
  setTimeout(() => fail("not drained within 5 s"), 5000).unref();
  await nc.drain().catch((err) => fail(`not drained: ${err.message}`));
  console.log("drained");
}
onSignal = stop;

// Exit if an error closes the connection for good.
nc.closed().then((err) => err && fail(`closed: ${err.message}`));

for await (const status of nc.status()) {
  if (status.type === "disconnect") console.log("disconnected");
  if (status.type === "reconnect") console.log(`reconnected to ${nc.info.server_name}`);
}
