"""The graph catalog: the projections that users have made for algorithms (``graph/gds/``).

The catalog is a part of the root, so it is forked, committed, replicated and saved with the graph.
It is immutable. A projection consists of named *parts*, which are opaque bytes here. A server that
applies a change therefore only stores the bytes, however large the projection is.

A change that is too large for one transaction is *split*. Its parts are cut into *slices*, which
several transactions add to a *draft*: an entry that no user owns or sees. The last transaction
attaches the draft's slices to the projection, which copies no bytes.
"""

import struct
from collections.abc import Iterable, Iterator, Mapping
from enum import IntEnum
from functools import cached_property
from itertools import count, takewhile

from msgspec import Struct, field
from msgspec.structs import replace
from zlib_ng.zlib_ng import crc32

from rayft.graph.errors import ConflictError, CorruptionError, ErrorText, LimitError

# Each change copies the dictionaries of projections and of parts, so both must stay small.
PROJECTIONS_MAX = 1_000
PARTS_MAX = 10_000
# No user's name or identity, and no part's own name, begins with this character.
_RESERVED = "\0"
DRAFT_OWNER = _RESERVED

_HEAD = struct.Struct("<BqqII")
_LENGTH = struct.Struct("<I")


class CatalogAction(IntEnum):
    """The kind of change to a projection."""

    CREATE = 1
    ALTER = 2
    DROP = 3
    ATTACH = 4  # ``removed`` names a draft, whose slices move to the projection


class CatalogChange(Struct, frozen=True):
    """A change of one projection. ``identity`` distinguishes projections that reuse a name."""

    action: CatalogAction
    owner: str
    name: str
    identity: int
    time_ms: int
    added: Mapping[str, bytes] = field(default_factory=dict)
    removed: tuple[str, ...] = ()

    @property
    def size_bytes(self) -> int:
        return sum(map(len, self.added.values()))

    def encode(self) -> bytes:
        """Encode the change for the log and for snapshots."""
        head = _HEAD.pack(
            self.action, self.identity, self.time_ms, len(self.added), len(self.removed)
        )
        texts = (self.owner, self.name, *self.removed, *self.added)
        fields = [*[text.encode("utf-8", "surrogatepass") for text in texts], *self.added.values()]
        return b"".join([head, *[_LENGTH.pack(len(data)) for data in fields], *fields])

    @staticmethod
    def decode(data: bytes) -> CatalogChange:
        """Decode the output of ``encode``. Raises ``CorruptionError``."""
        try:
            action, identity, time_ms, added_count, removed_count = _HEAD.unpack_from(data)
            # The fields are the owner, the name, the removed names, the added names, and the added
            # parts.
            field_count = 2 + removed_count + 2 * added_count
            position = _HEAD.size + _LENGTH.size * field_count
            fields = []
            for length in struct.unpack_from(f"<{field_count}I", data, _HEAD.size):
                fields.append(data[position : position + length])
                position += length
            if position != len(data):
                raise ValueError("its length is wrong")
            texts = [
                text.decode("utf-8", "surrogatepass")
                for text in fields[: field_count - added_count]
            ]
            parts = dict(
                zip(texts[2 + removed_count :], fields[field_count - added_count :], strict=True)
            )
            names = tuple(texts[2 : 2 + removed_count])
            return CatalogChange(
                CatalogAction(action), texts[0], texts[1], identity, time_ms, parts, names
            )
        except (struct.error, ValueError) as error:
            raise CorruptionError(f"a change of the graph catalog is damaged: {error}") from error


def slice_name(part: str, number: int) -> str:
    """The key of a part's slice in ``StoredProjection.parts``. The first has the part's name."""
    return f"{_RESERVED}{number}{_RESERVED}{part}" if number else part


class StoredProjection(Struct, frozen=True, dict=True):
    """A projection as the catalog keeps it."""

    owner: str
    name: str
    identity: int
    modified_ms: int
    parts: Mapping[str, bytes]

    def slice_names(self, part: str) -> list[str]:
        """The keys in ``parts`` whose bytes make up a part, in their order."""
        names = (slice_name(part, number) for number in count())
        return list(takewhile(self.parts.__contains__, names))

    @cached_property
    def size_bytes(self) -> int:
        return sum(map(len, self.parts.values()))

    @cached_property
    def checksum(self) -> int:
        """A CRC-32 of all parts, for the digest of the root."""
        checksum = 0
        for name, data in self.parts.items():
            checksum = crc32(data, crc32(name.encode("utf-8", "surrogatepass"), checksum))
        return checksum


class ProjectionCatalog(Struct, frozen=True):
    """A database's projections, keyed by (owner, name), in the order of their creation."""

    entries: Mapping[tuple[str, str], StoredProjection] = field(default_factory=dict)

    @property
    def size_bytes(self) -> int:
        return sum([projection.size_bytes for projection in self.entries.values()])

    @property
    def drafts(self) -> list[StoredProjection]:
        return [
            projection for projection in self.entries.values() if projection.owner == DRAFT_OWNER
        ]

    def changed(self, changes: Iterable[CatalogChange]) -> ProjectionCatalog:
        """Return the catalog after some changes.

        Raises ``ConflictError`` if a change does not fit the current state of its projection, and
        ``LimitError`` if there would be too many projections or parts.
        """
        entries = dict(self.entries)
        for change in changes:
            key = change.owner, change.name
            if change.action is CatalogAction.ATTACH:
                draft = entries.pop((DRAFT_OWNER, "".join(change.removed)), None)
                if draft is None:
                    raise _conflict_error(change)
                alteration = replace(change, added=draft.parts, removed=())
                changed = _apply_change(entries.get(key), alteration)
            else:
                changed = _apply_change(entries.get(key), change)
            if changed is None:
                del entries[key]
            else:
                entries[key] = changed
        if len(entries) > PROJECTIONS_MAX:
            raise LimitError(
                ErrorText(
                    f"A database can have at most {PROJECTIONS_MAX} projections.",
                    "Drop some with gds.graph.drop.",
                )
            )
        return ProjectionCatalog(entries)


def _conflict_error(change: CatalogChange) -> ConflictError:
    which = "this projection" if change.owner == DRAFT_OWNER else f"the projection `{change.name}`"
    return ConflictError(
        ErrorText(
            f"Another transaction has created, changed or dropped {which} since this one began.",
            outcome="Nothing of it was done; run it again.",
        )
    )


def _apply_change(
    before: StoredProjection | None, change: CatalogChange
) -> StoredProjection | None:
    """Return a projection after one change, or None if it is dropped.

    Raises ``ConflictError`` if the projection has another identity than the change expects, lacks a
    part that it removes, or has one that it adds.
    """
    parts = {} if before is None else before.parts
    expected = None if change.action is CatalogAction.CREATE else change.identity
    if (
        (None if before is None else before.identity) != expected
        or not parts.keys() >= set(change.removed)
        or not parts.keys().isdisjoint(change.added)
    ):
        raise _conflict_error(change)
    if change.action is CatalogAction.DROP:
        return None
    removed = {key for name in change.removed if before for key in before.slice_names(name)}
    parts = {name: data for name, data in parts.items() if name not in removed}
    parts.update(change.added)
    if len(parts) > PARTS_MAX:
        raise LimitError(
            ErrorText(f"A projection can have at most {PARTS_MAX} labels, types and properties.")
        )
    return StoredProjection(change.owner, change.name, change.identity, change.time_ms, parts)


def catalog_parts(catalog: ProjectionCatalog) -> Iterator[bytes]:
    """Serialize a catalog as byte strings, which ``with_catalog_part`` decodes one by one."""
    for projection in catalog.entries.values():
        key_fields = projection.owner, projection.name, projection.identity
        yield CatalogChange(CatalogAction.CREATE, *key_fields, 0).encode()
        for name, data in projection.parts.items():
            yield CatalogChange(CatalogAction.ALTER, *key_fields, 0, {name: data}).encode()
        # The time stands apart, so that the blocks of the parts stay the same when one is added.
        yield CatalogChange(CatalogAction.ALTER, *key_fields, projection.modified_ms).encode()


def with_catalog_part(catalog: ProjectionCatalog, data: bytes) -> ProjectionCatalog:
    """Return the catalog with one serialized part added. Raises ``CorruptionError``."""
    try:
        return catalog.changed([CatalogChange.decode(data)])
    except (ConflictError, LimitError) as error:
        raise CorruptionError("the parts of the graph catalog are inconsistent") from error
