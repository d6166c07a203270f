"""The servers' side of ``rayft import --refresh``: procedures that read the graph in columns.

A *refresh* compares a whole source with the graph, and then writes only the difference.

* ``rayft.import.scan`` gives the ids of a label's nodes, or the ids and end nodes of a type's
  relationships. ``following`` is the id at which the next call must start.
* ``rayft.import.read`` gives the values of some properties for a column of ids.
* ``rayft.import.unreadable`` lists the properties that the user's privileges hide. A hidden
  property reads as a missing one, so a refresh asks for this list first.

``scan`` and ``read`` return one *page*: a byte array with the row count, followed by the columns in
the encoding of ``write_set_codec.py``. The client reads it with ``decode_page``.

The properties ``PART`` and ``ROWS`` record which sources have loaded an entity. If one of them is
hidden, ``read`` fails, since the import would otherwise take another source's entity for its own.
"""

from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any, Final

from rayft.graph.authorization.restricted.reads import pages
from rayft.graph.authorization.restricted.rules import read_rules
from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.cypher.runtime.procedure import Call, Procedure, Procedures
from rayft.graph.errors import CypherArgumentError, ErrorText
from rayft.graph.library.procedures.bulk_procedures import decoded_column
from rayft.graph.storage.base.names import PART, ROWS
from rayft.graph.storage.write_set_codec import ByteReader, write_vector
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

SCAN: Final = "rayft.import.scan"
READ: Final = "rayft.import.read"
UNREADABLE: Final = "rayft.import.unreadable"
# The number of values that are read between two checks of the time and memory limits.
PAGE_ROWS_MAX: Final = 65_536


def decode_page(page: bytes) -> list[Vector]:
    """Decode a page into its columns. Raises ``CorruptionError`` if it is malformed."""
    reader = ByteReader(bytes(page), 0, len(page))
    columns = []
    count = reader.u32()
    while reader.position < reader.end:
        columns.append(reader.vector(count))
    return columns


def _encode_page(call: Call, count: int, columns: Iterable[Vector]) -> Vector:
    """Encode columns of ``count`` rows as a page, and return it as a column of one value."""
    out = bytearray(count.to_bytes(4, "little"))
    for column in columns:
        size = len(out)
        write_vector(out, column)
        call.budget.charge(len(out) - size)
        call.budget.check()
    return Vector.objects([bytes(out)])


def _scan(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    """Run ``rayft.import.scan`` for the label or type ``name``, from the id ``start`` on."""
    (of_nodes, name, start), root = arguments, call.root
    if type(name) is not str or type(start) is not int or start < 0:
        raise CypherArgumentError(
            f"{SCAN} takes a label or type as a string, and the id to start at as a non-negative "
            "integer."
        )
    scan = root.scan_nodes if of_nodes else root.scan_relationships
    ids, following = scan(name, start, PAGE_ROWS_MAX)
    columns = (ids,) if of_nodes else (ids, *root.relationship_ends(ids))
    page = _encode_page(call, len(ids), (Vector.of(Kind.INT, column) for column in columns))
    yield Chunk({"page": page, "following": Vector.from_values([following])}, 1)


def _read(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    """Read properties for as many of the leading ids as fit on one page."""
    (of_nodes, data, keys), root = arguments, call.root
    id_column = decoded_column(READ, data)
    has_keys = isinstance(keys, list) and all(type(key) is str for key in keys)
    id_stop = root.next_node_id if of_nodes else root.next_relationship_id
    ids = id_column.data[:PAGE_ROWS_MAX]
    if not has_keys or id_column.kind is not Kind.INT or ids.min() < 0 or ids.max() >= id_stop:
        raise CypherArgumentError(
            f"{READ} takes ids that {SCAN} has returned, and a list of property keys."
        )
    # Shorten the page if the values may be too large to hold at once.
    if any(root.may_be_large(key, of_nodes=of_nodes) for key in keys):
        ids = ids[: root.rows_that_fit(ids, of_nodes=of_nodes)]
    alive = root.nodes_alive(ids) if of_nodes else root.relationships_alive(ids)
    read = root.node_property if of_nodes else root.relationship_property
    if root.restrictions:
        for key in {PART, ROWS}.intersection(keys):
            _check_visible(call, ids[alive], key, of_nodes)
    # Every load asks for these two keys, which most graphs lack. Typed nulls cost next to nothing.
    absent_keys = {key for key in (PART, ROWS) if key not in stored_root(root).key_names.ids}
    nulls = Vector.nulls(Kind.BOOL, len(ids))
    columns = (nulls if key in absent_keys else read(ids, key) for key in keys)
    if not alive.all():  # deleted or hidden entities get nulls
        # Position 0 holds a null, and the nth existing entity has its value at position n.
        value_positions = alive.cumsum() * alive
        alive_values = (read(ids[alive], key).to_list() for key in keys)
        columns = (
            Vector.from_values([None, *values]).take(value_positions) for values in alive_values
        )
    yield Chunk({"page": _encode_page(call, len(ids), columns)}, 1)


def _check_visible(call: Call, ids: IntArray, key: str, of_nodes: bool) -> None:
    """Raise an error if one of these entities has the property, but the user cannot see it."""
    visible_nulls, stored_nulls = (
        (root.node_property if of_nodes else root.relationship_property)(ids, key).null_mask()
        for root in (call.root, stored_root(call.root))
    )
    if (visible_nulls != stored_nulls).any():
        cause = f"This user may not read {key}, which says what other sources have loaded."
        remedy = f"Load as a user who may read all properties, or has GRANT READ {{{ROWS}}}."
        raise CypherArgumentError(ErrorText(cause, remedy))


def _unreadable(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    """Yield each key that the user may not read on some visible entity of a label or type.

    The answer depends only on privileges and visible labels, so it does not reveal which entities
    have the property.
    """
    (of_nodes, name, keys), root = arguments, call.root
    if not isinstance(keys, list) or any(type(one) is not str for one in (name, *keys)):
        raise CypherArgumentError(f"{UNREADABLE} takes a label or type, and a list of keys.")
    if root.restrictions is None:
        return
    rule_of = partial(read_rules(root.restrictions).key, of_nodes=bool(of_nodes))
    # A key has a rule if it is hidden for some labels or types.
    unreported_rules = {key: rule for key in keys if (rule := rule_of(key)) is not None}
    scan = root.scan_nodes if of_nodes else root.scan_relationships
    if unreported_rules:
        for ids in pages(partial(scan, name)):
            label_sets = root.label_sets(ids)[1] if of_nodes else [(name,)]
            for key in list(unreported_rules):
                call.budget.check()
                if not all(map(unreported_rules[key].allows, label_sets)):
                    del unreported_rules[key]
                    yield Chunk({"key": Vector.from_values([key])}, 1)


BULK_READS: Procedures = {
    SCAN: Procedure(
        SCAN,
        (("nodes", "boolean"), ("name", "string"), ("start", "integer")),
        (("page", "any"), ("following", "integer")),
        compute=_scan,
        description="Lists the members of a label or type for 'rayft import --refresh'.",
    ),
    READ: Procedure(
        READ,
        (("nodes", "boolean"), ("ids", "any"), ("keys", "any")),
        (("page", "any"),),
        compute=_read,
        description="Reads columns of properties for 'rayft import --refresh'.",
    ),
    UNREADABLE: Procedure(
        UNREADABLE,
        (("nodes", "boolean"), ("name", "string"), ("keys", "any")),
        (("key", "string"),),
        compute=_unreadable,
        description="Lists the properties that 'rayft import --refresh' may not compare.",
    ),
}
