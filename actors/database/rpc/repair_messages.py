"""The messages with which a server fetches good copies of its damaged blocks from a peer.

``server/repair/`` sends and handles them. They are not part of Raft, and may be lost.
"""

from typing import Annotated

from msgspec import Meta, Struct

from rayft.actors.base.server_notes import ServerNote


class _Message(Struct, array_like=True, frozen=True):
    """The base of repair messages. Fields are positional: append new ones, with defaults."""


class BlocksWanted(_Message, tag=1, frozen=True):
    """A request for blocks. The sender already has ``offset`` bytes of the first block."""

    question: int
    names: list[bytes]
    offset: Annotated[int, Meta(ge=0)]


class BlocksFound(_Message, tag=2, frozen=True):
    """A prefix of the requested blocks, in order; None where the sender has no good copy."""

    question: int
    blocks: list[bytes | None]
    is_cut: bool  # the last block is continued in the next message


class CheckpointWanted(_Message, tag=3, frozen=True):
    """A request for a checkpoint with these databases, of log index ``at_least`` or later."""

    question: int
    databases: list[int]
    at_least: int


class CheckpointOffered(_Message, tag=4, frozen=True):
    """Lists the requested databases that are undamaged on the sender.

    ``top`` names the checkpoint's top block. It is empty until the checkpoint is written.
    """

    question: int
    databases: list[int]
    index: int = 0
    top: bytes = b""


class DamageReport(_Message, tag=5, frozen=True):
    """Reports damage or an unresponsive gateway to the leader. An empty report clears them."""

    notes: tuple[ServerNote, ...]
    # Whether the notes are about indexes and functions instead. The leader keeps those apart.
    are_findings: bool = False


RepairMessage = BlocksWanted | BlocksFound | CheckpointWanted | CheckpointOffered | DamageReport
