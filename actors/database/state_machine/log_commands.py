"""Defines the commands that Raft log entries carry, and their binary encoding.

A COMMAND entry's payload is ``version u8 | kind u8 | ...``. The table ``_LAYOUTS`` has the fields
of most kinds, by which they are both encoded and decoded. These kinds have a form of their own::

    kind 1, transactions: count u32, per transaction (gateway u64, id u64, acknowledged u64);
                          then one or more write sets, each length u32 | bytes
    kind 5, transactions of which some have names: count u32, per name (done u8, length u8, bytes);
                          then as kind 1
    kind 12, timed:           u64, then the payload of another kind: the leader's time of day when
                              it proposed that, in milliseconds since 1970
    kind 15, transactions in any databases: count u32, per write set the number u32 of its
                              database; then the payload of kind 1 or 5
    kind 22, staged transactions: size u64; then the payload of kind 1, 5 or 15, whose first write
                              set is empty and stands for the staged bytes, which have that size
    kind 23, backup ended with branches: length u32 | the payload of a ``RestoreEnded``; then JSON
                              (``RestoredBranches``)
    kind 51, with authors:    as kind 12, with length u32 | bytes (``past/authors.py``) between the
                              time and the payload

A kind without the number of a database is about the database with the number 0.

Here, the *name* of a transaction is its idempotency key (``outcomes.py``). ``done`` 0 means that
the transaction has not been committed and never will be.

One entry carries a whole batch of transactions; they are committed, or not, together. A payload
above ``FRAGMENT_BYTES`` is proposed as several consecutive entries (FRAGMENT ... COMMAND), so that
no single message between servers grows large enough to hold up a heartbeat. ``split`` and ``join``
put the time and the authors on a payload and take them off again, without copying the whole of it.

A command's ``renewal`` is the change of the database directory that goes with a branch's merge,
update or revert. To add a command, define its class, add it to ``Command``, give it a new kind in
``_LAYOUTS`` (and in ``FIRST_FORMATS``), and add its handler to ``entry_handlers.py``.
"""

import re
import struct
from collections.abc import Callable, Sequence
from functools import partial
from itertools import starmap
from typing import Any, NamedTuple

from msgspec import MsgspecError, Struct, json, msgpack, structs

from rayft.actors.base import formats
from rayft.actors.database.auth.users import UserChange
from rayft.actors.database.databases.directory import DirectoryChange
from rayft.actors.database.databases.standby_reports import StandbyReport
from rayft.actors.database.groups.copies import SharedStateDelta
from rayft.actors.database.jobs.records import JobsChange
from rayft.actors.database.moves.manifest import MoveManifest
from rayft.actors.database.moves.protocol import Transit
from rayft.actors.database.past.journal import Mark
from rayft.actors.raft.messages import EntryKind
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.cdc.change_log import MODES

VERSION = 1
FRAGMENT_BYTES = 256 * 1024

_KIND_TRANSACTIONS = 1
_KIND_NAMED = 5
_KIND_TIMED = 12
_KIND_IN_DATABASES = 15
_KIND_STAGED = 22
_KIND_RESTORED_BRANCHES = 23
_KIND_AUTHORS = 51
_KIND_KEPT_DENIALS = 55
_KIND_RESTORED_WITHOUT_TTL = 56
_KIND_BRANCH_REVERTED = 54
_WITH_AUTHORS = bytes((VERSION, _KIND_AUTHORS))
_TIMED = bytes((VERSION, _KIND_TIMED))  # the prefix of a payload that has a timestamp
_STAGED = bytes((VERSION, _KIND_STAGED))
_TRANSACTIONS = tuple(
    bytes((VERSION, kind))
    for kind in (_KIND_TRANSACTIONS, _KIND_NAMED, _KIND_IN_DATABASES, _KIND_STAGED)
)
# The format that introduced each kind of entry, if it is newer than ``formats.OLDEST_PEER``.
FIRST_FORMATS: dict[int, int] = {}
_HEAD = struct.Struct("<BB")
_COUNT = struct.Struct("<I")
_COUNTED = struct.Struct("<BBI")
_ID = struct.Struct("<QQQ")
_NAME = struct.Struct("<BB")
_TIME = struct.Struct("<BBQ")
_AUTHORS = struct.Struct("<BBQI")
_SIZED = struct.Struct("<BBQ")


class TransactionId(NamedTuple):
    """Identifies a request in the log: its gateway's incarnation and its id there.

    The gateway has answered all its requests with ids below ``acknowledged``.
    """

    gateway: int
    id: int
    acknowledged: int


NOBODY = TransactionId(0, 0, 0)  # the id of commands that the leader proposes by itself


class Named(Struct, frozen=True):
    """A record in the log of whether the transaction with an idempotency key committed.

    ``name`` is the key, of 1 to 255 bytes.
    """

    name: bytes
    done: bool


class Transactions(Struct, frozen=True):
    ids: tuple[TransactionId, ...]
    write_sets: tuple[bytes, ...]
    names: tuple[Named, ...] = ()
    databases: tuple[int, ...] = ()  # the database number of each write set; empty if all are 0
    staged_bytes: int = 0  # the size of the first write set, if that was staged and is empty here


class StagedPart(Struct, frozen=True):
    """The log command with a part of a large write set, whose transaction comes later.

    Without bytes, it only discards the parts before it (``commit/staging.py``).
    """

    offset: int
    data: memoryview


class ClusterNamed(Struct, frozen=True):
    """The log command that gives a new cluster its id and its first format (``formats.py``)."""

    cluster_id: str
    format: int = formats.OLDEST


class DigestAsked(Struct, frozen=True):
    """The log command that has all servers take the digest of some databases as of its entry."""

    databases: tuple[int, ...] = (0,)  # the databases' numbers


class DigestAgreed(Struct, frozen=True):
    """The log command with the digest that a majority of the servers found at ``index``."""

    index: int
    digest: bytes


class RestorePart(Struct, frozen=True):
    """The log command with a part of a backup file. ``restore`` is 32 hexadecimal digits."""

    restore: str
    offset: int
    data: memoryview


class RestoredBranches(Struct, frozen=True):
    """The branches that come with a restored graph."""

    change: DirectoryChange
    tops: tuple[bytes, ...]  # two top blocks per new branch: that of its base, then its own


class StandbyReported(Struct, frozen=True):
    """The log command that records how far this cluster is behind the one that it follows."""

    report: StandbyReport
    transaction: TransactionId


class JobsChanged(Struct, frozen=True):
    """The log command that records a job's report, or forgets jobs."""

    change: JobsChange
    transaction: TransactionId


class RestoreEnded(Struct, frozen=True):
    """The log command that replaces the graph by the uploaded backup of ``size`` bytes."""

    restore: str
    size: int
    transaction: TransactionId
    database: int = 0
    # Set only if the leader cannot open the old graph. The change log then restarts in this mode.
    capture: str = ""
    branches: RestoredBranches | None = None
    stops_ttl: bool = False  # whether the graph and its branches arrive with time to live stopped


class RestoreDropped(Struct, frozen=True):
    """The log command that discards the uploaded parts of a backup."""

    restore: str


class FunctionChanged(Struct, frozen=True):
    """The log command that registers a user's function; an empty one removes it."""

    name: str
    registration: bytes
    transaction: TransactionId


class UsersChanged(Struct, frozen=True):
    """The log command that creates, alters or drops users."""

    change: UserChange
    transaction: TransactionId


class LanguageChanged(Struct, frozen=True):
    """The log command that sets the default version of Cypher, 5 or 25."""

    version: int
    transaction: TransactionId


class DatabasesChanged(Struct, frozen=True):
    """The log command that creates, alters or drops databases."""

    change: DirectoryChange
    transaction: TransactionId
    keeps_denials: bool = False  # whether denials pass on with names (``auth/kept_denials.py``)


class StateCopied(Struct, frozen=True):
    """The log command that updates the shared state in a Raft group other than the first."""

    copy: SharedStateDelta
    transaction: TransactionId


class BlocksArrived(Struct, frozen=True):
    """The log command with blocks of a database that moves here (``storage/packed_blocks.py``)."""

    records: bytes


class MoveAdvanced(Struct, frozen=True):
    """The log command that takes this group to the next stage of a move."""

    transit: Transit
    # Describes the database that this group serves from now on.
    manifest: MoveManifest | None = None


class BranchMerged(Struct, frozen=True):
    """The log command that applies write sets to a branch's parent, and then resets the branch."""

    renewal: DatabasesChanged
    write_sets: tuple[bytes, ...]

    @property
    def parent(self) -> int:
        """The number of the database that is written."""
        number = self.renewal.change.stored[0].parent
        assert number is not None, "decoding has checked that"
        return number


class BranchUpdated(Struct, frozen=True):
    """The log command that resets a branch, and then applies write sets to it."""

    renewal: DatabasesChanged
    write_sets: tuple[bytes, ...]


class BranchReverted(Struct, frozen=True):
    """The log command that applies a revert's write sets to a branch, and stores its record."""

    renewal: DatabasesChanged
    write_sets: tuple[bytes, ...]


class PastChange(Struct, frozen=True, omit_defaults=True):
    """A change to the retained history of databases, which are identified by number."""

    forgotten: tuple[tuple[int, Mark], ...] = ()  # (database, oldest state to keep) pairs
    erased: int | None = None
    reset: tuple[int, int] | None = None  # (database, log index of the state to reset it to)
    with_backlogs: bool = False  # whether the reset also restores that state's pending trigger runs
    aged: tuple[tuple[int, int], ...] = ()  # (database, milliseconds that have passed) pairs
    clock_step_ms: int = 0  # the step that the leader's wall clock has made before this entry


class PastChanged(Struct, frozen=True):
    """The log command that trims or erases retained history, or rolls a database back in time."""

    change: PastChange
    transaction: TransactionId


class FormatRaised(Struct, frozen=True):
    """The log command that raises the log's format, once all members can read the new one."""

    format: int


class LogArchived(Struct, frozen=True):
    """The log command that records that an external archive has all entries up to ``index``."""

    index: int
    time_ms: int  # when the entry at ``index`` was proposed, in milliseconds since 1970


class ZoneRulesFixed(Struct, frozen=True):
    """The log command that says by which rules some graphs' old date-times are read."""

    graphs: tuple[int, ...]
    rules: bytes  # ``FixedRules.packed``


class ZonesRestated(Struct, frozen=True):
    """The log command that gives date-times the leader's offsets (``upgrade/zones/``)."""

    graph: int  # the number of a database, or of a branch's base
    write_set: bytes


class ZonesMigrated(Struct, frozen=True):
    """The log command which says that all date-times of some graphs have their offsets."""

    rules: dict[str, bytes]  # for their pasts and their captured changes
    graphs: tuple[int, ...]
    with_triggers: bool = False  # whether the rules restate their triggers, too


Command = (
    Transactions
    | StagedPart
    | ClusterNamed
    | DigestAsked
    | DigestAgreed
    | FunctionChanged
    | UsersChanged
    | LanguageChanged
    | DatabasesChanged
    | StateCopied
    | BlocksArrived
    | MoveAdvanced
    | BranchMerged
    | BranchUpdated
    | BranchReverted
    | PastChanged
    | FormatRaised
    | LogArchived
    | StandbyReported
    | JobsChanged
    | RestorePart
    | RestoreEnded
    | RestoreDropped
    | ZoneRulesFixed
    | ZonesRestated
    | ZonesMigrated
)


class _PayloadField(NamedTuple):
    """The encoding of one payload field. ``decode`` raises ``ValueError`` for damaged bytes."""

    # A fixed size in bytes, the format of a length prefix, or None for the rest of the payload.
    size: int | struct.Struct | None
    encode: Callable[[Any], bytes | memoryview]
    decode: Callable[[memoryview], Any]
    is_valid: Callable[[Any], object] = lambda _: True


def _number(size: int, is_valid: Callable[[int], object] = lambda _: True) -> _PayloadField:
    decode = partial(int.from_bytes, byteorder="little")
    return _PayloadField(size, lambda number: number.to_bytes(size, "little"), decode, is_valid)


def _change(kind: type[UserChange | DirectoryChange | SharedStateDelta]) -> _PayloadField:
    return _PayloadField(None, kind.encode, lambda data: kind.decode(bytes(data)))


def _json(kind: type) -> _PayloadField:
    return _PayloadField(None, json.encode, json.Decoder(kind).decode)


def _packed(kind: type) -> _PayloadField:
    return _PayloadField(_COUNT, msgpack.encode, msgpack.Decoder(kind).decode)


def _renews_a_branch(command: Command) -> bool:
    stored = command.change.stored if isinstance(command, DatabasesChanged) else ()
    return [record.is_branch for record in stored] == [True]


_U16 = _number(2)
_U32 = _number(4)
_U64 = _number(8)
_TRANSACTION_ID = _PayloadField(
    _ID.size, lambda who: _ID.pack(*who), lambda data: TransactionId(*_ID.unpack(data))
)
_RESTORE = _PayloadField(16, bytes.fromhex, memoryview.hex)
_REST = _PayloadField(None, memoryview, memoryview)
_BYTES = _PayloadField(None, bytes, bytes)
_FIRST_FORMAT = _PayloadField(
    None,
    lambda format: _U16.encode(format) if format > formats.OLDEST else b"",
    lambda data: struct.unpack("<H", data)[0] if data else formats.OLDEST,
)
_TEXT = _PayloadField(struct.Struct("B"), str.encode, partial(str, encoding="utf-8"), bool)
_CLUSTER_ID = _TEXT._replace(size=32, is_valid=re.compile("[0-9a-f]{32}").fullmatch)
_MODE = _PayloadField(1, lambda mode: bytes([MODES.index(mode)]), lambda data: MODES[data[0]])
_NUMBERS = _PayloadField(
    None,
    lambda numbers: b"".join(map(_COUNT.pack, numbers)),
    lambda data: tuple(number for (number,) in _COUNT.iter_unpack(data)),
)
_RENEWAL = _PayloadField(
    _COUNT, lambda c: encode(c), lambda data: decode(bytes(data)), _renews_a_branch
)
_WRITE_SETS = _PayloadField(
    None,
    lambda parts: b"".join([_COUNT.pack(len(part)) + part for part in parts]),
    lambda data: _length_prefixed_parts(bytes(data), 0),
)
_MIGRATED = {"rules": _packed(dict[str, bytes]), "graphs": _packed(tuple[int, ...])}
_ENDED = {"restore": _RESTORE, "size": _U64, "transaction": _TRANSACTION_ID}

# Maps each entry kind to its command class and its fields in order. If a class has several kinds,
# the encoder picks the first that includes every field with a non-default value.
_LAYOUTS: dict[int, tuple[Any, dict[str, _PayloadField]]] = {
    2: (ClusterNamed, {"cluster_id": _CLUSTER_ID, "format": _FIRST_FORMAT}),
    3: (DigestAsked, {}),
    4: (DigestAgreed, {"index": _U64, "digest": _PayloadField(16, bytes, bytes)}),
    6: (RestorePart, {"restore": _RESTORE, "offset": _U64, "data": _REST._replace(is_valid=len)}),
    7: (RestoreEnded, _ENDED),
    8: (RestoreDropped, {"restore": _RESTORE}),
    9: (FunctionChanged, {"transaction": _TRANSACTION_ID, "name": _TEXT, "registration": _BYTES}),
    10: (FormatRaised, {"format": _U16}),
    11: (UsersChanged, {"transaction": _TRANSACTION_ID, "change": _change(UserChange)}),
    13: (LogArchived, {"index": _U64, "time_ms": _U64}),
    14: (
        LanguageChanged,
        {"transaction": _TRANSACTION_ID, "version": _number(1, {5, 25}.__contains__)},
    ),
    16: (DatabasesChanged, {"transaction": _TRANSACTION_ID, "change": _change(DirectoryChange)}),
    17: (DigestAsked, {"databases": _NUMBERS}),
    18: (RestoreEnded, {**_ENDED, "database": _U32}),
    19: (BranchMerged, {"renewal": _RENEWAL, "write_sets": _WRITE_SETS}),
    20: (PastChanged, {"transaction": _TRANSACTION_ID, "change": _json(PastChange)}),
    21: (StagedPart, {"offset": _U64, "data": _REST}),
    24: (StandbyReported, {"transaction": _TRANSACTION_ID, "report": _json(StandbyReport)}),
    30: (RestoreEnded, {**_ENDED, "database": _U32, "capture": _MODE}),
    31: (StateCopied, {"transaction": _TRANSACTION_ID, "copy": _change(SharedStateDelta)}),
    40: (BlocksArrived, {"records": _BYTES}),
    41: (MoveAdvanced, {"transit": _packed(Transit)}),
    42: (MoveAdvanced, {"transit": _packed(Transit), "manifest": _packed(MoveManifest)}),
    43: (JobsChanged, {"transaction": _TRANSACTION_ID, "change": _json(JobsChange)}),
    44: (ZonesRestated, {"graph": _packed(int), "write_set": _BYTES}),
    45: (ZonesMigrated, _MIGRATED),
    46: (ZoneRulesFixed, {"graphs": _packed(tuple[int, ...]), "rules": _BYTES}),
    47: (ZonesMigrated, {**_MIGRATED, "with_triggers": _packed(bool)}),
    50: (BranchUpdated, {"renewal": _RENEWAL, "write_sets": _WRITE_SETS}),
    _KIND_KEPT_DENIALS: (
        DatabasesChanged,
        {
            "transaction": _TRANSACTION_ID,
            "keeps_denials": _packed(bool),
            "change": _change(DirectoryChange),
        },
    ),
    _KIND_RESTORED_WITHOUT_TTL: (
        RestoreEnded,
        {**_ENDED, "database": _U32, "capture": _packed(str), "stops_ttl": _packed(bool)},
    ),
    _KIND_BRANCH_REVERTED: (BranchReverted, {"renewal": _RENEWAL, "write_sets": _WRITE_SETS}),
}


def encode(command: Command) -> bytes:
    """Encode a command other than transactions."""
    if isinstance(command, RestoreEnded) and command.branches is not None:
        ended = encode(structs.replace(command, branches=None))
        head = _HEAD.pack(VERSION, _KIND_RESTORED_BRANCHES) + _COUNT.pack(len(ended))
        change = command.branches.change.stored_fields()
        tops = command.branches.tops
        return head + ended + json.encode({"change": change, "tops": tops})
    # The defaults belong to the last fields.
    names = command.__struct_fields__
    defaults = dict(zip(reversed(names), reversed(command.__struct_defaults__), strict=False))
    needed = {
        name for name in names if name not in defaults or getattr(command, name) != defaults[name]
    }
    kind, layout = next(
        (kind, layout)
        for kind, (of, layout) in _LAYOUTS.items()
        if of is type(command) and needed <= layout.keys()
    )
    parts: list[bytes | memoryview] = [_HEAD.pack(VERSION, kind)]
    for name, field in layout.items():
        data = field.encode(getattr(command, name))
        parts += [field.size.pack(len(data)), data] if type(field.size) is struct.Struct else [data]
    return b"".join(parts)


def encode_transactions(
    ids: Sequence[TransactionId],
    write_sets: Sequence[bytes],
    names: Sequence[Named] = (),
    databases: Sequence[int] = (),
    *,
    staged: bool = False,
) -> bytes:
    """Encode a batch. ``databases`` has the number of each write set's database.

    ``staged`` says that the first write set is in the log already.
    """
    parts = []
    if staged:
        parts.append(_SIZED.pack(VERSION, _KIND_STAGED, len(write_sets[0])))
        write_sets = [b"", *write_sets[1:]]
    if any(databases):
        parts.append(_HEAD.pack(VERSION, _KIND_IN_DATABASES))
        parts += map(_COUNT.pack, (len(databases), *databases))
    parts.append(_HEAD.pack(VERSION, _KIND_NAMED if names else _KIND_TRANSACTIONS))
    if names:
        parts.append(_COUNT.pack(len(names)))
        parts += [_NAME.pack(named.done, len(named.name)) + named.name for named in names]
    parts.append(_COUNT.pack(len(ids)))
    parts += starmap(_ID.pack, ids)
    for write_set in write_sets:
        parts.append(_COUNT.pack(len(write_set)))
        parts.append(write_set)
    return b"".join(parts)


def decode(payload: bytes, newest: int = formats.NEWEST) -> Command:
    """Decode a command's payload, of a format up to ``newest``.

    Raises ``CorruptionError`` if the payload is damaged, or of a newer format.
    """
    try:
        version, kind = _HEAD.unpack_from(payload)
        if version != VERSION:
            raise CorruptionError(
                f"a log entry has format {version}, this version reads format {VERSION}: "
                "upgrade this server"
            )
        if payload.startswith(_TRANSACTIONS):
            return _decode_transactions(payload)
        if FIRST_FORMATS.get(kind, 1) <= newest and class_of(payload[: _HEAD.size]):
            return (_decode_fields if kind in _LAYOUTS else _decode_restored_branches)(payload)
    except (struct.error, ValueError, IndexError, MsgspecError) as error:
        raise CorruptionError(f"a log entry is damaged: {error}") from error
    raise CorruptionError(f"a log entry has unknown kind {kind}: upgrade this server")


def decode_about_cluster(data: bytes, newest: int) -> Command | None:
    """Decode a command that sets the cluster's id or format; None for any other command."""
    payload, _ = join([data])
    return decode(payload, newest) if sets_format(data) else None


def sets_format(data: bytes) -> bool:
    """Whether an entry or a payload holds a command that sets the format of the log."""
    return class_of(data) in (ClusterNamed, FormatRaised)


def split(
    payload: bytes, time_ms: int = 0, authors: bytes = b""
) -> tuple[tuple[EntryKind, bytes], ...]:
    """Split a payload into log entries: any number of fragments, and a final command.

    ``time_ms`` is the time of the proposal in milliseconds since 1970; 0 leaves it out.
    """
    if authors:
        head = _AUTHORS.pack(VERSION, _KIND_AUTHORS, time_ms, len(authors)) + authors
    else:
        head = _TIME.pack(VERSION, _KIND_TIMED, time_ms) if time_ms else b""
    # The first entry shows the kind of the command, however long the head is.
    first = max(FRAGMENT_BYTES - len(head), _SIZED.size + 1)
    if len(payload) <= first:
        return ((EntryKind.COMMAND, head + payload),)
    starts = range(first, len(payload), FRAGMENT_BYTES)
    pieces = [head + payload[:first], *(payload[i : i + FRAGMENT_BYTES] for i in starts)]
    fragments = tuple((EntryKind.FRAGMENT, piece) for piece in pieces[:-1])
    return (*fragments, (EntryKind.COMMAND, pieces[-1]))


def join(pieces: Sequence[bytes]) -> tuple[bytes, int]:
    """Join the entries that ``split`` made, and return the payload and its time, or 0."""
    first = pieces[0]
    rest = first[_start_of(first) :]
    return (rest if len(pieces) == 1 else b"".join([rest, *pieces[1:]])), time_of(first)


def time_of(data: bytes) -> int:
    """The timestamp that ``split`` has put on a command's first entry; 0 for none."""
    is_timed = data.startswith((_TIMED, _WITH_AUTHORS)) and len(data) >= _TIME.size
    return _TIME.unpack_from(data)[2] if is_timed else 0


def authors_of(data: bytes) -> bytes:
    """The authors that ``split`` has put on a command's first entry; empty for none."""
    return data[_AUTHORS.size : _start_of(data)] if data.startswith(_WITH_AUTHORS) else b""


def _start_of(data: bytes) -> int:
    """The offset of the payload in a command's first entry."""
    if data.startswith(_TIMED) and len(data) >= _TIME.size:
        return _TIME.size
    if data.startswith(_WITH_AUTHORS) and len(data) >= _AUTHORS.size:
        return _AUTHORS.size + int(_AUTHORS.unpack_from(data)[3])
    return 0


def class_of(data: bytes) -> type | None:
    """The class of the command whose first entry is ``data``; None for transactions."""
    start = _start_of(data)
    head = data[start : start + _HEAD.size]
    if len(head) < _HEAD.size or head[1] not in (*_LAYOUTS, _KIND_RESTORED_BRANCHES):
        return None
    return RestoreEnded if head[1] == _KIND_RESTORED_BRANCHES else _LAYOUTS[head[1]][0]


def is_staged_transactions(data: bytes) -> bool:
    """Whether ``data`` begins the command that commits the staged write set."""
    return data.startswith(_STAGED, _start_of(data))


def leaves_staged(data: bytes, *, before: bool) -> bool:
    """Whether a staged write set is still uncommitted after the command that ``data`` begins.

    ``before`` says whether one was uncommitted before that command.
    """
    if class_of(data) is StagedPart:
        return len(data) > _start_of(data) + _SIZED.size
    return before and not is_staged_transactions(data)


def is_reset(payload: bytes) -> bool:
    """Whether a payload resets a database to a past state."""
    command = decode(payload) if class_of(payload) is PastChanged else None
    return isinstance(command, PastChanged) and command.change.reset is not None


def clock_step_of(payload: bytes) -> int:
    """The step of the leader's clock that a payload records, in milliseconds; 0 for none."""
    command = decode(payload) if class_of(payload) is PastChanged else None
    return command.change.clock_step_ms if isinstance(command, PastChanged) else 0


def is_transactions(data: bytes) -> bool:
    """Whether ``data`` is the first entry of a batch of clients' transactions."""
    return data.startswith(_TRANSACTIONS, _start_of(data))


def _decode_fields(payload: bytes) -> Any:
    """Decode a command by its entry in ``_LAYOUTS``. Raises ``ValueError`` if it is damaged."""
    (of, layout), rest, values = _LAYOUTS[payload[1]], memoryview(payload)[_HEAD.size :], {}
    for name, field in layout.items():
        size = len(rest) if field.size is None else field.size
        if isinstance(size, struct.Struct):
            (size,), rest = size.unpack_from(rest), rest[size.size :]
        if len(rest) < size or not field.is_valid(value := field.decode(rest[:size])):
            raise ValueError(f"the {name} of its {of.__name__} is truncated or invalid")
        values[name], rest = value, rest[size:]
    if rest:
        raise ValueError("it has trailing bytes")
    return of(**values)


def _decode_restored_branches(payload: bytes) -> RestoreEnded:
    start = _HEAD.size + _COUNT.size
    end = start + _COUNT.unpack_from(payload, _HEAD.size)[0]
    ended = decode(payload[start:end])
    branches = json.decode(payload[end:], type=RestoredBranches)
    if not isinstance(ended, RestoreEnded) or len(branches.tops) != 2 * len(branches.change.stored):
        raise CorruptionError(
            "a log entry is damaged: it is not a valid final entry for the restore of a backup "
            "with branches"
        )
    return structs.replace(ended, branches=branches)


def _decode_transactions(payload: bytes) -> Transactions:
    """Decode a batch of transactions, as ``encode_transactions`` has encoded it."""
    offset = staged_bytes = 0
    numbers: tuple[int, ...] | None = None
    if is_staged := payload.startswith(_STAGED):
        staged_bytes = _SIZED.unpack_from(payload)[2]
        offset = _SIZED.size
    version, kind, count = _COUNTED.unpack_from(payload, offset)
    if kind == _KIND_IN_DATABASES:
        numbers = struct.unpack_from(f"<{count}I", payload, offset + _COUNTED.size)
        offset += _COUNTED.size + count * _COUNT.size
        _, kind, count = _COUNTED.unpack_from(payload, offset)
    offset = offset + _COUNTED.size
    names = list[Named]()
    if kind == _KIND_NAMED and count:
        for _ in range(count):
            done, length = _NAME.unpack_from(payload, offset)
            offset += _NAME.size + length
            if done > 1 or not length:
                raise ValueError("a transaction id is invalid")
            names.append(Named(payload[offset - length : offset], bool(done)))
        (count,), offset = _COUNT.unpack_from(payload, offset), offset + _COUNT.size
    elif kind != _KIND_TRANSACTIONS:
        raise ValueError("it holds no transactions")
    end = offset + count * _ID.size
    if version != VERSION or end > len(payload):
        raise ValueError("it has fewer items than its count declares")
    ids = tuple(starmap(TransactionId, _ID.iter_unpack(payload[offset:end])))
    write_sets = _length_prefixed_parts(payload, end)
    if numbers is not None and len(write_sets) != len(numbers):
        raise ValueError("a write set has no database")
    if is_staged and not (staged_bytes and write_sets[:1] == (b"",)):
        raise ValueError("it has no slot for its staged write set")
    return Transactions(ids, write_sets, tuple(names), numbers or (), staged_bytes)


def _length_prefixed_parts(payload: bytes, end: int) -> tuple[bytes, ...]:
    """Split a payload into length-prefixed parts, starting at the offset ``end``."""
    write_sets: list[bytes] = []
    while end < len(payload):
        (length,) = _COUNT.unpack_from(payload, end)
        end += _COUNT.size
        if end + length > len(payload):
            raise CorruptionError("a log entry is damaged: a write set is truncated")
        write_sets.append(payload[end : end + length])
        end += length
    return tuple(write_sets)
