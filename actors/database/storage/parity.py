"""The parity at the end of a block file, with which a server can repair local damage alone.

Servers store a graph in different blocks, so a block may exist only once in a cluster. The parity
is the XOR of all stripes of the file's blocks. XORed with the stripes as they are now, it leaves
the *syndrome*: the bits that have changed, but not the stripe that they are in. That is found by
trying, since a block's name is its checksum.

A *stripe* is ``STRIPE_BYTES`` consecutive bytes of the file.

For example, with stripes of four bits::

  written   1100 1010   parity   0110
  now       1100 1000   syndrome 0010

XORing the syndrome into the first stripe gives a wrong checksum. In the second, it restores the
block.
"""

from collections.abc import Callable
from contextlib import suppress

import numpy as np

from rayft.graph.storage.base.blocks import block_name

# Disks and file systems lose whole pages. Up to one stripe of consecutive pages can be repaired.
_PAGE_BYTES = 4096
STRIPE_BYTES = 4 * _PAGE_BYTES
# The largest repairable block. The search takes time quadratic in the block's size.
_BLOCK_BYTES_MAX = 8 * 2**20
_READ_BYTES = 64 * STRIPE_BYTES

_Read = Callable[[int, int], bytes]  # takes an offset and a size, and may raise ``OSError``


class Parity:
    """Computes the XOR of all ``STRIPE_BYTES``-sized stripes of a byte stream."""

    def __init__(self) -> None:
        self._stripe = np.zeros(STRIPE_BYTES, np.uint8)
        self._size = 0

    def add(self, data: bytes) -> None:
        self.toggle(self._size, data)
        self._size += len(data)

    def toggle(self, offset: int, data: bytes) -> None:
        """XOR the bytes at an offset into the parity. Doing so again removes them."""
        start = offset % STRIPE_BYTES
        added = np.frombuffer(data, np.uint8)
        # The data is a part up to the next stripe boundary, whole stripes, and a remainder.
        head_end = min(STRIPE_BYTES - start, len(data))
        tail_start = len(data) - (len(data) - head_end) % STRIPE_BYTES
        self._stripe[start : start + head_end] ^= added[:head_end]
        self._stripe ^= np.bitwise_xor.reduce(added[head_end:tail_start].reshape(-1, STRIPE_BYTES))
        self._stripe[: len(data) - tail_start] ^= added[tail_start:]

    def encode(self) -> bytes:
        return self._stripe[: self._size].tobytes()


def read_leniently(read: _Read, offset: int, size: int) -> bytes:
    """Read bytes, with zeros in place of the pages that cannot be read."""
    with suppress(OSError):
        return read(offset, size).ljust(size, b"\0")
    # Some page is unreadable. Split the range at a page boundary, and read each half.
    middle = (offset + size // 2) // _PAGE_BYTES * _PAGE_BYTES
    middle += _PAGE_BYTES if middle <= offset else 0
    if middle >= offset + size:
        return bytes(size)
    first = read_leniently(read, offset, middle - offset)
    return first + read_leniently(read, middle, offset + size - middle)


def syndrome_of(read: _Read, length: int) -> bytes:
    """XOR a file's stripes with its stored parity. The result shows which bits have flipped.

    ``length`` is the offset at which the blocks end and the parity begins.
    """
    parity = Parity()
    for offset in range(0, length, _READ_BYTES):
        parity.add(read_leniently(read, offset, min(_READ_BYTES, length - offset)))
    parity.add(bytes(-length % STRIPE_BYTES) + read_leniently(read, length, STRIPE_BYTES))
    return parity.encode()


def corrected(name: bytes, offset: int, data: bytes, syndrome: bytes) -> bytes | None:
    """Repair the damaged block ``data`` at file ``offset``; None if no repair matches ``name``."""
    if len(data) > _BLOCK_BYTES_MAX:
        return None
    # The syndrome is doubled, so that a slice may wrap around the end of a stripe.
    flipped_bits = np.frombuffer(syndrome * 2, np.uint8)
    end = offset + len(data)
    # Assume in turn that the damage begins at each page, undo it there, and test the checksum.
    for page in range(offset - offset % _PAGE_BYTES, end, _PAGE_BYTES):
        first = max(page, offset)
        stripe_offset = max(page, offset) % STRIPE_BYTES
        if not flipped_bits[stripe_offset : stripe_offset + page + _PAGE_BYTES - first].any():
            continue
        # Also try a single page, in case the file has other damage, too.
        for width in (STRIPE_BYTES, _PAGE_BYTES):
            block = np.frombuffer(data, np.uint8).copy()
            size = min(page + width, end) - first
            block[first - offset :][:size] ^= flipped_bits[stripe_offset : stripe_offset + size]
            if block_name(candidate := block.tobytes()) == name:
                return candidate
    return None
