"""A TCP proxy that delays all bytes in both directions, without limiting how many are in flight.

    delay_proxy.py DELAY_MS LISTEN_PORT:TARGET_PORT..
"""

import asyncio
import contextlib
import functools
import sys
import time


async def forward(reader, writer, delay):
    in_flight = asyncio.Queue()

    async def receive():
        with contextlib.suppress(OSError):
            while data := await reader.read(1 << 16):
                in_flight.put_nowait((time.monotonic() + delay, data))
        in_flight.put_nowait(None)

    receiving = asyncio.create_task(receive())
    while chunk := await in_flight.get():
        due, data = chunk
        await asyncio.sleep(due - time.monotonic())
        if not writer.is_closing():
            writer.write(data)
    await receiving
    writer.close()


async def connect(port, delay, client_reader, client_writer):
    try:
        broker_reader, broker_writer = await asyncio.open_connection("127.0.0.1", port)
    except OSError:
        client_writer.close()
        return
    await asyncio.gather(forward(client_reader, broker_writer, delay), forward(broker_reader, client_writer, delay))


async def main(delay_ms, *routes):
    servers = []
    for route in routes:
        listen, target = map(int, route.split(":"))
        servers.append(await asyncio.start_server(functools.partial(connect, target, int(delay_ms) / 1000), "127.0.0.1", listen))
    await asyncio.gather(*(server.serve_forever() for server in servers))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
