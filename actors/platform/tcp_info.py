"""Reads the round-trip time that Linux has measured for a TCP connection."""

import socket
import struct
import sys
from contextlib import suppress

# ``struct tcp_info`` up to its field ``tcpi_rtt``, which is in microseconds (linux/tcp.h).
_UP_TO_ROUND_TRIP = struct.Struct("=68xI")


def round_trip_ms(connection: socket.socket | None) -> float:
    """A connection's smoothed round trip; 0 on other systems, and for other kinds of sockets."""
    if sys.platform == "linux" and connection is not None:
        with suppress(OSError, struct.error):
            info = connection.getsockopt(
                socket.IPPROTO_TCP, socket.TCP_INFO, _UP_TO_ROUND_TRIP.size
            )
            return float(_UP_TO_ROUND_TRIP.unpack(info)[0] / 1000)
    return 0.0
