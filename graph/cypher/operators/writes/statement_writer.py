"""Applies the write sets of one statement to its graph, and evaluates property maps for them.

A ``StatementWriter`` belongs to one statement. Each step of a write clause produces a write set.
That is applied to the transaction's graph at once, so that later clauses see it. It is also
appended to the statement's combined write set, which is replicated.

A *step* is the write set of one such action. A *root* is one version of the graph. While many rows
are written together as a *batch*, each step is also entered into the batch's ``AccessLog``, which
detects conflicts between rows (``batches.py``). To *refuse* a log is to mark it as having a
conflict. A ``Watch`` refuses its log as soon as a write conflicts with one of that log's reads.

A unique key may be duplicated for a while, as when a clause swaps two values. ``check_unique``
raises the error if a duplicate remains.
"""

from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from itertools import chain
from operator import itemgetter
from typing import Any

import numpy as np
from msgspec import Struct
from msgspec.structs import astuple

from rayft.graph import gql
from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.cypher.operators.base import Execution, Operator
from rayft.graph.cypher.operators.writes.survivors import Survivors
from rayft.graph.cypher.runtime.budget import chunk_bytes
from rayft.graph.cypher.runtime.evaluation import ENTITY_NOT_FOUND, Compiled
from rayft.graph.cypher.runtime.outside_calls import OutsideCalls
from rayft.graph.errors import (
    ConflictError,
    ConstraintError,
    CypherArgumentError,
    CypherTypeError,
    write_set_too_large,
)
from rayft.graph.limits import WRITE_SET_BYTES_MAX
from rayft.graph.storage.reading.accesses import AccessLog, Entities, accesses_of
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.reading.watches import Watch
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import (
    Counters,
    SetNodeProperty,
    SetRelationshipProperty,
    WriteSet,
)
from rayft.graph.storage.writes.growth import growth_bytes
from rayft.graph.storage.writes.unchanged import are_identical, without_unchanged
from rayft.graph.values import Node, Relationship
from rayft.graph.values.nested.float_lists import packed_lists
from rayft.graph.values.references import NodeRef, RelationshipRef, boxed
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector


class StatementWriter:
    """Applies the write sets of one statement, and collects them for replication."""

    def __init__(
        self, root: Root, allocator: IdAllocator, execution: Execution, is_optimized: bool
    ) -> None:
        self._budget = execution.budget
        self._new_ids = stored_root(root).next_node_id, stored_root(root).next_relationship_id
        # The rows of a CALL IN TRANSACTIONS were read before its earlier batches ran.
        self._has_older_rows = bool(execution.argument.columns)
        self.root = root
        self.allocator = allocator
        self.is_optimized = is_optimized
        self.write_set = WriteSet()
        self.counters = Counters()
        self.survivors = Survivors()
        self.applied = 0  # grows whenever what was read before may no longer be used
        self.calls = execution.context.outside_calls = OutsideCalls()
        # ``run_piece`` of ``codegen/pieces.py``, or None if generated code must not run.
        self.run_piece: Callable[..., Chunk | None] | None = None
        # The log of the running batch, and the columns that number the rows of its clauses.
        self.batch: AccessLog | None = None
        self.row_columns: list[str] = []
        self.watches: list[Watch] = []  # each is told of every write
        self.kept: dict[Hashable, Any] = {}  # the ``KeptResults`` of the clause's subqueries
        # Which batches were tried. A replay starts with those of the first run.
        self.choices: list[bool] = []
        self._chosen = 0
        # Since the first duplicate of a unique key: the root before it, and its number of steps.
        self._last_unique: tuple[Root, int] | None = None

    @property
    def is_restricted(self) -> bool:
        """Whether each step is checked against a user's privileges."""
        return stored_root(self.root) is not self.root

    @property
    def may_meet_deleted(self) -> bool:
        """Whether the rows may hold an entity that no longer exists."""
        counters = self.counters
        return self._has_older_rows or bool(
            counters.nodes_deleted or counters.relationships_deleted
        )

    def new_step(self) -> WriteSet:
        """Create an empty write set, which accepts nested properties if the database does."""
        return WriteSet(allows_nested=self._budget.nested_properties)

    def choose(self, wish: bool) -> bool:
        """Decide whether to try a batch: return ``wish``, and record it in ``choices``.

        A replay of the statement gets the recorded choice instead, so that it takes the same ids.
        """
        if self._chosen == len(self.choices):
            self.choices.append(wish)
        self._chosen += 1
        return self.choices[self._chosen - 1]

    def apply(
        self, step: WriteSet, counters: Counters | None = None, merge: Hashable = None
    ) -> None:
        """Apply one write set by ``Root.apply(step, partial=True)``, which may raise.

        If given, ``counters`` replace the root's counts of changes. They come from an overlay,
        which may have merged several changes into one. ``merge`` is as in ``Access``.
        """
        self._record(step, None, merge)
        self._apply(step, counters)

    def apply_if_unique(self, step: WriteSet) -> None:
        """Like ``apply``, but a duplicate of a unique key raises at once, and changes nothing."""
        self._record(step, None)
        self._apply(step, None, may_duplicate=False)

    def update(self, step: WriteSet, entities: Entities | None) -> None:
        """Apply what SET writes to ``entities``. Stored values may be counted without a write."""
        self._record(step, entities)
        left_out = 0
        # A restricted user needs the privilege for every value, and must learn no hidden one.
        if (
            step.entity_changes is None
            and self._budget.read_dependencies is None
            and not self.is_restricted
        ):
            step, left_out = without_unchanged(self.root, step, self._new_ids)
        self._apply(step, None)
        self.counters.properties_set += left_out

    @contextmanager
    def watching(self, log: AccessLog) -> Iterator[Watch]:
        """Refuse ``log`` at the block's first write that conflicts with one of its reads."""
        watch = Watch(log)
        self.watches += [] if log.is_empty else [watch]
        try:
            yield watch
        finally:
            self.watches = [other for other in self.watches if other is not watch]

    @contextmanager
    def keeping_results(self) -> Iterator[None]:
        """Run an outermost clause, whose subqueries may keep their results until it ends."""
        outer = self.kept, self.watches
        self.kept = {}
        self.watches = [*self.watches]
        try:
            yield
        finally:
            self.kept, self.watches = outer

    def _record(self, step: WriteSet, entities: Entities | None, merge: Hashable = None) -> None:
        """Enter a step into the log of the batch. That may raise ``OutOfOrderError``."""
        if step.projections or step.triggers or step.sources or step.has_schema:
            self.calls.announce()  # a savepoint does not cover these
        if (log := self.batch) is None and not self.watches:
            return
        for access in accesses_of(step, entities, self._rewrites, merge):
            if log is not None:
                log.add(access)
            for watch in self.watches:
                watch.note_write(access)

    def _rewrites(self, step: SetNodeProperty | SetRelationshipProperty) -> bool:
        """Whether a step stores only the values that its batch has searched by."""
        space = NODE
        read = self.root.node_property
        if isinstance(step, SetRelationshipProperty):
            space = RELATIONSHIP
            read = self.root.relationship_property
        if self.batch is None or not self.batch.is_searched(space, step.key):
            return False
        return bool(are_identical(read(step.ids, step.key), step.values).all())

    def _apply(self, step: WriteSet, counters: Counters | None, may_duplicate: bool = True) -> None:
        """Apply a step to the graph, count its changes, and append it to ``write_set``."""
        if step.empty:
            return
        self._budget.before_rows(step.rows)
        # Check for memory first: once applied, values stay in heaps that other roots share.
        self._budget.admit(growth_bytes(stored_root(self.root), step))
        self.applied += 1
        try:
            counted = self._applied(step) if may_duplicate else self.root.apply(step, partial=True)
        except ConflictError as error:
            if error.entity is None:
                raise
            # Nobody else changes this root, so this transaction has itself deleted the entity.
            kind, deleted = error.entity
            raise CypherArgumentError(
                f"{kind} {deleted} does not exist any more: this transaction has deleted it.",
                code=ENTITY_NOT_FOUND,
            ) from error
        self.counters.add(counted if counters is None else counters)
        self.write_set.extend(step)

    def _applied(self, step: WriteSet) -> Counters:
        """Apply a step, even if it duplicates a unique key. ``check_unique`` then decides."""
        if self._last_unique is None:
            try:
                return self.root.apply(step, partial=True)
            except ConstraintError as error:
                if error.diagnostics != gql.NOT_UNIQUE:
                    raise
            # This is the first duplicate. Remember the graph before it, for ``check_unique``.
            self._last_unique = self.root.fork(), len(self.write_set.steps)
            stored_root(self.root).has_duplicates = True
        return self.root.apply(replace(step, is_checked=True), partial=True)

    def check_unique(self) -> None:
        """Raise ``ConstraintError`` if the steps so far leave a duplicate of a unique key."""
        if self._last_unique is not None:
            root, count = self._last_unique
            try:
                root.fork().apply(WriteSet(self.write_set.steps[count:]), partial=True)
            except ConstraintError:
                self.root.go_back_to(root)
                raise
            self._last_unique = None
            stored_root(self.root).has_duplicates = False

    def savepoint(self) -> Callable[[], None]:
        """Return a function that takes back the steps that are applied from now on."""
        root = self.root.fork()
        whole = self.write_set
        steps = len(whole.steps)
        merged = len(whole.merged)
        last_unique = self._last_unique
        counters = astuple(self.counters)
        forget_merges = self.survivors.savepoint()

        def go_back() -> None:
            self.root.go_back_to(root)
            del whole.steps[steps:], whole.merged[merged:]
            for name, count in zip(Counters.__struct_fields__, counters, strict=True):
                setattr(self.counters, name, count)
            self._last_unique = last_unique
            forget_merges()
            self.applied += 1

        return go_back


def writer_of(execution: Execution) -> StatementWriter:
    writer = execution.writer
    assert writer is not None, "a write operator runs only in a write statement"
    return writer


def consume(input: Operator, execution: Execution) -> list[Chunk]:
    """Read all of an input before writing, since a clause must not see its own writes."""
    chunks: list[Chunk] = []
    rows = 0
    for chunk in input.stream(execution):
        rows += chunk.length
        execution.budget.before_rows(rows)
        execution.budget.charge(chunk_bytes(chunk))
        chunks.append(chunk)
    return chunks


def fresh_ids(first: int, rows: int, step: int, offset: int) -> IntArray:
    """The new ids for entity number ``offset`` of each row, if a row creates ``step`` entities.

    Ids are assigned row by row, so that they do not depend on how the rows are batched.
    """
    return np.arange(first + offset, first + offset + rows * step, step, dtype=np.int64)


class PropertySource(Struct, frozen=True):
    """A new entity's properties: the ``items`` of a map literal, or an expression ``whole``.

    The keys of ``items`` are known at compile time, and those of ``whole`` only at run time.
    """

    items: tuple[tuple[str, Compiled], ...] = ()
    whole: Compiled | None = None

    def columns(self, chunk: Chunk, execution: Execution) -> dict[str, Vector]:
        """Evaluate the properties to a column for each key. Null means absent."""
        context = execution.context
        if self.whole is None:
            return {key: stored(value.evaluate(chunk, context)) for key, value in self.items}
        maps = maps_of(self.whole.evaluate(chunk, context), context.root)
        keys = dict.fromkeys(chain.from_iterable(maps))
        return {key: stored(Vector.from_values([m.get(key) for m in maps])) for key in keys}


def stored(vector: Vector) -> Vector:
    """Prepare values for storing. Lists are copied, because the caller may change its own.

    Rows that share a list share its copy.
    """
    if vector.kind in (Kind.NODE, Kind.RELATIONSHIP):  # such a column is storable only if all null
        return Vector.objects(boxed(vector))
    if vector.kind is not Kind.OBJECT or isinstance(vector, TemporalVector):
        return vector
    if (matrix := packed_lists(vector)) is not None:
        return matrix
    values = vector.data.tolist()
    if list not in set(map(type, values)):
        return vector
    if sum([len(value) for value in values if type(value) is list]) > WRITE_SET_BYTES_MAX:
        raise write_set_too_large()
    shared = {id(value): value for value in values if type(value) is list}
    copies = {key: list(value) for key, value in shared.items()}
    return Vector.objects([copies.get(id(value), value) for value in values])


def maps_of(vector: Vector, root: GraphReads) -> list[Mapping[str, Any]]:
    """Convert each value to a map of properties.

    Null raises an error, so that a parameter left null by mistake cannot remove a node's
    properties.
    """
    values = boxed(vector)
    if set(map(type, values)) == {dict}:
        return values
    maps: list[Mapping[str, Any]] = []
    for value in values:
        properties = map_of(value, root)
        if properties is None:
            raise CypherTypeError(
                "Properties must be given as a map, a node or a relationship, but got null. Write "
                "{} for no properties, or coalesce(value, {}) to treat null as an empty map."
            )
        maps.append(properties)
    return maps


def map_of(value: Any, root: GraphReads) -> Mapping[str, Any] | None:
    """Return a node's or relationship's properties. A map or null is returned unchanged."""
    if value is None or isinstance(value, dict):
        return value
    if type(value) is NodeRef:
        return root.node_properties(value.id)
    if type(value) is RelationshipRef:
        return root.relationship_properties(value.id)
    if isinstance(value, Node | Relationship):  # a virtual entity, which is not stored
        return dict(value.items())
    raise CypherTypeError(
        f"Properties must be given as a map, a node or a relationship, but got {value!r}."
    )


def columns_by_key(maps: Sequence[Mapping[str, Any]]) -> Iterator[tuple[str, IntArray, Vector]]:
    """Transpose maps to columns: yield (key, indexes of the maps with it, their values)."""
    keys = dict.fromkeys(chain.from_iterable(maps))
    if sum(map(len, maps)) == len(keys) * len(maps):  # each map has all keys
        for key in keys:
            yield key, np.arange(len(maps)), Vector.from_values(list(map(itemgetter(key), maps)))
        return
    columns: dict[str, tuple[list[int], list[Any]]] = {key: ([], []) for key in keys}
    for row, properties in enumerate(maps):
        for key, value in properties.items():
            rows, values = columns[key]
            rows.append(row)
            values.append(value)
    for key, (rows, values) in columns.items():
        yield key, np.array(rows, dtype=np.int64), Vector.from_values(values)
