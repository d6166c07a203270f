"""Matches the rows of an import with the nodes and relationships that the graph has.

A row with a key matches the entity with that key. A row without a key matches an entity with the
same properties, and each entity is matched only once, so two equal rows become two entities. Only
entities that existed when this run began are considered, so an import into empty labels and types
needs no further queries.

That holds until a write's check (``checked_writes.py``) finds that another client has committed an
entity with the key of a new row. From then on the label or type is *shared*: rows with a key match
all entities that this run has not created itself.

Integer and string keys are sent to ``rayft.import.find`` as one encoded column, and the ids come
back as a column, too. Other lookups return a single row of lists, because the driver is slow with
many rows.

A merged node is also found by the keys that it has kept. For many rows, those are read once.
"""

import re
from collections import defaultdict
from collections.abc import Container, Hashable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import chain, compress, product, repeat
from typing import Any, Final

import numpy as np
from msgspec import json

from rayft.client.errors import QueryError
from rayft.client.job_handle import JobHandle
from rayft.frames.text_cells import TextCells
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.errors import GraphError
from rayft.graph.library.procedures.bulk_procedures import FIND_NODES, SEVERAL, encode_column
from rayft.graph.library.procedures.key_checks import KeyCheck, end_codes
from rayft.graph.storage.base.distinct import among, common, distinct, numbered
from rayft.graph.storage.base.names import MERGED, PART, ROWS
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.number_vectors import NumberVector, is_driver_vector
from rayft.graph.values.temporal.values import date_time_of_instant, epoch_nanos, named_zone
from rayft.graph.values.vector import IntArray, Kind, Vector
from rayft.transfer.checked_writes import CreatedIds, id_ranges, key_rule
from rayft.transfer.driver_values import with_local_times
from rayft.transfer.entity_batches import (
    KEY_SEPARATOR,
    Batch,
    ImportInput,
    Keys,
    Matching,
    NodeIdentity,
    id_text,
    key_text,
)
from rayft.transfer.id_table import NOWHERE
from rayft.transfer.refresh.shared_entities import SharedEntities, kept_key, kept_keys
from rayft.transfer.refresh.stored import joined_ids, owners, rows_of
from rayft.transfer.target_graph import pattern_of
from rayft.transfer.typed_lists import list_text
from rayft.transfer.typed_text import DEFAULT_READING, parse_scalar, type_of

__all__ = ["SEVERAL", "Existing", "ExistingMatches", "has_first_nodes"]

_KEYS_A_QUERY: Final = 20_000
_KEYS_A_CALL: Final = {Kind.INT: 200_000, Kind.STRING: 20_000}
# A column with more distinct keys is looked up in round trips of its own.
_SHARED_KEYS_MAX: Final = 2_000
_SOUGHT_KEYS_MAX = 100  # for more keys, the rows of all merged nodes of a label are read
_FIRST_NODES: Final = 5
_ID_MAX: Final = 2**62
# If a batch has more labels or types than this, a single query first finds out which of them exist.
_ASKED_NAMES_MAX: Final = 16
# Patterns that recognize a key's type from the start of its text. Integers, strings and UUIDs are
# handled separately.
_KEY_FORMS: Final = {
    "double": re.compile(r"-?[\dIN]"),
    "boolean": re.compile("true|false"),
    **dict.fromkeys(("date", "localdatetime", "datetime"), re.compile(r"\d{4}-")),
    **dict.fromkeys(("localtime", "time"), re.compile(r"\d\d:")),
    "duration": re.compile("P"),
    "point": re.compile(r"\{"),
}
_OFFSET_AND_ZONE: Final = re.compile(r"(.+T.+(?:Z|[+-]\d\d:\d\d(?::\d\d)?))\[(.+)]")

_FIND: Final = f"CALL {FIND_NODES}($label, $key, $values) YIELD ids RETURN ids"
_FIND_EACH: Final = f"UNWIND $calls AS c CALL {FIND_NODES}(c[0], c[1], c[2]) YIELD ids RETURN ids"
_PROPERTIES: Final = "RETURN i, properties(x)"
_LABELS: Final = "CALL db.labels() YIELD label RETURN collect(label)"
_TYPES: Final = "CALL db.relationshipTypes() YIELD relationshipType AS t RETURN collect(t)"
_MERGED: Final = f"MATCH (x:{MERGED}) UNWIND labels(x) AS label RETURN label, collect(id(x))"
_MENTIONING: Final = f"""
MATCH (x:{MERGED}) WHERE x.{ROWS} =~ $form OR x.{ROWS} IS NULL RETURN collect(id(x))
"""
_BETWEEN: Final = """
UNWIND $ids AS i MATCH (a)-[r:{type}]->(b) WHERE id({end}) = i AND id(r) <= $last
RETURN collect(id(r)), collect(id(a)), collect(id(b)), collect({fits}) AS fits, {properties}
"""


@dataclass(slots=True)
class ExistingMatches:
    """The existing nodes or relationships that match the rows of a batch."""

    ids: IntArray  # the id of each row's node or relationship; NOWHERE for a new one
    # For each row, the ids of the relationships that it replaces.
    stale: dict[int, list[int]] = field(default_factory=dict)
    # The ids of relationships that the lookup has seen at the ends of new rows.
    seen: list[IntArray] = field(default_factory=list)


class Existing:
    """Looks up an import's rows in the graph. Pass a batch without a key only once."""

    def __init__(self, database: JobHandle, listed: SharedEntities | None = None) -> None:
        self._database = database
        self._last_ids: dict[str, int] = {}
        # Keys that are looked up by a Cypher query, because the bulk lookup failed for them.
        self._asked_in_cypher: set[NodeIdentity] = set()
        # Existing nodes that no keyless row has matched yet: (label, columns) -> hash -> node ids.
        self._keyless: dict[tuple[str, frozenset[str]], dict[int, list[int]]] = {}
        self._taken_nodes: set[int] = set()
        self._taken: set[int] = set()  # relationships already matched to a keyless row
        self._created_nodes = CreatedIds(of_nodes=True)
        self._created_relationships = CreatedIds(of_nodes=False)
        self._shared: set[str] = set()  # patterns, as in ``_last_ids``
        self._listed = listed or SharedEntities(database, of_nodes=True)  # has read merged nodes
        self._kept_keys: dict[NodeIdentity, dict[str, int]] = {}

    def nodes_with(self, keys: Keys) -> IntArray:
        """Look up the node for each id; ``NOWHERE`` if none matches, ``SEVERAL`` if many do."""
        identity, wanted, places = _distinct_keys(keys)
        return self._with_merged(identity, wanted, self._look_up(identity, wanted))[places]

    def nodes_with_each(self, columns: Sequence[Keys]) -> list[IntArray]:
        """Do ``nodes_with`` for several columns. The short ones share one round trip."""
        lookups = list(map(_distinct_keys, columns))
        calls = {
            number: [identity.label, identity.properties[0], encode_column(wanted)]
            for number, (identity, wanted, _) in enumerate(lookups)
            if 0 < len(wanted) <= _SHARED_KEYS_MAX and self._can_send_column(identity, wanted)
        }
        rows = self._database.run(_FIND_EACH, {"calls": [*calls.values()]}) if calls else []
        answers = {number: ids for number, (ids,) in zip(calls, rows, strict=True)}
        found = []
        for number, (identity, wanted, places) in enumerate(lookups):
            data = answers.get(number)
            ids = self._look_up(identity, wanted) if data is None else np.frombuffer(data, "<i8")
            found.append(self._with_merged(identity, wanted, ids)[places])
        return found

    @cached_property
    def _merged(self) -> dict[str, IntArray]:
        return {name: np.sort(ids) for name, ids in self._database.run(_MERGED, {})}

    def _with_merged(self, identity: NodeIdentity, wanted: Vector, ids: IntArray) -> IntArray:
        """Add the merged nodes that have kept keys. A node that has a key itself comes first."""
        if not len(wanted) or (merged := self._merged.get(identity.label)) is None:
            return ids
        rows = np.flatnonzero((ids == NOWHERE) | among(ids, merged))
        texts = [*map(str, wanted.take(rows).to_list())]
        if not texts:
            return ids
        if len(wanted) <= _SOUGHT_KEYS_MAX and {*identity.types} <= {"long", "string"}:
            kept = self._kept_by(identity, self._mentioning(texts, merged))
        elif identity in self._kept_keys:
            kept = self._kept_keys[identity]
        else:
            kept = self._kept_keys[identity] = self._kept_by(identity, merged)
        ids = ids.copy()
        for row, text in zip(rows.tolist(), texts, strict=True):
            own = self._listed.provenance.get(ids.item(row), ())
            if text in kept:
                ids[row] = kept[text]
            elif any(kept_key(one, identity.properties) == text for one in own):
                ids[row] = SEVERAL  # the node has this value from the row of another label
        return ids

    def _mentioning(self, texts: Sequence[str], merged: IntArray) -> IntArray:
        """Have the server find the merged nodes that may keep these keys, or hide their rows."""
        firsts = (json.encode(text.partition(KEY_SEPARATOR)[0]).decode()[1:-1] for text in texts)
        form = f'[^\n]*:"?({"|".join(map(re.escape, firsts))})"?[,}}][^\n]*'
        found = self._database.run(_MENTIONING, {"form": form})[0][0]
        return common(distinct(np.array(found, np.int64)), merged)

    def _kept_by(self, identity: NodeIdentity, nodes: IntArray) -> dict[str, int]:
        self._listed.read(nodes)
        records = {node: self._listed.provenance[node] for node in nodes.tolist()}
        return kept_keys(records, identity.label, identity.properties)

    def _look_up(self, identity: NodeIdentity, wanted: Vector) -> IntArray:
        ids, start = np.empty(len(wanted), np.int64), 0
        while start < len(wanted):
            some = wanted.slice(start, start + _KEYS_A_CALL[wanted.kind])
            found = self._by_column(identity, some)
            if found is None:
                found = self._by_key(identity, [*map(str, some.slice(0, _KEYS_A_QUERY).to_list())])
            ids[start : start + len(found)] = found
            start += len(found)
        return ids

    def _can_send_column(self, identity: NodeIdentity, keys: Vector) -> bool:
        is_plain = keys.kind is Kind.INT or identity.types == ("string",)
        return len(identity.properties) == 1 and is_plain and identity not in self._asked_in_cypher

    def _by_column(self, identity: NodeIdentity, keys: Vector) -> IntArray | None:
        """Look up keys with ``rayft.import.find``. None means: fall back to ``_by_key``."""
        if not self._can_send_column(identity, keys):
            return None
        parameters = {"label": identity.label, "key": identity.properties[0]}
        with suppress(QueryError):  # the user may not be allowed to call the procedure
            ((ids,),) = self._database.run(_FIND, {**parameters, "values": encode_column(keys)})
            if ids is not None:
                return np.frombuffer(ids, "<i8")
        self._asked_in_cypher.add(identity)
        return None

    def first_change(self, batch: Batch, matches: ExistingMatches) -> tuple[int, str] | None:
        """A row that would replace or remove what its match has, and a description of that."""
        if replacing := [row for row, ids in matches.stale.items() if ids]:
            return replacing[0], f"the relationship :{batch.names[0][0]}"
        rows = np.flatnonzero(matches.ids >= 0)
        names = batch.properties.keys() - {*(batch.match_by or ()), *batch.row_numbers}
        if not (len(rows) and names):
            return None
        found = rows_of(self._database, matches.ids[rows], _PROPERTIES, of_nodes=not batch.ends)
        stored = {row[0]: row[1] for row in found}
        for row, new in zip(rows.tolist(), batch.take(rows).rows(), strict=True):
            for name, old in stored.get(matches.ids.item(row), {}).items():
                is_equal = name not in names or (type(old) in (int, str) and old == new.get(name))
                if not is_equal and _fingerprint({name: old}) != _fingerprint(new, [name]):
                    return row, f"the value of {name!r}"
        return None

    def matches(self, batch: Batch) -> ExistingMatches:
        found = ExistingMatches(np.full(len(batch), NOWHERE, np.int64))
        if len(batch.names) > _ASKED_NAMES_MAX:
            self._note_new_names(batch)
        for kind, names in enumerate(batch.names):
            # Record the highest ids even for rows that need no matching, so that the entities they
            # create do not count as existing before this run.
            lasts = [self._last_id(_pattern(batch, name)) for name in names]
            if batch.matching is Matching.NEVER or not names:
                continue
            if batch.is_keyed and _pattern(batch, names[0]) in self._shared:
                lasts[0] = _ID_MAX
            if lasts[0] == NOWHERE:
                continue
            rows = np.flatnonzero(batch.kinds == kind)
            some = batch.take(rows)
            if batch.ends:
                self._relationships(some, names[0], lasts[0], rows, found)
            elif batch.match_by is None:
                found.ids[rows] = self._by_properties(some, names[0], lasts[0])
            else:
                (keys,) = some.keys
                assert keys.identity is not None
                identity = NodeIdentity(names[0], keys.identity.properties, keys.identity.types)
                ids = self.nodes_with(replace(keys, identity=identity))
                is_new = (ids > lasts[0]) | self._created_nodes.contains(ids)
                found.ids[rows] = np.where(is_new, NOWHERE, ids)
        return found

    def check(self, batch: Batch, matches: ExistingMatches, new: IntArray) -> KeyCheck:
        """Build the check for a write that creates the rows ``new``."""
        kinds = distinct(batch.kinds[new]).tolist() if batch.is_keyed else []
        names = dict.fromkeys(name for kind in kinds for name in batch.names[kind][:1])
        seen = np.concatenate([new[:0], *(matches.seen if names else ())])
        return self.created(batch).check([key_rule(batch, name) for name in names], id_ranges(seen))

    def note_refused(self, batch: Batch) -> None:
        """Record that other clients write to the labels or types of a batch, too."""
        self._shared.update(_pattern(batch, names[0]) for names in batch.names if names)
        self._listed = SharedEntities(self._database, of_nodes=True)
        self._kept_keys.clear()
        vars(self).pop("_merged", None)

    def created(self, batch: Batch) -> CreatedIds:
        """The entities of a batch's kind that this run has created. The caller adds to them."""
        return self._created_relationships if batch.ends else self._created_nodes

    def _note_new_names(self, batch: Batch) -> None:
        """Find with one query which labels or types of a batch the graph lacks."""
        # If the user may not call the procedure, each name is queried separately later.
        with suppress(QueryError):
            ((there,),) = self._database.run(_TYPES if batch.ends else _LABELS, {})
            for name in set(chain(*batch.names)).difference(there):
                self._last_ids.setdefault(_pattern(batch, name), NOWHERE)

    def _last_id(self, pattern: str) -> int:
        """The highest id among the entities that match ``pattern``, cached from the first call."""
        if pattern not in self._last_ids:
            ((last,),) = self._database.run(f"MATCH {pattern} RETURN max(id(x))", {})
            self._last_ids[pattern] = NOWHERE if last is None else int(last)
        return self._last_ids[pattern]

    def _by_key(self, identity: NodeIdentity, texts: Sequence[str]) -> IntArray:
        names = [f"x.{quoted_name(name)}" for name in identity.properties]
        parts = [text.split(KEY_SEPARATOR, len(names) - 1) for text in set(texts)]
        match, values = _key_search(identity, names, parts)
        columns = ", ".join(f"collect({name})" for name in ("id(x)", *names))
        rows = self._database.run(f"{match} RETURN {columns}", {"values": values})
        found: dict[str, int] = {}
        for node, *key in zip(*rows[0], strict=True):
            text = _comparable_key(key_text(key), identity.types)
            found[text] = node if found.get(text, node) == node else SEVERAL
        wanted = (_comparable_key(text, identity.types) for text in texts)
        return np.array([found.get(text, NOWHERE) for text in wanted], np.int64)

    def _by_properties(self, batch: Batch, label: str, last: int) -> list[int]:
        """Match rows without a key to equal nodes. Properties without a column do not count."""
        columns = frozenset(batch.properties)
        names = columns.difference(batch.row_numbers, batch.new_properties) or columns
        if (label, names) not in self._keyless:
            nodes = self._keyless[label, names] = {}
            query = f"MATCH {pattern_of(label)} WHERE id(x) <= $last RETURN id(x)"
            ids = np.sort([node for (node,) in self._database.run(query, {"last": last})])
            for node, properties in rows_of(self._database, ids[::-1], _PROPERTIES):
                if self._may_repeat(properties):
                    nodes.setdefault(hash(_fingerprint(properties, names)), []).append(node)
        found = []
        for row in batch.rows():
            equal = self._keyless[label, names].get(hash(_fingerprint(row, names)), [])
            while equal and equal[-1] in self._taken_nodes:
                equal.pop()
            found.append(equal.pop() if equal else NOWHERE)
            self._taken_nodes.add(found[-1])
        return found

    def _may_repeat(self, properties: Mapping[str, Any]) -> bool:
        """Whether a row without a key may stand for an entity. Two named sources share none."""
        source = self._database.source
        return not source or properties.get(PART, source) == source

    def _relationships(
        self, batch: Batch, kind: str, last: int, rows: IntArray, found: ExistingMatches
    ) -> None:
        match_by = batch.match_by
        compared = match_by
        if match_by is None and (ignored := {*batch.row_numbers, *batch.new_properties}):
            compared = tuple(batch.properties.keys() - ignored)
        node_counts = (len(distinct(ids)) for ids in batch.ends)
        own, other_label = batch.single or (int(np.argmax([*node_counts])), "")
        query = _BETWEEN.format(
            type=quoted_name(kind),
            end="ab"[own],
            fits=f"{'ba'[own]}:{quoted_name(other_label)}" if other_label else "null",
            properties="collect(null)" if match_by == () else "collect(properties(r))",
        )
        parameters = {"ids": distinct(batch.ends[own]).tolist(), "last": last}
        known: dict[Hashable, list[int]] = defaultdict(list)
        at_node: dict[int, list[int]] = defaultdict(list)
        ((*ids, fits, maps),) = self._database.run(query, parameters)
        stored_ids, *stored_ends = np.array(ids, np.int64)
        # Python handles only the rows and relationships that have a counterpart with their ends.
        sides = (own,) if batch.single else (0, 1)
        row_codes = end_codes(batch.ends, sides)
        stored_codes = end_codes(stored_ends, sides)
        may_match = np.isin(stored_codes, row_codes)
        may_match &= ~self._created_relationships.contains(stored_ids)
        if other_label:
            may_match &= np.array(fits, np.bool_)
        has_candidate = np.isin(row_codes, stored_codes[may_match])
        batch = batch.take(has_candidate)
        candidates = rows[has_candidate]
        stored = zip(*ids, maps or repeat({}), strict=False)
        for relationship, *ends, properties in compress(stored, may_match.tolist()):
            is_free = relationship not in self._taken and self._may_repeat(properties)
            if match_by is not None or is_free:
                known[*ends, _fingerprint(properties, compared)].append(relationship)
                at_node[ends[own]].append(relationship)
        starts, ends = (ids.tolist() for ids in batch.ends)
        for row, *pair, properties in zip(
            candidates.tolist(), starts, ends, batch.rows(), strict=True
        ):
            likes = known.get((*pair, _fingerprint(properties, compared)))
            if batch.matching is Matching.REMOVE:
                found.stale[row] = at_node.pop(pair[own], [])
            elif likes and match_by is None:
                self._taken.add(likes[-1])
                found.ids[row] = likes.pop()
            elif likes:
                found.ids[row] = likes[0]
                likes.append(likes.pop(0))  # a merge may have made two rows parallel
                if batch.single and self._database.source:
                    found.stale[row] = [one for one in at_node[pair[own]] if one not in likes]
            elif batch.single and pair[own] in at_node:
                found.stale[row] = at_node.pop(pair[own])
        found.seen.append(stored_ids[np.isin(stored_codes, row_codes[found.ids[rows] == NOWHERE])])
        if found.stale:
            nodes = dict(zip(candidates.tolist(), (starts, ends)[own], strict=True))
            self._keep_others(nodes, found)

    def _keep_others(self, nodes: Mapping[int, int], found: ExistingMatches) -> None:
        """Let a foreign key replace no relationship that another source or row may have given."""
        source = self._database.source
        stale = np.fromiter(chain(*found.stale.values()), np.int64)
        own = set(stale[owners(self._database, stale, of_nodes=False).own].tolist())
        merged = distinct(joined_ids([*self._merged.values()]))
        self._listed.read(common(distinct(np.fromiter(nodes.values(), np.int64)), merged))
        records = self._listed.provenance
        for row, ids in found.stale.items():
            is_alone = sum(one.source == source for one in records.get(nodes[row], ())) < 2
            found.stale[row] = [one for one in ids if one in own and is_alone]


def _key_search(
    identity: NodeIdentity, names: Sequence[str], parts: Sequence[Sequence[str]]
) -> tuple[str, list[Any]]:
    """Return clauses that find at least the nodes with these keys, and their ``$values``."""
    node = pattern_of(identity.label)
    # Only a whole key can use a composite index. Each of its parts may have two types.
    if len(names) > 1 and len(parts) * 2 ** len(names) <= _KEYS_A_QUERY:
        equal = " AND ".join(f"{name} = key[{n}]" for n, name in enumerate(names))
        keys = [[*key] for part in parts for key in product(*map(_values, part, identity.types))]
        return f"UNWIND $values AS key MATCH {node} WHERE {equal}", keys
    # Filter on only the key property with the most distinct values. With an IN list for each
    # property, the server would look up every combination.
    different = [{part[n] for part in parts} for n in range(len(names))]
    best = max(range(len(names)), key=lambda n: len(different[n]))
    values = [v for text in different[best] for v in _values(text, identity.types[best])]
    others = "".join(f" AND {name} IS NOT NULL" for name in names if name != names[best])
    return f"MATCH {node} WHERE {names[best]} IN $values{others}", values


def has_first_nodes(database: JobHandle, source: ImportInput) -> bool:
    """Whether the first few nodes of ``source`` already exist in the graph."""
    batch = next(source.nodes(), None)
    if batch is None:
        return False
    batch = batch.take(np.arange(min(len(batch), _FIRST_NODES)))
    found = []
    for kind, row in zip(batch.kinds.tolist(), batch.rows(), strict=True):
        plain = {name: value for name, value in row.items() if type(value) in (int, str)}
        if plain:
            labels = "".join(f":{quoted_name(label)}" for label in batch.names[kind])
            equal = " AND ".join(f"x.{quoted_name(name)} = $v[{n}]" for n, name in enumerate(plain))
            query = f"MATCH (x{labels}) WHERE {equal} RETURN properties(x) LIMIT 100"
            likes = database.run(query, {"v": list(plain.values())})
            found.append(_fingerprint(row) in (_fingerprint(like) for (like,) in likes))
            if not found[-1]:
                break
    return bool(found) and all(found)


def _distinct_keys(keys: Keys) -> tuple[NodeIdentity, Vector, IntArray]:
    """Return what ``keys`` identify, their distinct values, and each key's index among those."""
    assert keys.identity is not None
    if isinstance(keys.values, np.ndarray):
        integers, places = numbered(keys.values)
        return keys.identity, Vector(Kind.INT, integers), places
    texts, places = (TextCells.of(keys.values) or TextCells.picked(keys.values)).distinct()
    return keys.identity, texts.vector, places


def _pattern(batch: Batch, name: str) -> str:
    return pattern_of(name, [""] * len(batch.ends))


def _values(text: str, kind: str) -> list[Any]:
    """The typed values that the id ``text`` may have in the graph, such as "7" and 7."""
    if len(text) < 19 and text.isdecimal() and kind in ("long", "string"):
        return [text, int(text)]
    values: list[Any] = [text]
    if text.lstrip("-").isdigit():
        kinds = ["long"]
    elif kind in ("string", "long", "uuid"):
        kinds = []
    else:
        kinds = [name for name, form in _KEY_FORMS.items() if form.match(text)]
    for one in kinds + ["uuid"] * (len(text) == 36 and text[8] == "-"):
        with suppress(ValueError):
            values.append(parse_scalar(text, one, DEFAULT_READING))
    if "datetime" in kinds and len(values) == 1 and (at := _instant_in_zone(text)) is not None:
        values.append(at)
    if kind != "string":
        with suppress(ValueError):
            values.append(bytes.fromhex(text))
    return values


def _instant_in_zone(text: str) -> driver.DateTime | None:
    """Read a date-time with an offset and a named zone, also if the offset is from other rules."""
    if (found := _OFFSET_AND_ZONE.fullmatch(text)) is not None:
        with suppress(ValueError, GraphError):
            instant = epoch_nanos(parse_scalar(found[1], "datetime", DEFAULT_READING))
            return date_time_of_instant(instant, named_zone(found[2]))
    return None


def _comparable_key(text: str, types: Sequence[str]) -> str:
    """Give the date-times in a key this client's offsets, as those from the server have."""
    if "[" not in text:
        return text
    parts = text.split(KEY_SEPARATOR, len(types) - 1)
    return KEY_SEPARATOR.join(
        part if kind == "string" or (at := _instant_in_zone(part)) is None else id_text(at)
        for part, kind in zip(parts, types, strict=False)
    )


def _fingerprint(properties: Mapping[str, Any], names: Container[str] | None = None) -> Hashable:
    """A hashable form of properties that is the same for a file's and the driver's values."""
    return frozenset(
        (name, _comparable(value))
        for name, value in properties.items()
        if (name != PART if names is None else name in names)
    )


def _comparable(value: Any) -> Hashable:
    if type(value) in (int, float):
        return id_text(value)
    if isinstance(value, NumberVector) or is_driver_vector(value):
        return tuple(value.to_native())
    return type_of(value), list_text(with_local_times(value), raw=False)[0]
