"""Delays, limits and cuts the links between regions, without privileges.

Each server advertises a relay on loopback in place of its own port. The relay finds out which of the test's processes has
connected, and forwards the bytes over the link between their regions. Other callers, such as `predis ctl`, are not affected.
"""

import asyncio
import os
import socket
import struct
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass

from .nodes import Lab

PACKET_BYTES = 64 << 10
PACKETS_IN_FLIGHT = 512
POLL_S = 0.02

# The event loop's timers are coarse, so a sender may be this far ahead of the link's bandwidth.
BURST_S = 0.01

NETLINK_SOCK_DIAG = 4
SOCK_DIAG_BY_FAMILY = 20
NLM_F_REQUEST = 1
TCP_ESTABLISHED = 1


@dataclass
class Link:
    """One direction between two regions. All of its connections share the bandwidth."""

    delay_s: float = 0
    bytes_per_second: float = float("inf")
    is_cut: bool = False
    delivered_bytes: int = 0
    idle_at: float = 0

    async def forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Forwards a stream to its end. A cut stalls it without an error, as it does a TCP connection."""
        in_flight: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(PACKETS_IN_FLIGHT)
        sending = asyncio.create_task(self._send(reader, in_flight))
        try:
            while True:
                arrives_at, packet = await in_flight.get()
                await asyncio.sleep(arrives_at - time.monotonic())
                while self.is_cut:
                    await asyncio.sleep(POLL_S)
                if not packet:
                    return
                writer.write(packet)
                self.delivered_bytes += len(packet)
                await writer.drain()
        finally:
            sending.cancel()
            writer.close()

    async def _send(self, reader: asyncio.StreamReader, in_flight: asyncio.Queue[tuple[float, bytes]]) -> None:
        with suppress(OSError):
            while packet := await reader.read(PACKET_BYTES):
                sent_at = max(self.idle_at, time.monotonic()) + len(packet) / self.bytes_per_second
                self.idle_at = sent_at
                await in_flight.put((sent_at + self.delay_s, packet))
                await asyncio.sleep(sent_at - BURST_S - time.monotonic())
        await in_flight.put((time.monotonic() + self.delay_s, b""))


def socket_name(local_port: int, remote_port: int) -> str:
    """Returns the name that an open connection has in /proc/PID/fd."""
    # This is a query of sock_diag(7). Reading /proc/net/tcp is too slow while nodes keep reconnecting to one that has died.
    loopback = socket.inet_aton("127.0.0.1")
    ends = struct.pack("!HH16s16sIq", local_port, remote_port, loopback, loopback, 0, -1)
    request = struct.pack("=BBxxi", socket.AF_INET, socket.IPPROTO_TCP, -1) + ends
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(struct.pack("=IHH8x", 16 + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST) + request)
        kind, state, inode = struct.unpack_from("=4xH11xB66xI", kernel.recv(4096))
    if (kind, state) != (SOCK_DIAG_BY_FAMILY, TCP_ESTABLISHED):
        raise ConnectionResetError("the caller has closed its connection")
    return f"socket:[{inode}]"


def open_files(pid: int) -> Iterator[str]:
    with suppress(OSError):
        for descriptor in os.listdir(f"/proc/{pid}/fd"):
            with suppress(OSError):
                yield os.readlink(f"/proc/{pid}/fd/{descriptor}")


class Network:
    """The links of one test. Its relays run in one thread until the test ends."""

    def __init__(self, lab: Lab) -> None:
        self.links: defaultdict[tuple[str, str], Link] = defaultdict(Link)
        self._lab = lab
        self._regions: dict[int, str] = {}
        self._servers: list[asyncio.Server] = []
        self._connections: set[asyncio.Task[None]] = set()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        lab.cleanup.callback(self._close)

    def add_process(self, pid: int, region: str) -> None:
        """Makes the connections of a process come from a region."""
        self._regions[pid] = region

    def expose(self, port: int, region: str) -> int:
        """Returns the port at which others reach a server in a region."""

        def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            task = asyncio.create_task(self._relay(reader, writer, port, region))
            self._connections.add(task)
            task.add_done_callback(self._connections.discard)

        relay_port: int = self._lab.port()
        starting = asyncio.start_server(accept, "127.0.0.1", relay_port)
        self._servers.append(asyncio.run_coroutine_threadsafe(starting, self._loop).result())
        return relay_port

    def cut(self, region: str, *others: str) -> None:
        """Cuts both directions between a region and each of the others."""
        for other in others:
            self.cut_one_way(region, other)
            self.cut_one_way(other, region)

    def cut_one_way(self, source: str, target: str) -> None:
        self.links[source, target].is_cut = True

    def heal(self, *regions: str) -> None:
        """Restores the links among these regions, or else all links."""
        for ends, link in list(self.links.items()):
            if not regions or set(ends) <= set(regions):
                link.is_cut = False

    def _caller_region(self, caller_port: int, relay_port: int) -> str | None:
        name = socket_name(caller_port, relay_port)
        for pid, region in list(self._regions.items()):
            if name in open_files(pid):
                return region
        # This raises if a node has closed the connection meanwhile, so that its bytes cannot bypass a cut.
        socket_name(caller_port, relay_port)
        return None

    async def _relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, port: int, region: str) -> None:
        with closing(writer), suppress(OSError):
            ends = [writer.get_extra_info(end)[1] for end in ("peername", "sockname")]
            source = self._caller_region(*ends) or region
            outward = self.links[source, region]
            back = self.links[region, source]
            if outward.is_cut or back.is_cut:
                # A TCP handshake needs both directions, so the server never sees this connection.
                await discard_while(reader, lambda: outward.is_cut or back.is_cut)
                return
            server_reader, server_writer = await asyncio.open_connection("127.0.0.1", port)
            directions = outward.forward(reader, server_writer), back.forward(server_reader, writer)
            await asyncio.gather(*directions, return_exceptions=True)

    def _close(self) -> None:
        async def close_relays() -> None:
            for server in self._servers:
                server.close()
            while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
                for task in tasks:
                    task.cancel()
                await asyncio.wait(tasks)

        asyncio.run_coroutine_threadsafe(close_relays(), self._loop).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()


async def discard_while(reader: asyncio.StreamReader, condition: Callable[[], bool]) -> None:
    while condition() and not reader.at_eof():
        with suppress(TimeoutError):
            async with asyncio.timeout(POLL_S):
                await reader.read(PACKET_BYTES)
