"""Records in an entity's own properties which imported rows it was made from.

An import needs this to remove what a row gave when the row disappears from its *source* (a named
origin of data, such as a folder of files). Imports, merges of nodes and reverts read the records
with ``provenance_of``, and write them with ``recorded``.

* An entity made from one row has only the name of that row's source, in the property ``PART``
  (``rayftPart``), or nothing if the source has no name.
* An entity made from several rows is *shared*: several sources contain it, or it is a merge of
  nodes. The property ``ROWS`` (``rayftRows``) then has a ``Provenance`` record for each row, in
  JSON, such as ``[{"part": "crm", "gives": ["id", "name"]}, {"part": "shop", "gives": ["id"]}]``.

A row *gives* a property if it has a value for it, and the property belongs to the first record that
gives it. If the rows have different keys, their records keep those keys, and the label ``MERGED``
lets an import find such nodes without a scan.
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

# The value of a key in a record. A value that is neither an integer nor a string is encoded to
# bytes, and wrapped in a tuple to tell it from a string in JSON.
type KeptKey = int | str | tuple[bytes]


class Provenance(msgspec.Struct, omit_defaults=True, eq=False, gc=False):
    """The record of one imported row. Its lists of names are sorted."""

    source: str = msgspec.field(default="", name="part")
    labels: list[str] = []
    keys: dict[str, KeptKey] = {}  # only of merged nodes
    gives: list[str] = []  # the properties for which the row has a value

    def keep_keys(self, values: Mapping[str, Any], names: Iterable[str]) -> None:
        """Store in this record the values of the key properties ``names``."""
        for name in names:
            if (value := values.get(name)) is None:
                self.keys.pop(name, None)
            else:
                self.keys[name] = value if type(value) in (int, str) else (encode_value(value),)

    def key(self, name: str) -> Any:
        """Return the stored value of a key property, or None."""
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
        records = [record for text in _as_list(rows) for record in _RECORDS.decode(text)]
    except (msgspec.DecodeError, TypeError) as error:
        cause = f"The property {ROWS} has a value that Rayft has not written: {error}."
        raise CypherArgumentError(ErrorText(cause, "Restore or remove it.")) from None
    if records and source is None:
        return records
    # A source that is named in ``PART`` has given all labels and properties of the entity.
    own_labels = sorted({*labels} - {MERGED})
    gives = sorted({*names} - {PART, ROWS})
    return records + [
        Provenance(str(name), own_labels, {}, gives) for name in _as_list(source) or [""]
    ]


def provenance_at(root: GraphReads, node: int) -> list[Provenance]:
    """Read the provenance records of a stored node."""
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
    """Whether a merge of entities with these properties needs ``ROWS`` to name their sources."""
    first = entities[0].get(PART)
    return any(ROWS in values or values.get(PART) != first for values in entities)


def _as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [] if value is None else [value]


def is_merged(records: Sequence[Provenance]) -> bool:
    """Whether the rows have different keys, so that their node needs the label ``MERGED``."""
    return any(one.keys != records[0].keys for one in records)


def recorded(records: Sequence[Provenance]) -> dict[str, str | None]:
    """The values of ``PART`` and ``ROWS`` for an entity with these provenance records."""
    if len(records) == 1:
        return {PART: records[0].source or None, ROWS: None}
    if not is_merged(records):
        records = [Provenance(one.source, one.labels, {}, one.gives) for one in records]
    return {PART: None, ROWS: msgspec.json.encode(records, order="deterministic").decode()}


def with_label(records: Sequence[Provenance], label: str) -> Sequence[Provenance]:
    """Return the records of the rows that gave a label, or all records if no row gave it."""
    return [one for one in records if label in one.labels] or records


def taken_back(
    gone: Sequence[Provenance], rest: Sequence[Provenance], columns: Collection[str]
) -> dict[str, Any]:
    """Return the property changes for an entity that loses the rows ``gone`` and keeps ``rest``.

    Only ``columns`` and keys are considered. A property that no remaining row gives is set to None.
    A key gets the value of the first remaining row that gives it. But if rows with other labels
    give that key, too, it is removed, because another node with such a label might have that value.
    """
    changes = {}
    for name in (
        name for record in gone for name in record.gives if name in columns or name in record.keys
    ):
        givers = [record for record in rest if name in record.gives]
        if not givers or name in givers[0].keys:
            can_pass_on = givers and all(
                {*record.labels} & {*givers[0].labels} for record in givers[1:]
            )
            changes[name] = givers[0].key(name) if can_pass_on else None
    return changes


def unmerge(data: WriteSet, node: int, states: Sequence[GraphReads]) -> None:
    """Add to the revert of a merge the removal of what the merged rows have given ``node`` since.

    Imports after the merge may have added labels and properties for the rows that now leave the
    node. ``data`` is the write set of the revert. ``states`` are the graph just after the merge, at
    present, and before the merge.
    """
    after, present, before = states
    records_before = provenance_at(before, node)
    records_now = provenance_at(present, node)
    merged_in = [
        row
        for row in provenance_at(after, node)
        if not _records_with_key(row, records_before, before, node)
    ]
    if gone := [
        record for row in merged_in for record in _records_with_key(row, records_now, present, node)
    ]:
        rest = [record for record in records_now if record not in gone]
        values = taken_back(gone, rest, present.node_properties(node))
        labels = {MERGED}.union(*(record.labels for record in gone))
        if not rest:  # the node's own rows have left, and their next refresh deletes it
            rest = records_before
            values |= before.node_properties(node)
            labels.update(before.labels_of(node))
        data.set_values(True, node, values | recorded(rest))
        for label in labels:
            stays = is_merged(rest) if label == MERGED else any(label in o.labels for o in rest)
            (data.add_node_label if stays else data.remove_node_label)(node, label)


def _records_with_key(
    row: Provenance, records: list[Provenance], root: GraphReads, node: int
) -> list[Provenance]:
    """Those of a node's provenance records that have a label and the key of ``row``."""
    stored = root.node_properties(node).get
    alike = (one for one in records if {*one.labels} & {*row.labels})
    wanted = [*map(row.key, row.keys)]
    return [one for one in alike if [*map(one.key if one.keys else stored, row.keys)] == wanted]
