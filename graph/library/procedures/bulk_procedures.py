"""The servers' side of ``rayft import``: procedures that write or look up a batch at once.

* ``rayft.import.create(rows)`` creates nodes and relationships.
* ``rayft.import.merge(rows, check)`` also updates existing ones. With ``check``, it first makes
  sure that no other client has created the same entities since the import looked them up
  (``key_checks.py``).
* ``rayft.import.find(label, key, values)`` maps a column of keys to node ids. Both columns are
  encoded as bytes.

A *write set* is a list of operations such as "create these nodes" or "set this property". ``rows``
is a write set that the client has encoded (``write_set_codec.py``), so the data stays in columns on
its way from the files to the graph. The procedures decode it as ``batch``, check it, and copy it to
``validated``, which they apply.

New entities have no ids in ``batch``. Its new nodes are numbered from 0, and get consecutive ids
here in that order. The column ``first`` returns the first of those ids. If ``merge`` creates
relationships, it returns the first id of these instead.
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

import numpy as np

from rayft.graph.cypher.runtime.procedure import Call, Procedure, Procedures
from rayft.graph.errors import CorruptionError, CypherArgumentError, GraphError
from rayft.graph.library.procedures.key_checks import KeyCheck, index_ranks, outdated
from rayft.graph.storage.entity_changes import NewNode, NewRelationship
from rayft.graph.storage.read_dependencies import Confirmation, Match, ReadDependency, rule_target
from rayft.graph.storage.write_set import (
    AddLabel,
    CreateNodes,
    CreateRelationships,
    DeleteRelationships,
    SetNodeProperty,
    SetRelationshipProperty,
    WriteSet,
)
from rayft.graph.storage.write_set_codec import ByteReader, decode, write_vector
from rayft.graph.values.semantics import rank_of
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

CREATE_ROWS: Final = "rayft.import.create"
MERGE_ROWS: Final = "rayft.import.merge"
FIND_NODES: Final = "rayft.import.find"
# The markers that replace an id if no node has the key, or if several have it.
_NO_NODE: Final = -1
SEVERAL: Final = -2
# The number of keys that are looked up between two checks of the deadline.
_KEYS_PER_LOOKUP: Final = 65_536  # tuning only; tests vary it from 1 to 16
# The largest batch that ``batch_names`` decodes. Decoding that much blocks other writes for some
# tens of milliseconds.
_INSPECTED_BYTES_MAX: Final = 4 * 2**20

_CREATIONS: Final = (CreateNodes, CreateRelationships, NewNode, NewRelationship)
_UPDATES: Final = (SetNodeProperty, AddLabel, SetRelationshipProperty, DeleteRelationships)


def _create(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    """Run ``rayft.import.create``."""
    batch = _decode_batch(CREATE_ROWS, arguments[0], ())
    # The write set is rebuilt, because its methods validate names and values.
    validated = WriteSet(allows_nested=call.budget.nested_properties)
    first_node = _add_nodes(call, batch, validated)
    _add_relationships(call, batch, validated)
    yield _apply(call, validated, first_node)


def _merge(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    """Run ``rayft.import.merge``: check the lookups, create the new entities, update the others."""
    batch = _decode_batch(MERGE_ROWS, arguments[0], _UPDATES)
    validated = WriteSet(allows_nested=call.budget.nested_properties)
    if arguments[1] is not None:
        check = KeyCheck.parse(arguments[1])
        _check_lookups(call, check, batch)
        # Record what the import relied on without changing it, so that a revert keeps it.
        for confirmation in check.confirmations:
            call.budget.add_read_dependency(_read_dependency(confirmation, batch))
        for label, keys in check.constrained:
            call.budget.add_read_dependency(rule_target(label, keys))
    first_node = _add_nodes(call, batch, validated)
    first_relationship = _add_relationships(call, batch, validated)
    for op in _without_creations(batch):
        if isinstance(op, SetNodeProperty):
            _check_alive(call, op.ids)
            validated.set_node_property(op.ids, op.key, op.values)
        elif isinstance(op, AddLabel):
            _check_alive(call, op.ids)
            validated.add_label(op.ids, op.label)
        elif isinstance(op, (SetRelationshipProperty, DeleteRelationships)):
            if not call.root.relationships_alive(op.ids).all():
                raise CypherArgumentError("A relationship that is to be updated does not exist.")
            if isinstance(op, DeleteRelationships):
                validated.delete_relationships(op.ids)
            else:
                validated.set_relationship_property(op.ids, op.key, op.values)
    yield _apply(call, validated, first_node if first_relationship is None else first_relationship)


def _read_dependency(confirmation: Confirmation, batch: WriteSet) -> ReadDependency:
    """Convert the import's list of entities that it relies on to a read dependency.

    A confirmation without id ranges stands for the entities that this batch updates.
    """
    if confirmation.bounds or confirmation.is_whole:
        return confirmation
    of_nodes = confirmation.of_nodes
    setter = SetNodeProperty if of_nodes else SetRelationshipProperty
    ids = next(
        (op.ids for op in _without_creations(batch) if isinstance(op, setter)), _id_array([])
    )
    return Match(of_nodes, (confirmation.name,) if of_nodes else (), confirmation.keys, ids)


def _check_lookups(call: Call, check: KeyCheck, batch: WriteSet) -> None:
    """Refuse a batch whose new entities exist by now, or whose existing ones are gone."""
    for step in batch.steps:
        if isinstance(step, CreateRelationships):
            _check_alive(call, np.concatenate([step.sources, step.targets]))
    check.enforce(call, batch)
    for op in _without_creations(batch):
        if check.of_nodes and isinstance(op, (SetNodeProperty, AddLabel)):
            alive = call.root.nodes_alive(op.ids)
        elif isinstance(op, (SetRelationshipProperty, DeleteRelationships)):
            alive = call.root.relationships_alive(op.ids)
        else:
            continue
        if not alive.all():
            raise outdated()


def batch_names(rows: Any, check: Any = None) -> tuple[set[str], set[str]] | None:
    """The labels and the types that a batch creates or checks, given the procedure's arguments.

    Returns None if the batch also updates entities, is not valid, or takes long to decode.
    """
    if not isinstance(rows, bytes) or len(rows) > _INSPECTED_BYTES_MAX:
        return None
    try:
        steps = _decode_batch(MERGE_ROWS, rows, ()).steps
        key_check = None if check is None else KeyCheck.parse(check)
    except GraphError:
        return None
    labels = {
        name for step in steps if isinstance(step, CreateNodes | NewNode) for name in step.labels
    }
    types = {step.type for step in steps if isinstance(step, CreateRelationships | NewRelationship)}
    if key_check is not None:
        (labels if key_check.of_nodes else types).update(rule.name for rule in key_check.rules)
    return labels, types


def _add_nodes(call: Call, batch: WriteSet, validated: WriteSet) -> int:
    """Add the new nodes to ``validated``, and return the id of the first."""
    bulk_steps = [op for op in batch.steps if isinstance(op, CreateNodes)]
    single_steps = [single for single in batch.steps if isinstance(single, NewNode)]
    numbers = np.concatenate(
        [_id_array([single.id for single in single_steps]), *(op.ids for op in bulk_steps)]
    )
    count = len(numbers)
    if not np.array_equal(np.sort(numbers), np.arange(count)):
        raise CypherArgumentError(
            f"The new nodes of an import batch must have the numbers 0 to {count - 1}, each once."
        )
    first: int = call.changes.allocator.nodes(count)
    for op in bulk_steps:
        validated.create_nodes(op.ids + first, op.labels, op.properties)
    for single in single_steps:
        validated.create_node(single.id + first, single.labels, single.properties)
    return first


def _add_relationships(call: Call, batch: WriteSet, validated: WriteSet) -> int | None:
    """Add the new relationships to ``validated``, and return the first of their consecutive ids."""
    bulk_steps = [op for op in batch.steps if isinstance(op, CreateRelationships)]
    single_steps = [single for single in batch.steps if isinstance(single, NewRelationship)]
    if not bulk_steps and not single_steps:
        return None
    ends = [ids for op in bulk_steps for ids in (op.sources, op.targets)]
    ends.append(
        _id_array([node for single in single_steps for node in (single.source, single.target)])
    )
    _check_alive(call, np.concatenate(ends))
    count = len(single_steps) + sum(len(op.ids) for op in bulk_steps)
    start = first = int(call.changes.allocator.relationships(count))
    for op in bulk_steps:
        ids = np.arange(start, start + len(op.ids), dtype=np.int64)
        validated.create_relationships(ids, op.type, op.sources, op.targets, op.properties)
        start += len(ids)
    for id, single in enumerate(single_steps, start):
        validated.create_relationship(
            id, single.type, single.source, single.target, single.properties
        )
    return first


def _without_creations(batch: WriteSet) -> WriteSet:
    return WriteSet([step for step in batch.steps if not isinstance(step, _CREATIONS)])


def _id_array(numbers: list[int]) -> IntArray:
    return np.array(numbers, dtype=np.int64)


def _apply(call: Call, validated: WriteSet, first: int) -> Chunk:
    """Apply a write set to the transaction, and return the result row with the id ``first``."""
    call.budget.check()
    call.changes.apply(validated)
    return Chunk({"first": Vector.of(Kind.INT, [first])}, 1)


def _decode_batch(procedure: str, data: Any, allowed_updates: tuple[type, ...]) -> WriteSet:
    """Decode the argument ``rows``, and refuse all but creations and ``allowed_updates``."""
    if not isinstance(data, bytes):
        raise CypherArgumentError(f"{procedure} takes a byte array.")
    try:
        batch = decode(data)
    except CorruptionError as error:
        raise CypherArgumentError(f"{procedure} cannot read these rows: {error}") from None
    are_allowed = all(isinstance(op, allowed_updates) for op in _without_creations(batch))
    if batch.capture or batch.log_settings or not are_allowed:
        does = "creates and updates" if allowed_updates else "creates"
        raise CypherArgumentError(
            f"{procedure} only {does} nodes and relationships, but its input has other operations."
        )
    return batch


def _check_alive(call: Call, ids: IntArray) -> None:
    alive = call.root.nodes_alive(ids)
    if not alive.all():
        gone = ids[~alive].item(0)
        raise CypherArgumentError(f"Node {gone}, which a row refers to, does not exist.")


def encode_column(keys: Vector) -> bytes:
    """Encode a column of non-null integers or strings for ``rayft.import.find``."""
    out = bytearray(len(keys).to_bytes(4, "little"))
    write_vector(out, keys)
    return bytes(out)


def decoded_column(procedure: str, data: Any) -> Vector:
    """The inverse of ``encode_column``, for an argument of a procedure."""
    keys = None
    if isinstance(data, bytes):
        reader = ByteReader(data, 0, len(data))
        with suppress(CorruptionError, ValueError):
            count = reader.u32()
            # The row count is followed by the column's type, and a 0 if it has no nulls.
            if data[4:6] in (bytes([Kind.INT, 0]), bytes([Kind.STRING, 0])) and count:
                keys = reader.vector(count)
    if keys is None:
        raise CypherArgumentError(
            f"{procedure} needs a byte array that encodes a column of integers or strings."
        )
    return keys


def _find(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    """Look up the node id for each key in an index.

    Yields null if there is no index, or if it holds values of another type than the keys. An import
    treats ``5`` and ``'5'`` as one key, so with mixed types it has to look up both.
    """
    label, key, data = arguments
    keys = decoded_column(FIND_NODES, data)
    root = call.root
    index = None if label is None or key is None else root.find_index(label, (key,))
    if index is None or not index_ranks(call, index) <= {rank_of(keys.data.item(0))}:
        yield Chunk({"ids": Vector.objects([None])}, 1)
        return
    call.budget.charge(16 * len(keys))
    ids = np.full(len(keys), _NO_NODE, "<i8")
    for start in range(0, len(keys), _KEYS_PER_LOOKUP):
        call.budget.check()
        rows, node_ids = root.index_lookup_rows(
            index, [keys.slice(start, start + _KEYS_PER_LOOKUP)]
        )
        ids[start + rows] = node_ids
        # ``rows`` has the index of the key for each node found, so a key that several nodes have
        # occurs repeatedly.
        ids[start + rows[1:][rows[1:] == rows[:-1]]] = SEVERAL
    yield Chunk({"ids": Vector.objects([ids.tobytes()])}, 1)


BULK_PROCEDURES: Procedures = {
    FIND_NODES: Procedure(
        FIND_NODES,
        (("label", "string"), ("key", "string"), ("values", "any")),
        (("ids", "any"),),
        compute=_find,
        description="Finds the nodes for a column of keys that 'rayft import' has read.",
    ),
    CREATE_ROWS: Procedure(
        CREATE_ROWS,
        (("rows", "any"),),
        (("first", "integer"),),
        compute=_create,
        description="Creates the nodes and relationships that 'rayft import' has read.",
        writes=True,
    ),
    MERGE_ROWS: Procedure(
        MERGE_ROWS,
        (("rows", "any"), ("check", "any")),
        (("first", "integer"),),
        compute=_merge,
        defaults=(None,),
        description="Creates and updates what 'rayft import' has read.",
        writes=True,
    ),
}
