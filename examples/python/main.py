"""Publishes a number every second, and prints the numbers of all examples. It connects to vigil proxy."""

import asyncio
import os
import signal
import sys

import nats


async def on_message(msg):
    print("received", msg.subject, msg.data.decode(errors="replace"))


async def on_disconnect():
    print("disconnected")


async def on_reconnect():
    print("reconnected")


async def on_error(err):
    print(f"error: {err!r}", file=sys.stderr)


def fail(reason):
    sys.stdout.flush()
    print(reason, file=sys.stderr)
    os._exit(1)  # sys.exit would wait for the drain, which continues after it is cancelled


def on_signal(handler):
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: handler())


async def main():
    # The first connection may take any time, so the signals need a handler before it.
    loop = asyncio.get_running_loop()
    on_signal(lambda: loop.call_soon_threadsafe(fail, "stopped before the first connection"))
    nc = await nats.connect(
        os.environ.get("NATS_URL") or "nats://127.0.0.1:4222",
        name="python-example",  # shown in the proxy's log
        max_reconnect_attempts=-1,  # also for the first connection: the proxy or the servers may start later
        reconnect_time_wait=0.25,
        disconnected_cb=on_disconnect,
        reconnected_cb=on_reconnect,
        error_cb=on_error,
        # A login belongs here. A tls option does not: TLS ends at the proxy.
    )
    stop = asyncio.Event()
    on_signal(stop.set)
    print("connected")
    await nc.subscribe("ticks.*", cb=on_message)

    count = 0
    while not stop.is_set():
        count += 1
        try:
            await nc.publish("ticks.python", str(count).encode())
        except nats.errors.OutboundBufferLimitError as err:  # after a long time without a server
            await on_error(err)
        await asyncio.sleep(1)

    # Handles the messages that are on their way, sends the published ones, and closes the connection.
    loop.call_later(5, fail, "not drained within 5 s")
    try:
        await nc.drain()
    except nats.errors.Error as err:
        fail(f"not drained: {err}")
    print("drained")


asyncio.run(main())
