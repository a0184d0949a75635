"""Forwards TCP connections.

    forwarder.py OWN_ADDRESS OWN_PORT ADDRESS PORT
"""

import asyncio
import contextlib
import sys


async def copy(reader, writer):
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()


async def main(own_address, own_port, address, port):
    async def serve(reader, writer):
        far_reader, far_writer = await asyncio.open_connection(address, port)
        await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))

    await (await asyncio.start_server(serve, own_address, own_port)).serve_forever()


asyncio.run(main(*sys.argv[1:]))
