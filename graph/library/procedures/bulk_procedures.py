"""``rayft.import.create``: many nodes and relationships at once, for ``rayft import``.

The argument is an encoded write set (``write_set_codec.py``), so data needs no conversion between
rows and columns on its way from the files to the graph. New entities have no ids yet: nodes are
numbered from 0, and get their ids here in that order. ``rayft.import.merge`` also updates existing
entities, and returns the first id of its new relationships if it creates any. With a second
argument, it first checks that no other client has created the same entities (``key_checks.py``).

``rayft.import.find`` maps a column of keys to node ids. Both columns are encoded as bytes.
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
_FOUND_ROWS: Final = 65_536  # tuning only; tests vary it from 1 to 16
# The largest batch whose names are listed. That blocks other writes for some tens of milliseconds.
_NAMED_BYTES_MAX: Final = 4 * 2**20

_CREATIONS: Final = (CreateNodes, CreateRelationships, NewNode, NewRelationship)
_UPDATES: Final = (SetNodeProperty, AddLabel, SetRelationshipProperty, DeleteRelationships)


def _create(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    given = _decoded(CREATE_ROWS, arguments[0], ())
    # The write set is rebuilt, because its methods validate names and values.
    step = WriteSet(allows_nested=call.budget.nested_properties)
    first = _add_nodes(call, given, step)
    _add_relationships(call, given, step)
    yield _applied(call, step, first)


def _merge(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    given = _decoded(MERGE_ROWS, arguments[0], _UPDATES)
    step = WriteSet(allows_nested=call.budget.nested_properties)
    if arguments[1] is not None:
        check = KeyCheck.parse(arguments[1])
        _check_lookups(call, check, given)
        for each in check.confirmations:
            call.budget.add_read_dependency(_read_dependency(each, given))
        for label, keys in check.constrained:
            call.budget.add_read_dependency(rule_target(label, keys))
    first = _add_nodes(call, given, step)
    first_relationship = _add_relationships(call, given, step)
    for op in _updates(given):
        if isinstance(op, SetNodeProperty):
            _check_alive(call, op.ids)
            step.set_node_property(op.ids, op.key, op.values)
        elif isinstance(op, AddLabel):
            _check_alive(call, op.ids)
            step.add_label(op.ids, op.label)
        elif isinstance(op, (SetRelationshipProperty, DeleteRelationships)):
            if not call.root.relationships_alive(op.ids).all():
                raise CypherArgumentError("A relationship that is to be updated does not exist.")
            if isinstance(op, DeleteRelationships):
                step.delete_relationships(op.ids)
            else:
                step.set_relationship_property(op.ids, op.key, op.values)
    yield _applied(call, step, first if first_relationship is None else first_relationship)


def _read_dependency(confirmation: Confirmation, given: WriteSet) -> ReadDependency:
    if confirmation.bounds or confirmation.is_whole:
        return confirmation
    of_nodes = confirmation.of_nodes
    kind = SetNodeProperty if of_nodes else SetRelationshipProperty
    ids = next((op.ids for op in _updates(given) if isinstance(op, kind)), _array([]))
    return Match(of_nodes, (confirmation.name,) if of_nodes else (), confirmation.keys, ids)


def _check_lookups(call: Call, check: KeyCheck, given: WriteSet) -> None:
    """Refuse a batch whose new entities exist by now, or whose existing ones are gone."""
    for step in given.steps:
        if isinstance(step, CreateRelationships):
            _check_alive(call, np.concatenate([step.sources, step.targets]))
    check.enforce(call, given)
    for op in _updates(given):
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
    if not isinstance(rows, bytes) or len(rows) > _NAMED_BYTES_MAX:
        return None
    try:
        steps = _decoded(MERGE_ROWS, rows, ()).steps
        parsed = None if check is None else KeyCheck.parse(check)
    except GraphError:
        return None
    labels = {
        name for one in steps if isinstance(one, CreateNodes | NewNode) for name in one.labels
    }
    types = {one.type for one in steps if isinstance(one, CreateRelationships | NewRelationship)}
    if parsed is not None:
        (labels if parsed.of_nodes else types).update(rule.name for rule in parsed.rules)
    return labels, types


def _add_nodes(call: Call, given: WriteSet, step: WriteSet) -> int:
    """Add the new nodes to ``step``, and return the id of the first."""
    nodes = [op for op in given.steps if isinstance(op, CreateNodes)]
    singles = [one for one in given.steps if isinstance(one, NewNode)]
    numbers = np.concatenate([_array([one.id for one in singles]), *(op.ids for op in nodes)])
    count = len(numbers)
    if not np.array_equal(np.sort(numbers), np.arange(count)):
        raise CypherArgumentError(
            f"The new nodes of an import batch must have the numbers 0 to {count - 1}, each once."
        )
    first: int = call.changes.allocator.nodes(count)
    for op in nodes:
        step.create_nodes(op.ids + first, op.labels, op.properties)
    for one in singles:
        step.create_node(one.id + first, one.labels, one.properties)
    return first


def _add_relationships(call: Call, given: WriteSet, step: WriteSet) -> int | None:
    """Add the new relationships to ``step``, and return the first of their consecutive ids."""
    relationships = [op for op in given.steps if isinstance(op, CreateRelationships)]
    singles = [one for one in given.steps if isinstance(one, NewRelationship)]
    if not relationships and not singles:
        return None
    ends = [ids for op in relationships for ids in (op.sources, op.targets)]
    ends.append(_array([node for one in singles for node in (one.source, one.target)]))
    _check_alive(call, np.concatenate(ends))
    count = len(singles) + sum(len(op.ids) for op in relationships)
    start = first = int(call.changes.allocator.relationships(count))
    for op in relationships:
        ids = np.arange(start, start + len(op.ids), dtype=np.int64)
        step.create_relationships(ids, op.type, op.sources, op.targets, op.properties)
        start += len(ids)
    for id, one in enumerate(singles, start):
        step.create_relationship(id, one.type, one.source, one.target, one.properties)
    return first


def _updates(given: WriteSet) -> WriteSet:
    return WriteSet([step for step in given.steps if not isinstance(step, _CREATIONS)])


def _array(numbers: list[int]) -> IntArray:
    return np.array(numbers, dtype=np.int64)


def _applied(call: Call, step: WriteSet, first: int) -> Chunk:
    call.budget.check()
    call.changes.apply(step)
    return Chunk({"first": Vector.of(Kind.INT, [first])}, 1)


def _decoded(procedure: str, data: Any, updates: tuple[type, ...]) -> WriteSet:
    if not isinstance(data, bytes):
        raise CypherArgumentError(f"{procedure} takes a byte array.")
    try:
        given = decode(data)
    except CorruptionError as error:
        raise CypherArgumentError(f"{procedure} cannot read these rows: {error}") from None
    fits = all(isinstance(op, updates) for op in _updates(given))
    if given.capture or given.log_settings or not fits:
        does = "creates and updates" if updates else "creates"
        raise CypherArgumentError(
            f"{procedure} only {does} nodes and relationships, but its input has other operations."
        )
    return given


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
    for start in range(0, len(keys), _FOUND_ROWS):
        call.budget.check()
        rows, found = root.index_lookup_rows(index, [keys.slice(start, start + _FOUND_ROWS)])
        ids[start + rows] = found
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
