"""Which rows of its sources a node or relationship stands for, as its own properties record it.

An entity with one row has only the name of that row's source, in ``PART``, or nothing if the source
has no name. An entity with several rows is *shared*: several sources list it, or it is a merge of
nodes. ``ROWS`` then has a ``Provenance`` for each row, in JSON. A property belongs to the first
provenance record that gives it a value. If the rows have different keys, the provenance records
keep them, and the label ``MERGED`` lets a load find such nodes without a scan.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec

from rayft.graph.errors import CypherArgumentError, ErrorText
from rayft.graph.storage.base.names import MERGED, PART, ROWS
from rayft.graph.storage.base.value_codec import decode_value, encode_value
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import KEY, NODE, UNIQUE
from rayft.graph.storage.write_set import WriteSet

# A key of another type is encoded, and is the only member of a list.
type KeptKey = int | str | tuple[bytes]


class Provenance(msgspec.Struct, omit_defaults=True, eq=False, gc=False):
    """One row of a source. Names are sorted."""

    source: str = msgspec.field(default="", name="part")
    labels: list[str] = []
    keys: dict[str, KeptKey] = {}  # only of merged nodes
    gives: list[str] = []  # the properties for which the row has a value

    def keep_keys(self, values: Mapping[str, Any], names: Iterable[str]) -> None:
        for name in names:
            if (value := values.get(name)) is None:
                self.keys.pop(name, None)
            else:
                self.keys[name] = value if type(value) in (int, str) else (encode_value(value),)

    def key(self, name: str) -> Any:
        kept = self.keys.get(name)
        return decode_value(kept[0]) if isinstance(kept, tuple) else kept


_RECORDS: Final = msgspec.json.Decoder(list[Provenance])


def provenance_of(
    source: Any, rows: Any, labels: Iterable[str], names: Iterable[str]
) -> list[Provenance]:
    """Read the values of ``PART`` and ``ROWS`` of an entity with these labels and property names.

    APOC's merge may have left both, or a list of each. Raises ``GraphError``.
    """
    try:
        found = [record for text in _members(rows) for record in _RECORDS.decode(text)]
    except (msgspec.DecodeError, TypeError) as error:
        cause = f"The property {ROWS} has a value that Rayft has not written: {error}."
        raise CypherArgumentError(ErrorText(cause, "Restore or remove it.")) from None
    if found and source is None:
        return found
    own = sorted({*labels} - {MERGED})
    gives = sorted({*names} - {PART, ROWS})
    return found + [Provenance(str(name), own, {}, gives) for name in _members(source) or [""]]


def provenance_at(root: GraphReads, node: int) -> list[Provenance]:
    values = root.node_properties(node)
    return provenance_of(values.get(PART), values.get(ROWS), root.labels_of(node), values)


def keyed_provenance(root: GraphReads, node: int, keys: Iterable[str] = ()) -> list[Provenance]:
    """A node's provenance, in which each row keeps its unique keys and the properties ``keys``."""
    values = root.node_properties(node)
    names = {*keys}.union(*(key for _, key in unique_keys(root, root.labels_of(node))))
    records = provenance_at(root, node)
    for record in records:
        record.keep_keys(values, () if record.keys else names)
    return records


def unique_keys(root: GraphReads, labels: Iterable[str]) -> list[tuple[str, tuple[str, ...]]]:
    """The label and the properties of each uniqueness constraint on some labels."""
    rules = (rule for label in labels for rule in root.constraints_on(NODE, label))
    return [(rule.label, rule.properties) for rule in rules if rule.kind in (UNIQUE, KEY)]


def have_several_sources(entities: Sequence[Mapping[str, Any]]) -> bool:
    """Whether one value of ``PART`` cannot say whose rows entities with these properties are."""
    first = entities[0].get(PART)
    return any(ROWS in values or values.get(PART) != first for values in entities)


def _members(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [] if value is None else [value]


def is_merged(records: Sequence[Provenance]) -> bool:
    return any(one.keys != records[0].keys for one in records)


def recorded(records: Sequence[Provenance]) -> dict[str, str | None]:
    """The values of ``PART`` and ``ROWS`` for an entity with these provenance records."""
    if len(records) == 1:
        return {PART: records[0].source or None, ROWS: None}
    if not is_merged(records):
        records = [Provenance(one.source, one.labels, {}, one.gives) for one in records]
    return {PART: None, ROWS: msgspec.json.encode(records, order="deterministic").decode()}


def with_label(records: Sequence[Provenance], label: str) -> Sequence[Provenance]:
    """The provenance records that a label of their entity stands for.

    All do if no row has given it.
    """
    return [one for one in records if label in one.labels] or records


def taken_back(
    gone: Sequence[Provenance], rest: Sequence[Provenance], columns: Collection[str]
) -> dict[str, Any]:
    """The changes of properties when rows leave an entity.

    Of their ``columns`` and keys, those go that no other row gives. A key passes to the next row,
    unless rows of other labels have that key, too: its value might be taken there.
    """
    changes = {}
    for name in (name for one in gone for name in one.gives if name in columns or name in one.keys):
        givers = [one for one in rest if name in one.gives]
        if not givers or name in givers[0].keys:
            passes = givers and all({*one.labels} & {*givers[0].labels} for one in givers[1:])
            changes[name] = givers[0].key(name) if passes else None
    return changes


def unmerge(data: WriteSet, node: int, states: Sequence[GraphReads]) -> None:
    """Add to the revert of a merge that the rows which leave take their later values away.

    ``states`` are the graph after the merge, at present, and before the merge.
    """
    after, present, before = states
    own = provenance_at(before, node)
    now = provenance_at(present, node)
    added = [row for row in provenance_at(after, node) if not _with_key(row, own, before, node)]
    if gone := [one for row in added for one in _with_key(row, now, present, node)]:
        rest = [one for one in now if one not in gone]
        values = taken_back(gone, rest, present.node_properties(node))
        labels = {MERGED}.union(*(one.labels for one in gone))
        if not rest:  # the node's own rows have left, and their next refresh deletes it
            rest = own
            values |= before.node_properties(node)
            labels.update(before.labels_of(node))
        data.set_values(True, node, values | recorded(rest))
        for label in labels:
            stays = is_merged(rest) if label == MERGED else any(label in o.labels for o in rest)
            (data.add_node_label if stays else data.remove_node_label)(node, label)


def _with_key(
    row: Provenance, records: list[Provenance], root: GraphReads, node: int
) -> list[Provenance]:
    """Those of a node's provenance records that have a label and the key of ``row``."""
    stored = root.node_properties(node).get
    alike = (one for one in records if {*one.labels} & {*row.labels})
    wanted = [*map(row.key, row.keys)]
    return [one for one in alike if [*map(one.key if one.keys else stored, row.keys)] == wanted]
