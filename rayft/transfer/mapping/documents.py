"""Recognizes documents that are graphs already: JSON whose objects name each other.

No format has a reader of its own. What this module finds is offered with the flags that do it, and
changes no mapping by itself.

A *pool* is the nodes of all tables whose keys have the same name and no value in common. A column
may refer to a pool instead of one label, which a flag writes as ``*.id``. A *split* makes one table
for each value of a column such as ``type``.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import cache, cached_property
from typing import Final

import numpy as np

from rayft.graph.storage.base.distinct import distinct
from rayft.option_spelling import Option
from rayft.transfer.mapping import names
from rayft.transfer.mapping.drafts import MappingDraft
from rayft.transfer.mapping.evidence import Evidence, TargetDecision, judge_foreign_key
from rayft.transfer.mapping.model import Reference
from rayft.transfer.mapping.names import NameMatch
from rayft.transfer.mapping.options import (
    NODES,
    RELATIONSHIPS,
    MappingOptions,
)
from rayft.transfer.mapping.reshaping import TYPES_MAX, flag_value
from rayft.transfer.mapping.targets import ANY_LABEL, Target
from rayft.transfer.questions import Choice
from rayft.transfer.tables.json_tables import JsonTable

Flags = list[Option]
_End = tuple[str, Target]  # a column, and the nodes that it names

_OBJECT_TYPES: Final = (("type",), ("kind",), ("typename",), ("class",), ("model",))
_RELATIONSHIP_TYPES: Final = (
    *((noun, "type") for noun in names.EDGE_TABLES),
    *((noun,) for noun in ("predicate", "pred", "relationship", "relation", "type", "label")),
)
_FIT_MIN: Final = 0.5
_OFFERS_MAX: Final = 5  # the most lists that are offered from one table


def type_column(draft: MappingDraft) -> str:
    """The column of a JSON table that seems to hold the types of its relationships, or ""."""
    table = draft.profile.table
    if not isinstance(table, JsonTable):
        return ""
    columns = {names.words(name): name for name in draft.id_columns if name != table.split_by}
    found = (columns[words] for words in _RELATIONSHIP_TYPES if words in columns)
    return next((n for n in found if draft.profile.is_filled(n) and _is_text(draft, n)), "")


def _is_text(draft: MappingDraft, column: str) -> bool:
    samples = draft.profile.samples[column]
    return column not in draft.profile.members and not all(map(str.isdigit, samples))


def _may_name_rows(draft: MappingDraft, column: str) -> bool:
    table = draft.profile.table
    return _is_text(draft, column) or (isinstance(table, JsonTable) and column in table.primary_key)


class Documents:
    """The tables of an import, once their keys are known. ``evidence`` examines a column."""

    def __init__(
        self,
        drafts: Sequence[MappingDraft],
        options: MappingOptions,
        evidence: Callable[[MappingDraft, str], Evidence],
    ) -> None:
        self._drafts = drafts
        self._options = options
        self.split_flags = cache(self._split_flags)
        self._evidence = evidence

    @cached_property
    def _unique_columns(self) -> list[tuple[MappingDraft, str]]:
        """The columns by which the objects of a document may name each other."""
        return [
            (draft, name)
            for draft in self._drafts
            if draft.kind != RELATIONSHIPS and not draft.profile.is_neo4j
            for name in draft.id_columns
            if draft.key == (name,) or (not draft.key and _may_name_rows(draft, name))
            if draft.profile.table.row_count and draft.profile.distinct_share(name) == 1
        ]

    @cached_property
    def _targets(self) -> list[Target]:
        found: dict[tuple[str, str], Target] = {}
        for draft, name in self._unique_columns:
            key = draft.first_label, draft.profile.columns[name].name
            old = found.get(key, Target(*key, draft.subject))
            found[key] = replace(old, columns=(*old.columns, (draft.profile, name)))
        return [target for target in found.values() if target.label and target.property]

    def pool(self, key: str) -> Target | None:
        """The nodes of all tables whose key is ``key``, if no two of them have the same value."""
        columns = tuple((draft.profile, name) for draft, name in self._pool_members(key))
        ids = np.concatenate([np.arange(0), *(table.values(name) for table, name in columns)])
        if not columns or len(distinct(ids)) < len(ids):
            return None
        return Target("", key, ("node",), columns, f"{ANY_LABEL}.{key}")

    def _pool_members(self, key: str) -> list[tuple[MappingDraft, str]]:
        unique = self._unique_columns
        return [(d, name) for d, name in unique if d.profile.columns[name].name == key]

    def fill_pools(self) -> None:
        """Put the tables that a reference to ``*.PROPERTY`` means into one id space."""
        used = (one.space or "" for d in self._drafts for one in (*d.ends, *d.references.values()))
        moved: dict[tuple[str, tuple[str, ...]], str] = {}
        for space in dict.fromkeys(one for one in used if one.startswith(f"{ANY_LABEL}.")):
            key = space.partition(".")[2]
            for draft, name in self._pool_members(key):
                if draft.kind == NODES and draft.key in ((), (name,)):
                    draft.key = (name,)
                    draft.space = moved[draft.first_label, (key,)] = space

        def in_pool(one: Reference) -> Reference:
            return replace(one, space=moved.get((one.label, one.key), one.space))

        for draft in self._drafts:
            draft.ends = list(map(in_pool, draft.ends))
            draft.references = {name: in_pool(one) for name, one in draft.references.items()}

    @cached_property
    def _pools(self) -> list[Target]:
        keys = dict.fromkeys(t.property for t in self._targets if names.is_id_like(t.property))
        return [pool for pool in map(self.pool, keys) if pool and len(pool.columns) > 1]

    def with_pools(self, evidence: Evidence, targets: Sequence[Target]) -> list[Target]:
        """Replace the tables that share a key by their pool, if a column names several of them."""
        found = list(targets)
        for pool in self._pools:
            members = [t for t in self._targets if t.property == pool.property]
            # The numbers of several tables are one series only if they were in one list.
            is_one_list = len({table.table.family for table, _ in pool.columns}) == 1
            if (evidence.is_text or is_one_list) and evidence.share(pool) > max(
                map(evidence.share, members)
            ):
                found = [t for t in found if {*t.columns}.isdisjoint(pool.columns)] + [pool]
        return found

    def parent(self, draft: MappingDraft) -> tuple[TargetDecision, str]:
        """The nodes that nested objects were in, and the type of the relationship to them."""
        table = draft.profile.table
        assert isinstance(table, JsonTable) and table.nesting
        column, name, key = table.nesting
        evidence = self._evidence(draft, column)
        owners = [
            target
            for target in self._targets
            for profile, stored in target.columns
            if (profile.table.family, profile.table.paths, stored) == (name, table.paths, key)
            if evidence.share(target) > 0
        ]
        target = owners[0] if len(owners) == 1 else self.pool(key) if owners else None
        kind = names.reference_type("", ("parent",) if name == table.family else names.words(name))
        if target and evidence.share(target) == 1:
            return TargetDecision(target), kind
        doubt = "some of its objects were in rows that are no nodes"
        return TargetDecision(None, (target,) if target else (), doubt), kind

    def _end(self, draft: MappingDraft, column: str) -> _End | None:
        """Find the nodes of other tables that a column of text names."""
        evidence = self._of_members(draft, column)
        targets = [t for t in self.with_pools(evidence, self._targets) if not evidence.is_own(t)]
        targets = [t for t in targets if evidence.is_text or evidence.naming(t) == NameMatch.EXACT]
        best = max(
            targets, key=lambda t: (evidence.share(t), names.is_id_like(t.property)), default=None
        )
        return (column, best) if best and evidence.share(best) >= _FIT_MIN else None

    @cached_property
    def adjacency_lists(self) -> dict[MappingDraft, tuple[_End, _End]]:
        """The tables that only list, for each node of another table, the nodes that it leads to."""
        found = {}
        for draft in self._drafts:
            profile = draft.profile
            filled = [name for name in draft.plain_columns if profile.samples[name]]
            lists = [name for name in filled if name in profile.members]
            if len(filled) != 2 or len(lists) != 1 or profile.table.source_table:
                continue
            start = self._end(draft, min({*filled} - {*lists}))
            end = self._end(draft, lists[0])
            if start and end and start[1].property == end[1].property:
                found[draft] = start, end
        return found

    def relationship_flags(self, draft: MappingDraft) -> Flags:
        """The flags that make a table's rows the relationships that they seem to be, if any do."""
        table = draft.profile.table
        kind = "" if draft.type_column else type_column(draft)
        ends: Sequence[_End] = self.adjacency_lists.get(draft, ())
        if not ends and isinstance(table, JsonTable) and draft.subject[-1] in names.EDGE_TABLES:
            columns = [name for name in draft.id_columns if name not in (kind, *draft.key)]
            ends = [end for name in columns if (end := self._end(draft, name))]
            if names.edge_columns(columns) == tuple(name for name, _ in ends)[::-1]:
                ends = ends[::-1]
        made = {(end.columns[0], end.label) for end in draft.ends}
        if len(ends) != 2 or made == {(name, target.label) for name, target in ends}:
            return []
        flags: Flags = [
            (flag, f"{table.name}.{name}={target}")
            for flag, (name, target) in zip(("from", "to"), ends, strict=True)
        ]
        if kind:
            flags.append(("type-column", f"{table.name}.{kind}"))
        lacking = (t for name, t in ends if self._of_members(draft, name).share(t) < 1)
        if any(target.label for target in lacking):
            flags.append(("create-nodes", True))
        return flags

    def _of_members(self, draft: MappingDraft, column: str) -> Evidence:
        """Examine the members of a column's lists, or the column itself if it has no such lists."""
        return self._evidence(draft, draft.profile.members.get(column, column))

    def _list_targets(
        self, draft: MappingDraft, column: str, keys: Sequence[Target]
    ) -> tuple[Target, ...]:
        """The nodes that the members of a column's lists may name."""
        evidence = self._of_members(draft, column)
        known = {str(target) for target in self._targets}
        targets = [*self._targets, *(target for target in keys if str(target) not in known)]
        decision = judge_foreign_key(evidence, self.with_pools(evidence, targets))
        return (decision.target,) if decision.target else decision.candidates

    def _split_flags(self, draft: MappingDraft) -> Flags:
        """The flag that splits a table, if its objects have other members by a column's value."""
        profile = draft.profile
        table = profile.table
        if not isinstance(table, JsonTable) or table.split_by or table.is_numbered:
            return []
        if draft.named.kind or draft.kind == RELATIONSHIPS or self._options.kind_of(table):
            return []
        if draft.subject[-1] not in names.EDGE_TABLES:
            for name in draft.id_columns:
                if names.words(name) not in _OBJECT_TYPES or not _is_text(draft, name):
                    continue
                if 1 < len(profile.values(name)) <= TYPES_MAX and profile.has_variants(name):
                    return [("split", flag_value(table, name))]
        return []

    def _is_undecided(self, draft: MappingDraft) -> bool:
        profile = draft.profile
        is_described = draft.named.kind or profile.is_neo4j or profile.table.source_table
        return not (is_described or draft.is_open)

    def _unstated_ends(self, draft: MappingDraft) -> Flags:
        """Return ``relationship_flags``, unless the user has stated the table's kind or start."""
        options = self._options
        is_stated = options.kind_of(draft.profile.table) or draft.flagged(options.start)
        return [] if is_stated else self.relationship_flags(draft)

    def _awaits_split(self, draft: MappingDraft) -> bool:
        """Whether a split may still replace the labels that a flag for this table would name."""
        paths = draft.profile.table.paths
        return any(self.split_flags(d) for d in self._drafts if d.profile.table.paths == paths)

    def doubts(
        self, draft: MappingDraft, keys: Callable[[], Sequence[Target]]
    ) -> Iterator[tuple[str, dict[str, Flags]]]:
        """Yield the questions about a table of nodes. The last answer to each changes nothing."""
        name = draft.profile.table.name
        as_nodes: Flags = [("kind", f"{name}={NODES}")]
        if draft.kind != NODES or not self._is_undecided(draft):
            return
        if flags := self.split_flags(draft):
            choices = {"make a table of each type": flags, "keep one label": as_nodes}
            yield "its objects are of several types.", choices
        elif self._awaits_split(draft):
            return
        elif flags := self._unstated_ends(draft):
            start, end = (
                str(text).removeprefix(f"{name}.").partition("=")[0] for _, text in flags[:2]
            )
            creating = ", and create the missing nodes" if ("create-nodes", True) in flags else ""
            choices = {f"link {start} to {end}{creating}": flags, "keep them as nodes": as_nodes}
            yield "its rows seem to be relationships.", choices
        else:
            settled = {*draft.references, *draft.flagged(self._options.reference)}
            lists = (one for one in draft.plain_columns if one in draft.profile.members)
            for column in (one for one in lists if one not in settled):
                targets = self._list_targets(draft, column, keys())
                answers = {f"link it to {target}": str(target) for target in targets}
                answers["keep it as a property"] = "none"
                choices = {a: [("reference", f"{name}.{column}={to}")] for a, to in answers.items()}
                if targets:
                    yield f"{column!r} seems to be a list of keys.", choices

    def offers(self, draft: MappingDraft) -> Iterator[Choice]:
        """Yield what else flags could make of a table."""
        table = draft.profile.table
        if draft.kind == RELATIONSHIPS and self._is_undecided(draft):
            if flags := self._unstated_ends(draft):
                yield Choice(f"link all rows of {table.name}", tuple(flags))
            elif not draft.type_column and (column := type_column(draft)):
                flag = ("type-column", f"{table.name}.{column}")
                yield Choice(f"take the types from {column!r}", (flag,))
        # The lists of objects that are stored within a property could be tables.
        if isinstance(table, JsonTable):
            ignored = draft.profile.with_role("IGNORE")
            inner = [flag_value(table, name) for name in table.object_lists if name not in ignored]
            for value in inner[:_OFFERS_MAX]:
                yield Choice(f"import the objects in {value} as a table", (("unnest", value),))
