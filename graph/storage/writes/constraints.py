"""Checks whether a write set satisfies the constraints, without changing anything.

As in Neo4j, two families of constraints are checked at different times:

* *Uniqueness* must hold after every clause of a statement, so that a later clause never finds
  duplicates. It is checked for each step, and ``StatementWriter`` lets a clause finish first.
* *Existence and type* constraints must hold only at the end of the transaction. A property may be
  supplied by a later clause, as in ``CREATE (n:User) SET n.name = 'x'``, or by a later statement of
  an explicit transaction.

Both checks depend only on the state after the write set (``outcome.py``). So all servers, which
apply the same transactions in the same order, would reach the same decision.

A *root* is one version of the graph, and ``steps`` are the changes of a write set. A *rule* is a
constraint. ``rows`` has the written entities that one rule applies to, with their final values: in
lists for a few entities, and in vectors for many. A write *claims* the index keys that it gives to
entities, and a *holder* is an entity that has such a key already.
"""

from collections.abc import Iterator, Sequence
from itertools import filterfalse
from typing import Any

import numpy as np

from rayft.graph import gql
from rayft.graph.errors import ConstraintError, RequiredPropertyError
from rayft.graph.storage.base.property_types import first_of_other_type, shown_value, type_of
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.ranges import complete, complete_keys
from rayft.graph.storage.index.sort_keys import key_array
from rayft.graph.storage.reading.indexes import IndexReads
from rayft.graph.storage.schema import NODE, TYPE, UNIQUE, ConstraintInfo, IndexInfo
from rayft.graph.storage.write_set import Step
from rayft.graph.storage.writes.graph_type_checks import check_graph_type
from rayft.graph.storage.writes.outcome import ConstrainedEntities, outcome
from rayft.graph.values.vector import IntArray, Vector

# Maps each uniqueness constraint's name to the index keys that a write set assigns to entities.
Claims = dict[str, set[bytes]]


def check_constraints(root: IndexReads, steps: list[Step], partial: bool) -> Claims:
    """Raise ``ConstraintError`` if the steps break a constraint. See ``Root.apply``."""
    if not partial and (root.schema.is_closed or root.schema.enforcing):
        check_graph_type(root, steps)  # first, since a misspelled key explains a missing one
    claims: Claims = {}
    for rows in outcome(root, steps, only_unique=partial):
        if rows.rule.indexed:
            _check_unique(root, steps, rows, claims.setdefault(rows.rule.name, set()))
        if rows.rule.kind != UNIQUE and not partial:
            _check_required(rows)
    return claims


# uniqueness


def claimed_keys(root: IndexReads, steps: Sequence[Step]) -> Iterator[tuple[str, list[bytes]]]:
    """Yield (uniqueness constraint name, index keys that the steps assign to entities)."""
    for rows in outcome(root, steps, only_unique=True):
        yield rows.rule.name, complete_keys(_index_keys(root, rows))


def _index_keys(root: IndexReads, rows: ConstrainedEntities) -> list[Any]:
    """Return the index key of each entity of ``rows``; None for one that gets no entry."""
    index = root.schema.indexes[rows.rule.name]
    if type(rows.ids) is list:
        return [*map(index.key, zip(*rows.columns, strict=True))]
    return index.keys(rows.columns)


def _check_unique(
    root: IndexReads, steps: Sequence[Step], rows: ConstrainedEntities, claimed: set[bytes]
) -> None:
    """Check that the keys of ``rows`` are distinct, and neither ``claimed`` nor in the root."""
    rule = rows.rule
    keys = complete_keys(_index_keys(root, rows))
    claimed_count = len(claimed)
    claimed.update(keys)
    if len(claimed) < claimed_count + len(keys):
        raise _duplicate_in_write_error(root, steps, rule)
    holder = _other_holder(root, rows, keys)
    if holder is None:
        return
    index = root.schema.indexes[rule.name]
    # Confirm the clash in the graph itself. If the index was wrong, look again in a rebuilt one.
    if not (root.is_member(rule, holder) and root.entry_key(index, holder) in keys):
        root.distrust_index(rule.name)
        holder = _other_holder(root, rows, keys)
    if holder is not None:
        raise _already_exists_error(index, holder, root.indexed_values(rule, holder))


def _other_holder(root: IndexReads, rows: ConstrainedEntities, keys: list[bytes]) -> int | None:
    """An entity that has one of ``keys`` according to the index, and keeps it after the write."""
    entries = root.exact_entries(rows.rule.name)
    holders: list[int] = []
    if type(rows.ids) is list:
        for key in keys:
            holders += entries.ids_with(key, unique=True)
    else:
        has_paths = root.schema.indexes[rows.rule.name].info.has_paths
        array = None if has_paths else key_array(rows.columns)
        holders = entries.lookup(keys if array is None else array, unique=True)[1].tolist()
    return next(filterfalse(rows.replaced.__contains__, holders), None) if holders else None


def _duplicate_in_write_error(
    root: IndexReads, steps: Sequence[Step], rule: ConstraintInfo
) -> Exception:
    """Find a key that the steps give to two entities, and return the error for it."""
    first_holders: dict[bytes, tuple[int, list[Any]]] = {}
    for rows in (rows for rows in outcome(root, steps) if rows.rule is rule):
        columns = [one if type(one) is list else one.to_list() for one in rows.columns]
        for key, owner, *values in zip(_index_keys(root, rows), rows.ids, *columns, strict=True):
            if complete(key) and first_holders.setdefault(key, (int(owner), values))[0] != owner:
                return _already_exists_error(root.schema.indexes[rule.name], *first_holders[key])
    raise AssertionError("a duplicate key was expected, but none was found")


def _already_exists_error(index: Index, owner: int, values: list[Any]) -> ConstraintError:
    """Return the error that says that the entity ``owner`` already has the unique ``values``."""
    info = index.info
    names = ", ".join([f"`{name}`" for name in info.properties])
    noun = "property" if index.single else "properties"
    shown = ", ".join(map(shown_value, values))
    return ConstraintError(
        f"{_describe_entity(info, owner, 'already exists')} and {noun} {names} = {shown}",
        diagnostics=gql.NOT_UNIQUE,
        entity=(info.entity, owner),
    )


def _describe_entity(rule: IndexInfo | ConstraintInfo, owner: int, verb: str = "") -> str:
    """Name an entity for an error message, in the words that drivers and tools look for."""
    what, name = ("Node", "label") if rule.entity == NODE else ("Relationship", "type")
    return f"{what}({owner}) {verb}{' ' if verb else ''}with {name} `{rule.label}`"


# existence and type constraints


def check_required(root: IndexReads, steps: list[Step]) -> None:
    """Raise ``RequiredPropertyError`` if an entity breaks a constraint other than uniqueness.

    The result is the same whether or not the steps have been applied to the root.
    """
    if root.schema.is_closed or root.schema.enforcing:
        check_graph_type(root, steps)
    for rows in outcome(root, steps):
        if rows.rule.kind != UNIQUE:
            _check_required(rows)


def _check_required(rows: ConstrainedEntities) -> None:
    if not isinstance(rows.ids, list):
        check_values(rows.rule, rows.ids, rows.columns)
    elif not _certainly_satisfy(rows.rule, rows.columns):
        check_values(rows.rule, np.array(rows.ids), [*map(Vector.objects, rows.columns)])


def _certainly_satisfy(rule: ConstraintInfo, columns: list[list[Any]]) -> bool:
    """A fast check without arrays: True if these few values certainly satisfy the constraint."""
    if rule.kind == TYPE:
        return all(value is None or type_of(value) == rule.type for value in columns[0])
    return not any(value is None for column in columns for value in column)


def check_values(rule: ConstraintInfo, ids: IntArray, columns: list[Vector]) -> None:
    """Raise ``RequiredPropertyError`` if an entity violates an existence or type requirement.

    ``columns`` has the values of the properties of ``rule``, with a row for each of ``ids``.
    """
    if not len(ids):
        return
    if rule.kind == TYPE:
        (values,) = columns
        row = first_of_other_type(rule.type, values)
        if row is not None:
            entity = _describe_entity(rule, ids.item(row))
            raise RequiredPropertyError(
                f"{entity} required the property `{rule.properties[0]}` to be"
                f" of type `{rule.type}`, but was of type `{type_of(values.to_list()[row])}`."
            )
        return
    missing = np.logical_or.reduce([column.null_mask() for column in columns])
    if missing.any():
        names = [f"`{name}`" for name in rule.properties]
        shown = f"property {names[0]}" if len(names) == 1 else f"properties ({', '.join(names)})"
        owner = ids.item(int(missing.argmax()))
        raise RequiredPropertyError(f"{_describe_entity(rule, owner)} must have the {shown}")
