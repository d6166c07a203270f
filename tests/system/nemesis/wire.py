"""A bad wire between network namespaces: delays, throttles and loses packets. Needs root and Linux.

    python -m tests.system.nemesis.wire

Kernels differ in what bad networks they can play (``tc netem`` is a module that many do not have),
so this is our own. Each host has, beside its cable, a TUN device whose other end is this process. A
route in the host's namespace decides, for each other host, whether packets go by the cable or by
the wire; what comes by the wire is delivered at the other host's device when its link says so, or
never. A link is one-way: from host, to host.

Commands come as JSON lines on the standard input, each answered by a line ``ok``::

    {"open": "namespace", "host": 3}        a host's device, made here, named ``DEVICE``
    {"close": 3}                            the host is gone, and its device with it
    {"links": [[1, 2, 30, 5, 0.02, 50]]}    from, to, and the fields of ``Link``; all links of the
                                            wire. What takes none of them is swallowed.

The process ends with its standard input, and its devices with it.
"""

import ctypes
import fcntl
import heapq
import json
import os
import random
import select
import struct
import sys
import time
from dataclasses import astuple, dataclass
from typing import Any

DEVICE = "wire0"
QUEUE_MAX = 20_000  # packets under way; more are lost, as by any switch
PACKET_BYTES_MAX = 65_536
QUEUE_SECONDS = 0.05  # a throttled link loses the packets that would wait longer for their turn

_CLONE_NEWNET = 0x40000000  # sched.h
_TUNSETIFF = 0x400454CA  # linux/if_tun.h
_IFF_TUN, _IFF_NO_PI = 0x0001, 0x1000
_IPV4, _TCP, _RST = 4, 6, 0x04


@dataclass(frozen=True, slots=True)
class Link:
    """How packets fare on their way from one host to another."""

    delay_ms: float = 0.0
    jitter_ms: float = 0.0  # on top of the delay, even distribution: packets overtake one another
    loss: float = 0.0  # share that is lost
    mbit_per_second: float = 0.0  # 0 for no limit
    packet_bytes_max: int = PACKET_BYTES_MAX  # larger packets are lost, as with a wrong MTU
    resets: bool = False  # the sender of such a packet is told that its connection is reset
    port: int = 0  # if given, packets from other ports arrive at once

    def as_list(self, source: int, target: int) -> list[float]:
        return [source, target, *astuple(self)]


class Wire:
    """The devices of all hosts, and the packets under way between them."""

    def __init__(self) -> None:
        self._devices: dict[int, int] = {}  # file by host
        self._hosts: dict[int, int] = {}  # host by file
        self._links: dict[tuple[int, int], Link] = {}
        self._under_way: list[tuple[float, int, int, bytes]] = []  # due, number, to host, packet
        self._busy_until: dict[tuple[int, int], float] = {}  # when a link has sent its queue
        self._count = 0
        self._libc = ctypes.CDLL(None, use_errno=True)

    def obey(self, command: dict[str, Any]) -> None:
        """Carry out one command of the module's docstring."""
        if "open" in command:
            file = self._open(str(command["open"]))
            self._devices[int(command["host"])] = file
            self._hosts[file] = int(command["host"])
        elif "close" in command:
            file = self._devices.pop(int(command["close"]))
            del self._hosts[file]
            os.close(file)
        else:
            self._links = {(int(s), int(t)): Link(*rest) for s, t, *rest in command["links"]}

    def _open(self, namespace: str) -> int:
        home = os.open("/proc/self/ns/net", os.O_RDONLY)
        there = os.open(f"/run/netns/{namespace}", os.O_RDONLY)
        try:
            self._enter(there)
            file = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
            request = struct.pack("16sH14x", DEVICE.encode(), _IFF_TUN | _IFF_NO_PI)
            fcntl.ioctl(file, _TUNSETIFF, request)
            return file
        finally:
            self._enter(home)
            os.close(home)
            os.close(there)

    def _enter(self, namespace: int) -> None:
        if self._libc.setns(namespace, _CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "cannot enter a network namespace")

    def files(self) -> list[int]:
        return list(self._hosts)

    def take(self, file: int) -> None:
        """Take what a host has sent, and lose it or put it on its way."""
        source, now = self._hosts.get(file, 0), time.monotonic()
        if not source:
            return  # the host has just been removed
        for _ in range(64):  # then the others' turn
            try:
                packet = os.read(file, PACKET_BYTES_MAX)
            except BlockingIOError:
                return
            if len(packet) < 20 or packet[0] >> 4 != _IPV4:
                continue
            target = packet[19]  # the last byte of an IPv4 destination is the host's number
            link = self._links.get((source, target))
            if link is not None and link.port not in (0, int.from_bytes(_segment(packet)[:2])):
                link = Link()
            if link is None or random.random() < link.loss or len(self._under_way) > QUEUE_MAX:
                continue
            if len(packet) > link.packet_bytes_max:
                if link.resets and packet[9] == _TCP:
                    self._put(now, source, _reset(packet))
                continue
            sent = now
            if link.mbit_per_second:
                turn = max(now, self._busy_until.get((source, target), now))
                if turn > now + QUEUE_SECONDS:
                    continue
                sent = turn + 8 * len(packet) / (link.mbit_per_second * 1e6)
                self._busy_until[source, target] = sent
            due = sent + (link.delay_ms + random.random() * link.jitter_ms) / 1000
            self._put(due, target, packet)

    def _put(self, due: float, target: int, packet: bytes) -> None:
        self._count += 1
        heapq.heappush(self._under_way, (due, self._count, target, packet))

    def deliver(self) -> float:
        """Deliver what is due; the seconds until the next packet is, at most one."""
        while self._under_way:
            wait = self._under_way[0][0] - time.monotonic()
            if wait > 0:
                return min(wait, 1.0)
            _, _, target, packet = heapq.heappop(self._under_way)
            try:
                os.write(self._devices[target], packet)
            except KeyError, OSError:  # no such host, or its device is full or down: lost
                continue
        return 1.0


def _segment(packet: bytes) -> bytes:
    """The beginning of what an IPv4 packet carries."""
    start = 4 * (packet[0] & 0x0F)
    return packet[start : start + 20]


def _reset(packet: bytes) -> bytes:
    """The packet that resets the connection of a TCP packet at its sender (RFC 9293, 3.5.2)."""
    source_port, target_port, _, acknowledged = struct.unpack_from("!HHII", _segment(packet))
    addresses = packet[16:20] + packet[12:16]
    tcp = struct.pack("!HHIIBBH", target_port, source_port, acknowledged, 0, 5 << 4, _RST, 0)
    tcp += _checksum(addresses + struct.pack("!HH", _TCP, 20) + tcp) + bytes(2)
    head = struct.pack("!BBHIBB", _IPV4 << 4 | 5, 0, 40, 0, 64, _TCP)
    return head + _checksum(head + addresses) + addresses + tcp


def _checksum(data: bytes) -> bytes:
    """The Internet checksum of an even number of bytes (RFC 1071)."""
    return (-int.from_bytes(data) % 0xFFFF).to_bytes(2)


def main() -> None:
    """Obey commands and carry packets until the standard input ends."""
    wire, rest = Wire(), b""
    while True:
        ready, _, _ = select.select([0, *wire.files()], [], [], wire.deliver())
        for file in ready:
            if file:
                wire.take(file)
                continue
            data = os.read(0, 65_536)
            if not data:
                return
            *lines, rest = (rest + data).split(b"\n")
            for line in lines:
                wire.obey(json.loads(line))
                sys.stdout.write("ok\n")
                sys.stdout.flush()


if __name__ == "__main__":
    main()
