"""Decides which nodes a column refers to, based on the column's name and values."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

import numpy as np

from rayft.actors.tools.transfer.cluster import ImportTarget
from rayft.actors.tools.transfer.entity_batches import Keys, NodeIdentity
from rayft.actors.tools.transfer.existing import Existing
from rayft.actors.tools.transfer.id_table import NOWHERE
from rayft.actors.tools.transfer.mapping import names
from rayft.actors.tools.transfer.mapping.model import Reference
from rayft.actors.tools.transfer.mapping.profiles import TableProfile
from rayft.actors.tools.transfer.table_import import unique_keys
from rayft.actors.tools.transfer.unfinished import first_imported_id
from rayft.graph.cypher.syntax.literals import quoted_name

__all__ = ["Evidence", "GraphKeys", "Target", "TargetVerdict", "judge_end", "judge_foreign_key"]

LABELS_MAX: Final = 200  # the most labels of the graph that are searched for keys
_GENERIC: Final = frozenset({(), ("name",), ("title",), ("type",), ("email",), ("date",)})


@dataclass(frozen=True, slots=True)
class Target:
    """A possible target of a foreign key: the nodes of a label, and their identifying property.

    The nodes come from tables of this import, or from the graph.
    """

    label: str
    property: str
    subject: names.Words
    columns: tuple[tuple[TableProfile, str], ...] = ()  # the (table, column) pairs with the ids
    space: str | None = None
    is_key: bool = True  # False for a unique column that is not the table's key
    is_row_number: bool = False  # only an edge list's ends may refer to row numbers

    def reference(self, column: str, kind: str = "") -> Reference:
        label, key = (self.label, (self.property,)) if self.label and self.property else ("", ())
        return Reference((column,), label, key, self.space, kind)

    def has_long_values(self) -> bool:
        """Whether the target's ids are long enough that other numbers rarely match by chance."""
        samples = [text for profile, name in self.columns for text in profile.samples[name]]
        return bool(samples) and all(len(text) > 3 for text in samples)

    def __str__(self) -> str:
        return f"{self.label}.{self.property}"


class GraphKeys:
    """Finds the key properties of the graph's nodes, querying the database only on demand."""

    def __init__(self, database: ImportTarget | None) -> None:
        self._database = database

    @cached_property
    def properties(self) -> dict[str, list[str]]:
        """The property names of one sample node for each label of the graph."""
        if self._database is None:
            return {}
        found = {}
        before = {"first": first_imported_id(self._database)}
        for (label,) in self._database.run("CALL db.labels()", {})[:LABELS_MAX]:
            query = f"MATCH (n:{quoted_name(label)}) WHERE id(n) < $first RETURN keys(n) LIMIT 1"
            for (keys,) in self._database.run(query, before):
                found[label] = keys
        found.pop("RayftImport", None)
        return found

    def targets(self, ids: Sequence[str]) -> list[Target]:
        """Return a ``Target`` for each key property of the graph's labels.

        A label's keys are its properties in ``ids``; failing that, those with a uniqueness
        constraint; failing that, those named like an id.
        """
        constrained = unique_keys(self._database) if self._database and self.properties else []
        found = []
        for label, properties in self.properties.items():
            (subject,) = names.subjects([label])
            keys = [key[0] for owner, key in constrained if owner == label and len(key) == 1]
            keys = [name for name in properties if name in ids] or keys
            parts = {name for owner, key in constrained if owner == label for name in key}
            keys = keys or [
                name
                for name in properties
                if name not in parts  # skip the parts of a composite key
                and names.is_id_like(name)
                and (not names.stem(name) or names.likeness(name, subject))
            ]
            found += [Target(label, key, subject) for key in keys]
        return found

    def has_repeats(self, label: str, name: str) -> bool:
        """Whether two nodes of a label have the same value of a property."""
        value = f"n.{quoted_name(name)}"
        query = f"MATCH (n:{quoted_name(label)}) RETURN count(DISTINCT {value}) < count({value})"
        return bool(self._database and self._database.run(query, {})[0][0])

    def share(self, target: Target, texts: Sequence[str]) -> float:
        """The fraction of the ids in ``texts`` that match a node of ``target`` in the graph."""
        if self._database is None or not texts or target.label not in self.properties:
            return 0.0
        keys = Keys("", texts, NodeIdentity(target.label, (target.property,), ("string",)))
        return float(np.mean(Existing(self._database).nodes_with(keys) != NOWHERE))


@dataclass(frozen=True, slots=True)
class TargetVerdict:
    """The target that a column refers to, or the candidates if that is undecided."""

    target: Target | None = None
    candidates: tuple[Target, ...] = ()
    doubted: Target | None = None  # a target that the values fit, though perhaps by chance


class Evidence:
    """The evidence from a column's name and values that it refers to a target."""

    def __init__(self, profile: TableProfile, column: str, subject: names.Words, graph: GraphKeys):
        self.profile = profile
        self.column = column
        self.name = profile.columns[column].name or column
        self.subject = subject
        self._graph = graph
        self._shares: dict[Target, float] = {}

    @cached_property
    def values(self) -> np.ndarray:
        return self.profile.values(self.column)

    def share(self, target: Target) -> float:
        """The fraction of the column's distinct values that occur among the target's ids."""
        if target not in self._shares:
            found = np.zeros(len(self.values), np.bool_)
            for profile, column in target.columns:
                found |= np.isin(self.values, profile.values(column))
            share = float(found.mean()) if len(found) else 0.0
            if share < 1 and (target.is_key or not target.columns) and target.property:
                share = max(share, self._graph.share(target, self.profile.samples[self.column]))
            self._shares[target] = share
        return self._shares[target]

    def naming(self, target: Target) -> int:
        """Score how clearly the column's name refers to the target, from 0 to 3."""
        own, other = names.words(self.name), names.words(target.property)
        found = names.likeness(self.name, target.subject)
        if target.is_key and names.stem(target.property) not in _GENERIC:
            # The column may be named after the key (``sku``), perhaps with a prefix
            # (``billing_cust_no``).
            found = max(found, 3 if own == other else 2 if own[-len(other) :] == other else 0)
        # The column may be named after the table and the property, as in ``customer_email``.
        if other and len(own) > len(other) and own[-len(other) :] == other:
            found = max(found, names.likeness("_".join(own[: -len(other)]), target.subject))
        return found

    def is_scale(self, target: Target) -> bool:
        """Whether the column looks like a rating scale, and not like references to ``target``.

        That is so if it repeats a few integers that are far below the target's row count.
        """
        samples = self.profile.samples[self.column]
        if not all(map(str.isdecimal, samples)) or self.profile.table.row_count < 2 * len(samples):
            return False
        count = sum(profile.table.row_count for profile, _ in target.columns)
        return 3 * max(map(int, samples), default=0) < count

    def is_own(self, target: Target) -> bool:
        return any(profile is self.profile for profile, _ in target.columns)

    def contradicts(self, target: Target) -> bool:
        """Whether the column's name rules the target out, so that matching values are chance."""
        if names.is_role(self.name) or self.is_distinctive or self.naming(target):
            return False
        return names.contradicts(self.name, target.subject, target.property)

    def echo(self, target: Target) -> float:
        """The fraction of the column's cells that only repeat their own row's id."""
        own = [name for profile, name in target.columns if profile is self.profile]
        return self.profile.equal_share(self.column, own[0]) if own else 0.0

    @property
    def is_distinctive(self) -> bool:
        """Whether no sampled value is an integer. Integers often match other columns by chance."""
        samples = self.profile.samples[self.column]
        return bool(samples) and not any(text.lstrip("-").isdigit() for text in samples)


def judge_foreign_key(evidence: Evidence, targets: Sequence[Target]) -> TargetVerdict:
    """Decide whether a column is a foreign key, and to which of ``targets`` it refers."""
    name, column = evidence.name, (evidence.profile, evidence.column)
    targets = [t for t in targets if column not in t.columns and not t.is_row_number]
    upward, role = names.points_upward(name, evidence.subject), names.is_role(name)
    # Drop a target if the column mostly repeats its own row's id, as a code may. A parent or role
    # column is dropped only if it always does, because a root may be its own parent.
    targets = [t for t in targets if evidence.echo(t) < (1 if upward or role else 0.5)]
    has_ids = names.is_id_like(name) or names.is_pointer(name)
    if not len(evidence.values) or (names.is_amount(name) and not evidence.is_distinctive):
        return TargetVerdict()
    for level in (3, 2, 1):
        named = [target for target in targets if evidence.naming(target) == level]
        if level == 1 and not has_ids:
            named = [target for target in named if evidence.is_distinctive]
        # Exclude the column's own table: neither ``categories.category`` nor ``post_tags.tag_id``
        # is a self-reference.
        if not (upward or role) and (not has_ids or (level == 1 and len(named) > 1)):
            named = [target for target in named if not evidence.is_own(target)]
        fitting = _best([t for t in named if evidence.share(t) >= 0.5], evidence)
        if len(fitting) == 1 and (has_ids or not evidence.is_scale(fitting[0])):
            return TargetVerdict(fitting[0])
        keys = [t for t in named if t.is_key and not evidence.is_own(t)]
        if fitting or (keys and has_ids and level == 3):
            if len(keys) == 1 and not all(profile.is_whole for profile, _ in keys[0].columns):
                return TargetVerdict(keys[0])
            return TargetVerdict(candidates=tuple(fitting or keys))
    return _judge_by_values(evidence, targets)


def _judge_by_values(evidence: Evidence, targets: Sequence[Target]) -> TargetVerdict:
    """Decide by its values alone what a column refers to, since its name matches no table."""
    name = evidence.name
    upward, pointer = names.points_upward(name, evidence.subject), names.is_pointer(name)
    role = upward or names.is_role(name)
    keys = [target for target in targets if target.is_key or (role and evidence.is_distinctive)]
    if not (pointer or role or evidence.is_distinctive):
        keys = [target for target in keys if target.has_long_values()]
    fitting = _best([t for t in keys if evidence.share(t) >= (0.5 if pointer else 0.8)], evidence)
    own = [target for target in keys if evidence.is_own(target) and evidence.share(target) >= 0.5]
    people = [target for target in fitting if names.fills_role(name, target.subject)]
    if upward and own:
        return TargetVerdict(own[0])
    if role and len(people) == 1:
        return TargetVerdict(people[0])
    if len(fitting) == 1 and evidence.is_distinctive:
        return TargetVerdict(fitting[0])
    return TargetVerdict(candidates=tuple(fitting))


def judge_end(evidence: Evidence, targets: Sequence[Target]) -> TargetVerdict:
    """Decide which nodes a relationship's start or end column refers to."""
    keys = [target for target in targets if target.is_key]
    named = [target for target in keys if evidence.naming(target) >= 2]
    if len(named) == 1 and (evidence.share(named[0]) > 0 or not len(evidence.values)):
        return TargetVerdict(named[0])
    fitting = _best([target for target in keys if evidence.share(target) > 0], evidence)
    fitting = fitting or _best([t for t in targets if evidence.share(t) >= 0.5], evidence)
    is_role = names.is_role(evidence.name)
    imported = [t for t in fitting if t.columns and evidence.share(t) == 1]
    people = [t for t in fitting if is_role and names.fills_role(evidence.name, t.subject)]
    for some in (fitting, people, imported):
        if len(some) == 1:
            return TargetVerdict(some[0])
    return TargetVerdict(candidates=tuple(fitting or named))


def _best(targets: Sequence[Target], evidence: Evidence) -> list[Target]:
    """The targets that match nearly as many values as the best one, preferring keys."""
    most = max(map(evidence.share, targets), default=0.0)
    close = [target for target in targets if evidence.share(target) >= 0.8 * most]
    return [target for target in close if target.is_key] or close
