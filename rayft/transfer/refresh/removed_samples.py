"""Describes some of the nodes and relationships whose rows a refresh's input no longer has.

A dry run calls ``add_removed_samples``, so that the user can see which rows are gone, and not only
how many. Each entity is a Cypher pattern, such as ``(:Person {id: 3, name: "Cy"})`` or
``(:Order {id: 7})-[:HAS_CUSTOMER]->(:Customer {id: "A"})``. The values are read with the user's own
privileges.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.syntax.literals import cypher_name, shown
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.refresh.difference import Difference, RefreshChanges
from rayft.transfer.refresh.stored import joined_ids

_SAMPLE_SIZE: Final = 10  # for each label and each type
_PROPERTIES_MAX: Final = 4  # for each entity: its key, and then its table's first columns
_VALUE_CHARS_MAX: Final = 40

_NODES: Final = "UNWIND $ids AS i MATCH (x) WHERE id(x) = i RETURN i, [key IN $keys | x[key]]"
_RELATIONSHIPS: Final = (
    "UNWIND $ids AS i MATCH (a)-[x]->(b) WHERE id(x) = i RETURN i, [key IN $keys | x[key]], "
    "labels(a), [key IN $end_keys | a[key]], labels(b), [key IN $end_keys | b[key]]"
)


def add_removed_samples(
    database: JobHandle, difference: Difference, tables: Sequence[MappedTable]
) -> None:
    """Fill in ``removed_sample`` of each label and each type of a difference."""
    for label, changes in difference.labels.items():
        if ids := _sampled_ids(changes):
            keys = _first_properties([one for one in tables if one.mapping.labels[:1] == (label,)])
            changes.removed_sample = tuple(
                f"({_element(label, keys, values)}){_remark(changes, node)}"
                for node, values in database.run(_NODES, {"ids": ids, "keys": keys})
            )
    for name, changes in difference.types.items():
        if _sampled_ids(changes):
            changes.removed_sample = _relationship_sample(database, name, changes, tables)


def _sampled_ids(changes: RefreshChanges) -> list[int]:
    """Return the first entities that are deleted, or that lose their row but stay."""
    ids = joined_ids([changes.removed, *(rows.ids for rows in changes.released)])
    return [int(one) for one in ids[:_SAMPLE_SIZE]]


def _remark(changes: RefreshChanges, entity: int) -> str:
    return "" if entity in changes.removed else ", which stays for other rows or sources"


def _relationship_sample(
    database: JobHandle, name: str, changes: RefreshChanges, tables: Sequence[MappedTable]
) -> tuple[str, ...]:
    """Describe the sampled relationships of the type ``name``, with the keys of their nodes."""
    keys = _first_properties([one for one in tables if one.mapping.type == name])
    key_by_label = _node_keys(tables)
    end_keys = sorted({key for own in key_by_label.values() for key in own})

    def node(labels: Sequence[str], values: Sequence[Any]) -> str:
        label = next((one for one in labels if one in key_by_label), "")
        by_key = dict(zip(end_keys, values, strict=True))
        own = key_by_label.get(label, end_keys)
        return f"({_element(label, own, [by_key[key] for key in own])})"

    parameters = {"ids": _sampled_ids(changes), "keys": keys, "end_keys": end_keys}
    rows = database.run(_RELATIONSHIPS, parameters)
    return tuple(
        f"{node(start_labels, start_values)}-[{_element(name, keys, values)}]->"
        f"{node(end_labels, end_values)}{_remark(changes, relationship)}"
        for relationship, values, start_labels, start_values, end_labels, end_values in rows
    )


def _first_properties(tables: Sequence[MappedTable]) -> list[str]:
    """Return the properties by which a person best recognizes a row of these tables."""
    names: list[str] = []
    for mapped in tables:
        mapping = mapped.mapping
        names += mapping.key_properties
        names += (mapping.column(one).name for one in mapping.own_columns(mapped.table.header))
    return list(dict.fromkeys(names))[:_PROPERTIES_MAX]


def _node_keys(tables: Sequence[MappedTable]) -> Mapping[str, Sequence[str]]:
    """Return the properties that identify a node, for each label that the tables have or name."""
    keys: dict[str, Sequence[str]] = {}
    for mapped in tables:
        mapping = mapped.mapping
        for reference in (*mapping.ends, *mapping.references):
            keys.setdefault(reference.label, reference.key)
        if mapping.labels:
            keys[mapping.labels[0]] = mapping.key_properties or _first_properties([mapped])
    return {label: key for label, key in keys.items() if key}


def _element(name: str, keys: Sequence[str], values: Sequence[Any]) -> str:
    """Return what stands within the brackets of a pattern, such as ``:Person {id: 3}``."""
    pairs = [
        f"{cypher_name(key)}: {_shortened(shown(value))}"
        for key, value in zip(keys, values, strict=True)
        if value is not None
    ]
    parts = [f":{cypher_name(name)}"] if name else []
    if pairs:
        parts.append(f"{{{', '.join(pairs)}}}")
    return " ".join(parts)


def _shortened(text: str) -> str:
    return text if len(text) <= _VALUE_CHARS_MAX else f"{text[:_VALUE_CHARS_MAX]}…"
