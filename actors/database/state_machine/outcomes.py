"""Records which transactions have committed, so that a client can ask after a lost reply.

The two tables are replicated. One is keyed by request id, and one by idempotency key.

*By request ids.* Every committed transaction leaves its id here, on every server and in every
snapshot, until the gateway that sent it says (with a later request) that its client has been
answered. After the loss of a leader the gateway asks the next one: an id that is not here when that
leader has committed an entry of its own term was not committed and never will be (Raft
dissertation, 6.3).

*By idempotency keys.* A client may give its transaction a key (``name`` in this module), and ask
for the outcome later, over any connection. If the key is absent, the transaction may still be in
flight. So the leader commits a tombstone for the key before it answers, and refuses a transaction
that arrives with that key afterwards. A transaction whose key was committed does not run again.

Both tables are bounded by rules that depend only on the log, so all servers evict the same entries.
An evicted outcome is reported as unknown, never as "not committed".
"""

import struct
from base64 import b64decode, b64encode
from collections import deque
from collections.abc import Iterable, Mapping
from itertools import chain, islice, takewhile

import zstandard
from msgspec import Struct, field

from rayft.actors.database.databases.scoped_keys import HASHED, owner_prefix, without_owner
from rayft.actors.database.state_machine.log_commands import Named, TransactionId

# The number of gateway incarnations that are remembered; the least recent is forgotten first.
GATEWAYS_MAX = 1024
# Unacknowledged ids kept for one gateway: ten seconds of writing at 6,000 a second.
IDS_PER_GATEWAY_MAX = 65_536
# The limit on ids across all gateways. Beyond it, the least recently active gateway loses its ids.
IDS_MAX = 1_048_576
# The longest idempotency key: room for a UUID, an order number, a host and a time.
NAME_BYTES_MAX = 128
# The limits on the number and total size of idempotency keys; the oldest is evicted first. At 100
# transactions with keys a second, a key lasts 20 minutes.
NAMES_MAX = 131_072
NAMES_BYTES_MAX = 8 * 2**20
# The maximum number of keys that move with a database. More would evict its new group's recent
# keys.
MOVED_NAMES_MAX = NAMES_MAX // 4

# The bits for a log index. At a million entries a second, they last nine years.
_INDEX_BITS = 48
_INDEX_MASK = (1 << _INDEX_BITS) - 1
_WORD_BITS = 64
_WORD_MASK = (1 << _WORD_BITS) - 1

_HEAD = struct.Struct("<?I")
_GATEWAY = struct.Struct("<QQQI")
_ID = struct.Struct("<QQ")
# For an id with more repetitions than its word holds: the gateway, the id, and the further bits.
# These records follow the idempotency keys, where releases before format 10 skip them.
_CARRY = struct.Struct("<QQQ")
_NAMES = struct.Struct("<QI")
_NAME = struct.Struct("<Q?B")
# In a snapshot, this prefix marks a compressed table. Before format 8, it was hexadecimal.
_COMPRESSED = "zstd:"


class _GatewayOutcomes(Struct):
    floor: int = 0  # request ids below this value may be forgotten
    heard_at: int = 0  # the log index of the gateway's latest transaction
    # id -> log index, in log order. The bits above ``_INDEX_BITS`` count the id's repetitions,
    # because a statement that commits in batches uses one id for all of them. Each batch moves
    # the id to the end, so that the writes of other clients do not evict a long statement's count.
    committed: dict[int, int] = field(default_factory=dict)


class NameTable:
    """The outcomes of transactions by idempotency key. All servers record them in log order."""

    def __init__(self) -> None:
        self._names: dict[bytes, tuple[int, bool]] = {}  # (log index, done), in log order
        # The eviction queue: the same keys, oldest first. The dictionary has this order, too, but
        # finding its first key means scanning the slots of all deleted keys.
        self._order: deque[bytes] = deque()
        self._bytes = 0
        self.forgotten_to = 0  # outcomes up to this log index may have been evicted

    def record(self, named: Named, index: int) -> None:
        """Record the outcome of a key, unless the key has one already."""
        if named.name in self._names:
            return
        self._names[named.name] = (index, named.done)
        self._order.append(named.name)
        self._bytes += len(named.name)
        while len(self._names) > NAMES_MAX or self._bytes > NAMES_BYTES_MAX:
            self._forget(self._order.popleft())

    def _forget(self, name: bytes) -> None:
        self.forgotten_to = max(self.forgotten_to, self._names.pop(name)[0])
        self._bytes -= len(name)

    def of_database(self, number: int) -> tuple[dict[bytes, bool], bool]:
        """Return the newest outcomes whose keys may belong to a database.

        The second value says whether they are complete: none was evicted or left out.
        """
        prefixes = owner_prefix(number), HASHED
        found = [name for name in self._names if name.startswith(prefixes)]
        is_whole = len(found) <= MOVED_NAMES_MAX and not self.forgotten_to
        return {name: self._names[name][1] for name in found[-MOVED_NAMES_MAX:]}, is_whole

    def take(self, outcomes: Mapping[bytes, bool], index: int, *, is_whole: bool) -> None:
        """Record the outcomes of a database that has moved here at a log index."""
        excess = len(self._names) + len(outcomes.keys() - self._names.keys()) - NAMES_MAX
        others = (name for name in self._names if name not in outcomes)
        # Make room first, so that no key of the arriving database is evicted.
        for name in list(islice(others, max(excess, 0))):
            self._forget(name)
        self._order = deque(self._names)
        for name, done in outcomes.items():
            self.record(Named(name, done), index)
        if not is_whole:
            self.forgotten_to = index

    def find(self, name: bytes) -> tuple[int, bool] | None:
        """The log index at which a key was settled and whether it committed, if known."""
        return self._names.get(name) or self._names.get(without_owner(name))

    def may_be_forgotten(self, since: int) -> bool:
        """Whether an idempotency key first used after log index ``since`` may be forgotten."""
        return self.forgotten_to > since

    @property
    def encoded_bytes(self) -> int:
        return _NAMES.size + len(self._names) * _NAME.size + self._bytes

    def encode(self) -> bytes:
        parts = [_NAMES.pack(self.forgotten_to, len(self._names))]
        for name, (index, done) in self._names.items():
            parts.append(_NAME.pack(index, done, len(name)) + name)
        return b"".join(parts)

    @staticmethod
    def decode(data: bytes) -> NameTable:
        table = NameTable()
        table.forgotten_to, count = _NAMES.unpack_from(data)
        offset = _NAMES.size
        for _ in range(count):
            index, done, length = _NAME.unpack_from(data, offset)
            offset += _NAME.size + length
            table._names[data[offset - length : offset]] = (index, done)
            table._bytes += length
        table._order = deque(table._names)
        return table


class OutcomeTable:
    """The committed transactions by gateway and request id. All servers record them in log order.

    ``names`` holds the outcomes by idempotency key, and is saved in snapshots with this table.
    """

    def __init__(self) -> None:
        self.names = NameTable()
        self._gateways: dict[int, _GatewayOutcomes] = {}
        self._ids = 0  # the number of ids kept for all gateways
        self._forgot_gateways = False

    def record(self, transactions: Iterable[TransactionId], index: int) -> None:
        """Record the transactions that the log entry at ``index`` has committed."""
        active: dict[int, _GatewayOutcomes] = {}
        for gateway_id, request_id, acknowledged in transactions:
            gateway = active.get(gateway_id)
            if gateway is None:
                gateway = active[gateway_id] = self._active_gateway(gateway_id, request_id, index)
            if request_id in gateway.committed:
                repetitions = (gateway.committed.pop(request_id) >> _INDEX_BITS) + 1
                gateway.committed[request_id] = index | repetitions << _INDEX_BITS
            elif request_id >= gateway.floor:  # otherwise its earlier batches may be forgotten
                gateway.committed[request_id] = index
                self._ids += 1
            if acknowledged > gateway.floor:
                gateway.floor = acknowledged
        for gateway in active.values():
            self._forget_answered(gateway)
        while len(self._gateways) > GATEWAYS_MAX:
            self._forget_gateway()
        while self._ids > IDS_MAX:
            self._forget_ids()

    def _active_gateway(self, gateway_id: int, request_id: int, index: int) -> _GatewayOutcomes:
        """Get or create the record of the gateway ``gateway_id``, and note that it is active."""
        gateway = self._gateways.get(gateway_id)
        if gateway is None:
            # This gateway's earlier outcomes may have been evicted. Its request ids only increase,
            # so only the ids below the current one must count as forgotten.
            gateway = self._gateways[gateway_id] = _GatewayOutcomes(
                request_id if self._forgot_gateways else 0
            )
        gateway.heard_at = index
        return gateway

    def _forget_answered(self, gateway: _GatewayOutcomes) -> None:
        """Forget the ids that a gateway has acknowledged, and the oldest beyond the limit."""
        committed = gateway.committed
        while True:
            answered = list(takewhile(gateway.floor.__gt__, committed))
            for request_id in answered:
                del committed[request_id]
            self._ids -= len(answered)
            if len(committed) <= IDS_PER_GATEWAY_MAX:
                return
            gateway.floor = next(iter(committed)) + 1

    def find(self, gateway_id: int, transaction_id: int) -> int | bool | None:
        """The log index of a committed transaction; None if not committed, False if forgotten."""
        gateway = self._gateways.get(gateway_id)
        if gateway is None:
            return False if self._forgot_gateways else None
        if (found := gateway.committed.get(transaction_id)) is not None:
            return found & _INDEX_MASK
        return False if transaction_id < gateway.floor else None

    def batches(self, gateway_id: int, transaction_id: int) -> int:
        """How many transactions were committed under an id: several for CALL IN TRANSACTIONS."""
        gateway = self._gateways.get(gateway_id)
        found = None if gateway is None else gateway.committed.get(transaction_id)
        return 0 if found is None else (found >> _INDEX_BITS) + 1

    def encode(self) -> bytes:
        parts = [_HEAD.pack(self._forgot_gateways, len(self._gateways))]
        carries = []
        for gateway_id, gateway in self._gateways.items():
            committed = gateway.committed
            parts.append(_GATEWAY.pack(gateway_id, gateway.floor, gateway.heard_at, len(committed)))
            # A value that exceeds 64 bits is stored in two parts. Its high bits go to ``carries``.
            if max(committed.values(), default=0) > _WORD_MASK:
                wide = [pair for pair in committed.items() if pair[1] > _WORD_MASK]
                carries += [
                    _CARRY.pack(gateway_id, request_id, word >> _WORD_BITS)
                    for request_id, word in wide
                ]
                committed = committed | {request_id: word & _WORD_MASK for request_id, word in wide}
            numbers = chain.from_iterable(committed.items())
            parts.append(struct.pack(f"<{2 * len(committed)}Q", *numbers))
        return b"".join([*parts, self.names.encode(), *carries])

    @staticmethod
    def decode(data: bytes) -> OutcomeTable:
        table = OutcomeTable()
        table._forgot_gateways, count = _HEAD.unpack_from(data)
        offset = _HEAD.size
        for _ in range(count):
            gateway_id, floor, heard_at, id_count = _GATEWAY.unpack_from(data, offset)
            offset += _GATEWAY.size
            end = offset + id_count * _ID.size
            pairs = _ID.iter_unpack(data[offset:end])
            table._gateways[gateway_id] = _GatewayOutcomes(floor, heard_at, dict(pairs))
            table._ids += id_count
            offset = end
        if offset < len(data):  # snapshots of the first version end here
            table.names = NameTable.decode(data[offset:])
            offset += table.names.encoded_bytes
        for gateway_id, request_id, carry in _CARRY.iter_unpack(data[offset:]):
            table._gateways[gateway_id].committed[request_id] |= carry << _WORD_BITS
        return table

    def to_text(self) -> str:
        """Encode both tables for the JSON head of a snapshot."""
        return _COMPRESSED + b64encode(zstandard.compress(self.encode(), 1)).decode()

    @staticmethod
    def from_text(text: str) -> OutcomeTable:
        if text.startswith(_COMPRESSED):
            data = b64decode(text.removeprefix(_COMPRESSED))
            return OutcomeTable.decode(zstandard.decompress(data))
        return OutcomeTable.decode(bytes.fromhex(text))

    def _forget_gateway(self) -> None:
        gone = self._gateways.pop(min(self._gateways, key=self._last_activity))
        self._ids -= len(gone.committed)
        self._forgot_gateways = True

    def _forget_ids(self) -> None:
        """Forget all ids of the least recently active gateway that has any."""
        oldest = min((i for i, g in self._gateways.items() if g.committed), key=self._last_activity)
        gateway = self._gateways[oldest]
        gateway.floor = max(gateway.floor, max(gateway.committed) + 1)
        self._ids -= len(gateway.committed)
        gateway.committed.clear()

    def _last_activity(self, gateway_id: int) -> tuple[int, int]:
        """The sort key by which the least recently active gateway comes first."""
        return self._gateways[gateway_id].heard_at, gateway_id
