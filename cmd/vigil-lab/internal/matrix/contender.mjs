// This program runs nats.js, the official JavaScript client, for the lab. For Go clients, lab.Contend does
// the same. Usage:
//
//   node contender.mjs NAME ADDRESS SUBJECT OPTIONS [TO INTERVAL]
//
// The program subscribes to SUBJECT. With TO, it publishes a message to that subject every INTERVAL ms.
// OPTIONS are the options of connect() as JSON. The program writes a line to standard output once the
// subscription is in effect, and each event as a line of JSON to standard error. It ends when it receives
// SIGTERM, or when its standard input is closed.
//
// If OPTIONS has "behindProxy", ADDRESS is that of vigil proxy. The proxy then reports when the connection is
// lost and when it works again, because only the proxy knows the cause.

import { connect } from "@nats-io/transport-node";

// The size of a published message in bytes, as in clientprocess.go.
const publishSize = 16 << 10;

const [name, address, subject, options, to, publishEvery] = process.argv.slice(2);

// The Unix time in nanoseconds, as text: a JavaScript number is not exact enough for it.
const now = () => `${Math.round((performance.timeOrigin + performance.now()) * 1e3)}000`;

// Reports an event. The keys are those of lab.Event.
const report = (kind, more = {}) => {
  const rest = JSON.stringify({ kind, ...more });
  process.stderr.write(`{"at":${now()},${rest.slice(1)}\n`);
};

process.stdin.on("end", () => process.exit()).resume();

const { behindProxy, ...settings } = JSON.parse(options);
process.stderr.write(`connecting, ${Math.round(performance.now())} ms after the start\n`);
const nc = await connect({ servers: `nats://${address}`, name, ...settings });
nc.subscribe(subject, {
  callback: (err, m) => {
    const number = err ? null : /^(\d{1,9})(?: |$)/.exec(m.string());
    if (number) report("received", { n: Number(number[1]) });
  },
});
await nc.flush();

// nats.js first reports "staleConnection", and "disconnect" when the socket is closed, which may be much
// later. Only the first of the two is reported as a loss.
let lost = false;
let reason = "";
const reportLosses = async () => {
  for await (const s of nc.status()) {
    switch (s.type) {
      case "staleConnection":
        report("lost", { cause: "nats: stale connection", own: true });
        lost = true;
        break;
      case "error":
        reason = s.error.message;
        break;
      case "disconnect":
        // If the server closed the connection, nats.js reports no reason.
        if (!lost) report("lost", { cause: reason || "disconnected", own: false });
        lost = false;
        reason = "";
        break;
      case "reconnect":
        report("connected");
    }
  }
};
if (!behindProxy) reportLosses();

// nats.js accepts messages without limit, even if its socket is full. The program stops publishing while
// more than maxUnconfirmed bytes are not confirmed by a flush, so that they do not fill the memory.
const maxUnconfirmed = 64 << 20;
const flushEvery = 1 << 20; // bytes
let published = 0; // number of messages
let unconfirmed = 0; // bytes
let unflushed = 0; // bytes since the last flush began
const flush = () => {
  const bytes = unflushed;
  unflushed = 0;
  nc.flush().then(
    () => (unconfirmed -= bytes),
    () => (unconfirmed -= bytes), // the connection was lost, and the messages with it
  );
};
if (to) {
  const timer = setInterval(() => {
    if (unconfirmed >= maxUnconfirmed) return;
    try {
      nc.publish(to, `${published} `.padEnd(publishSize, "."));
    } catch {
      clearInterval(timer); // nats.js has stopped reconnecting
      return;
    }
    published++;
    unconfirmed += publishSize;
    unflushed += publishSize;
    if (unflushed >= flushEvery) flush();
  }, Number(publishEvery));
}
process.on("SIGTERM", () => {
  report("published", { n: published });
  process.exit();
});
process.stdout.write("ready\n");
