"""Compiled expressions, and the context in which they are evaluated.

``compile_expression`` turns a syntax tree into a tree of small slotted ``Compiled`` objects,
immutable and shared by all runs of a plan. ``evaluate(chunk, context)`` gives a vector as long as
the chunk. If the value is the same for every row (literals, parameters, and expressions over them),
``operand`` may return a vector of length 1 instead. Kernels broadcast that vector, so
``n.age > $x`` never materialises ``$x`` 8,192 times.

``Context`` holds what belongs to one run: the root, the parameters, the statement's clock and
random source, the limits.

A *root* is one version of the graph. A *kernel* is the vectorized form of an operation. The rest of
this module has helpers for the subclasses of ``Compiled``: loops that check the deadline and the
memory budget (``counted``, ``in_pieces``), and functions that build vectors (``scatter``).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from itertools import chain, count, islice
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Protocol

import numpy as np
import numpy.typing as npt
from msgspec import Struct, structs

from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.runtime.deleted_relationships import DeletedRelationships
from rayft.graph.cypher.runtime.outside_calls import OutsideCalls
from rayft.graph.errors import CypherArgumentError, GraphError
from rayft.graph.notifications import Notification
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values.arrow_texts import is_for_kernels, text_array, to_vector, where_present
from rayft.graph.values.element_ids import node_element_id, relationship_element_id
from rayft.graph.values.nested.base import NESTED_ROWS_MIN
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.references import boxed, concat_values, has_references, tighten, tightened
from rayft.graph.values.sizes import own_bytes
from rayft.graph.values.temporal.values import Moment
from rayft.graph.values.text_vector import CODED_ROWS_MIN, TextList, TextVector
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

if TYPE_CHECKING:
    from random import Random


# The hidden column that holds ``x`` while the conditions of ``CASE x WHEN ...`` are evaluated.
CASE_COLUMN = "@case"
# A hidden column in the body of a comprehension or quantifier. For each list element, it holds the
# number of the input row that the list came from.
ROW_COLUMN = "@row"
_KEPT_COLUMNS = frozenset({CASE_COLUMN, ROW_COLUMN})
# A value with more characters or elements than this is charged separately from its chunk.
LARGE_VALUE = 1_000
# The initial and maximum number of rows between deadline checks. A single row needs no check.
_FIRST_PIECE = 2
_PIECE = 256  # tuning only; tests vary it from 2 to 16
# A batch of rows between deadline checks grows while it takes less time than this.
_PIECE_SECONDS = 0.004
_NOTIFICATIONS_MAX = 10
PARAMETER_MISSING = "Neo.ClientError.Statement.ParameterMissing"
# A function that reads the graph by itself counts as reading a parameter that holds all entities.
GRAPH_PARAMETER = "@graph"
ENTITY_NOT_FOUND = "Neo.ClientError.Statement.EntityNotFound"


class EvaluationBudget(Protocol):
    """The part of ``Budget`` that expressions use to check time, memory and rights."""

    lent_bytes: int

    @property
    def left_bytes(self) -> int:
        """The bytes that remain before the statement reaches its memory limit."""

    def check(self) -> None:
        """Raises LimitError when the time is up or the statement was cancelled."""

    def charge(self, size_bytes: int, /) -> None:
        """Count memory that will be held; raises LimitError when the budget is used up."""

    def lend(self, size_bytes: int, /) -> None:
        """Count the memory of a large value that an expression creates for the current chunk."""

    def expect(self, size_bytes: int, /) -> None:
        """Raise LimitError unless a temporary allocation of this size fits."""

    def seconds(self) -> float:
        """The time on the statement's clock."""

    def spent(self, size_bytes: int, /) -> None:
        """Release memory counted by ``lend``, for values that are freed before their chunk."""

    def release(self, size_bytes: int, /) -> None:
        """Subtract freed memory from the statement's usage."""

    def free_last(self, values: object, /) -> None:
        """Keep ``values`` alive until the statement's rows are freed, or until the next call."""

    def require(self, right: Right, name: str, /) -> None:
        """Raises GraphError if the user lacks the right that the function ``name`` requires."""


class _NoBudget:
    """The budget of constant folding and of tests, which counts nothing and allows everything."""

    lent_bytes = 0
    left_bytes = 2**63

    def seconds(self) -> float:
        return 0.0

    def _ignore(self, *arguments: object) -> None:
        pass

    check = _ignore
    charge = _ignore
    lend = _ignore
    expect = _ignore
    spent = _ignore
    release = _ignore
    free_last = _ignore
    require = _ignore


def _no_deadline() -> None:
    """Do nothing, because there is no deadline."""


class EntityPart(Enum):
    """What an expression reads of a node or relationship, if that is not one property."""

    PROPERTIES = auto()
    LABELS = auto()
    FIXED = auto()  # a relationship's type and ends, which stay readable after its deletion


@dataclass(slots=True, eq=False, repr=False)
class Context:
    """The evaluation state of one run of a plan. Not shared between threads."""

    root: GraphReads
    parameters: Mapping[str, Any]
    # Time of the statement, given from outside: the engine reads no clock of its own.
    now: Moment
    random: Random
    # Called between pieces of work of a few milliseconds; raises when time is up.
    deadline_check: Callable[[], None] = _no_deadline
    budget: EvaluationBudget = field(default_factory=_NoBudget)
    # Whether to check for reads of entities that this transaction has deleted. Statements that
    # delete nothing may skip the check.
    check_deleted: bool = True
    # Relationships that this statement has deleted: their types can still be asked for.
    deleted_relationships: DeletedRelationships | None = None
    # Values that are computed once per run, keyed by the object that computes them.
    cache: dict[Any, Any] = field(default_factory=dict)
    # The transaction's start time. None means that it is the same as ``now``.
    begun: Moment | None = None
    # See ``QueryLimits.real_time``.
    real_time: Callable[[], Moment] | None = None
    # Prepares a statement that runs within this one (``statements.prepared.Prepared``).
    prepare: Callable[[str, bool], Any] | None = None
    # The nesting depth: the number of statements that enclose this one.
    nesting: int = 0
    # Notifications for the client.
    notifications: list[Notification] = field(default_factory=list)
    # Makes sums and averages fail on floats, which a parallel run would round differently.
    refuses_float_sums: bool = False
    # Whether the graph is known to stay the same during the run.
    is_read_only: bool = False
    # Set in a statement that writes.
    outside_calls: OutsideCalls | None = None
    # Set while a write evaluates its expressions for many rows together (a batch). It is called
    # with a variable and the property key or part that is read of it, and records that read for the
    # detection of conflicts. It returns the context to read in, or None for this context.
    own_read: Callable[[str, str | EntityPart], Context | None] | None = None

    def real_now(self) -> Moment:
        """The time of day at this call."""
        return self.now if self.real_time is None else self.real_time()

    def call_once(self, call: object, compute: Callable[[Context], Any]) -> Any:
        """Make a call that has an effect outside the graph. ``call`` is its name and arguments."""
        calls = self.outside_calls
        return compute(self) if calls is None else calls.once(call, compute, self)

    def before_outside_effect(self) -> None:
        """Announce an effect outside the graph, such as a call of a user's function.

        A batch of writes may be undone and repeated, but such an effect cannot. So this raises an
        error that abandons the running batch, if there is one.
        """
        if self.outside_calls is not None:
            self.outside_calls.announce()

    def virtual_ids(self) -> Iterator[int]:
        """The run's counter of unused ids for virtual nodes and relationships: -1, -2 and so on."""
        ids: Iterator[int] = self.cache.setdefault(Context.virtual_ids, count(-1, -1))
        return ids

    def may_hold_entities(self, names: frozenset[str]) -> bool:
        """Whether any named parameter holds an entity, whose properties a write could change."""
        if GRAPH_PARAMETER in names and not self.is_read_only:
            return True
        key = has_references, names
        if key not in self.cache:
            given = [*map(self.parameters.get, names)]
            self.cache[key] = has_references(given, self.deadline_check)
        return bool(self.cache[key])

    def without_cache(self) -> Context:
        """Copy the context with an empty cache. Only the counter of virtual ids stays in it."""
        return replace(self, cache={Context.virtual_ids: self.virtual_ids()})

    def notify(self, notifications: Iterable[Notification]) -> None:
        """Add notifications to the result, without duplicates, up to ``_NOTIFICATIONS_MAX``."""
        distinct = dict.fromkeys((*self.notifications, *notifications))
        self.notifications[:] = islice(distinct, _NOTIFICATIONS_MAX)


def missing_parameter(*names: str) -> CypherArgumentError:
    text = f"Expected parameter(s): {', '.join(sorted(names))}"
    return CypherArgumentError(text, code=PARAMETER_MISSING)


_NO_FUNCTIONS: Mapping[str, Any] = MappingProxyType({})


class Scope:
    """The variables an expression may use, with their static kinds where known.

    ``functions`` are the user-defined functions (``functions.definition.Function``). Inside a
    comprehension or quantifier, ``element`` names the loop variable. In the expressions of a write,
    ``own`` names the columns of its input.
    """

    __slots__ = ("element", "functions", "kinds", "own")

    def __init__(
        self,
        kinds: Mapping[str, Kind | None],
        functions: Mapping[str, Any] = _NO_FUNCTIONS,
        element: str = "",
        own: frozenset[str] = frozenset(),
    ) -> None:
        self.own = own
        self.kinds = dict(kinds)
        self.functions = functions
        self.element = element

    def child(self, variables: Mapping[str, Kind | None], element: str = "") -> Scope:
        """Return a copy of this scope with more variables, which shadow those of the same name."""
        return Scope({**self.kinds, **variables}, self.functions, element, self.own - {*variables})

    def __contains__(self, name: str) -> bool:
        return name in self.kinds


class Compiled(Struct, eq=False, kw_only=True):
    """A compiled expression. Immutable; one object serves all threads.

    ``constant`` says that all rows have the same value: the expression uses only literals and
    parameters. ``volatile`` says that two evaluations may differ (``rand()``). ``parameters`` names
    the parameters that it reads. If they hold entities, a write may change even a constant. These
    three follow from the expressions in the fields of a subclass.
    """

    constant: bool = True
    parameters: frozenset[str] = frozenset()
    volatile: bool = False

    def __post_init__(self) -> None:
        self._derive_from(structs.astuple(self))

    def _derive_from(self, parts: Iterable[object]) -> None:
        """Combine the traits of the expressions in ``parts``, and in its lists and tuples."""
        for part in parts:
            if isinstance(part, Compiled):
                self.constant &= part.constant
                self.parameters |= part.parameters
                self.volatile |= part.volatile
            elif isinstance(part, list | tuple):
                self._derive_from(part)

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        """The value for each row of the chunk.

        Raises:
            CypherTypeError, CypherArgumentError, LimitError: depending on the operation.
        """
        raise NotImplementedError

    def operand(self, chunk: Chunk, context: Context) -> Vector:
        """Evaluate the expression, but give a constant as a vector of length 1."""
        return self.evaluate(chunk, context)

    def value(self, context: Context) -> Any:
        """Evaluate a constant expression to a single Python value."""
        assert self.constant, "only a constant has a value without a row"
        return boxed(self.operand(one_row(), context))[0]


class BinaryNode(Compiled):
    """An expression of two operands."""

    left: Compiled
    right: Compiled


def large_bytes(value: Any) -> int:
    """The size of a long string or list; 0 for all other values."""
    cls = type(value)
    if (cls is str or cls is list) and len(value) > LARGE_VALUE:
        return len(value) if cls is str else 8 * len(value)
    return 0


def large_vector_bytes(vector: Vector) -> int:
    """The sum of ``large_bytes`` over a vector, computed without materializing its lists."""
    if isinstance(vector, ListVector):
        return 8 * int(vector.sizes[vector.sizes > LARGE_VALUE].sum())
    if vector.typed or type(vector) is not Vector:
        return 0
    return sum(map(large_bytes, vector.data.tolist()))


def counted_lists(lists: ListVector | None, context: Context) -> ListVector | None:
    """Check the deadline and the memory budget for a new column of lists, and return the column."""
    if lists is not None:
        context.deadline_check()
        context.budget.expect(8 * int(lists.table.sizes.sum()))
        context.budget.lend(large_vector_bytes(lists))
    return lists


def counted(values: Iterable[Any], context: Context) -> list[Any]:
    """Collect lazily computed values, checking the statement's deadline and memory budget.

    Long strings and lists are counted individually. The memory of other values is estimated from a
    sample of each batch.
    """
    results: list[Any] = []
    remaining = iter(values)
    budget = context.budget
    made_bytes = 0
    lent = budget.lent_bytes
    for size in _piece_sizes(context):
        piece = []
        for value in islice(remaining, size):
            cls = type(value)
            if (cls is str or cls is list) and len(value) > LARGE_VALUE:
                budget.lend(large_bytes(value))
            piece.append(value)
        value = None  # drop this reference, or ``own_bytes`` would take the last value for shared
        if len(piece) == size or budget.lent_bytes > lent:
            made_bytes += own_bytes(piece)
            budget.expect(made_bytes - (budget.lent_bytes - lent))
        results += piece
        if len(piece) < size:
            break
    return results


def in_pieces[Row](rows: Iterable[Row], context: Context) -> Iterator[Sequence[Row]]:
    """Yield the rows in batches, and check the deadline between batches."""
    rest = iter(rows)
    for size in _piece_sizes(context):
        piece = tuple(islice(rest, size))
        yield piece
        if len(piece) < size:
            return


def paced[Row](rows: Iterable[Row], context: Context) -> Iterator[Row]:
    """Yield the rows one by one, and check the deadline periodically."""
    return chain.from_iterable(in_pieces(rows, context))


def _piece_sizes(context: Context) -> Iterator[int]:
    """Yield batch sizes, and check the deadline after each batch.

    A single row can take long, for example if it holds a list of millions of elements. So batches
    grow only while they are quick, and restart at one row after a slow batch.
    """
    seconds = context.budget.seconds
    size = _FIRST_PIECE
    while True:
        begun = seconds()
        yield size
        size = min(4 * size, _PIECE) if seconds() - begun < _PIECE_SECONDS else 1
        context.deadline_check()


def without_operands(result: Vector, lent_bytes: int, context: Context) -> Vector:
    """Release the memory counted for an operation's operands, and return ``result`` unchanged.

    Nothing is released if the result holds Python objects, since a list can refer to parts of the
    operands.
    """
    if lent_bytes and result.kind is not Kind.OBJECT:
        context.budget.spent(lent_bytes)
    return result


def one_row() -> Chunk:
    """Return a chunk with one row and no columns, for evaluating constant expressions."""
    return Chunk({}, 1)


# ----------------------------------------------------------------------------- vectors

# Shared results for comparisons of a single row. Sharing is safe, because vectors are immutable.
_ONE_TRUE = Vector(Kind.BOOL, np.ones(1, np.bool_))
_ONE_FALSE = Vector(Kind.BOOL, np.zeros(1, np.bool_))
_ONE_NULL = Vector(Kind.BOOL, np.zeros(1, np.bool_), np.zeros(1, np.bool_))


def bool_vector(values: Sequence[bool | None]) -> Vector:
    """A BOOL vector of ``True``, ``False`` and ``None`` (null)."""
    if len(values) == 1:
        value = values[0]
        return _ONE_NULL if value is None else _ONE_TRUE if value else _ONE_FALSE
    count = len(values)
    if None in values:
        valid = np.fromiter((v is not None for v in values), dtype=np.bool_, count=count)
        return Vector(Kind.BOOL, np.fromiter(map(bool, values), np.bool_, count=count), valid)
    return Vector(Kind.BOOL, np.fromiter(values, dtype=np.bool_, count=count))


def with_nulls(vector: Vector, valid: npt.NDArray[np.bool_] | None) -> Vector:
    """``vector`` with nulls also where ``valid`` is false."""
    return vector if valid is None else vector.with_nulls(valid)


def narrow(chunk: Chunk, names: frozenset[str]) -> Chunk:
    """Drop the columns that are not needed, so that selecting rows from the chunk is cheaper."""
    columns = {
        name: vector
        for name, vector in chunk.columns.items()
        if name in names or name in _KEPT_COLUMNS
    }
    return Chunk(columns, chunk.length)


def scatter(pieces: Sequence[tuple[IntArray, Vector]], length: int) -> Vector:
    """Merge (row numbers, values) pairs into one vector. Rows that no pair covers are null.

    A vector may be a constant of length 1.

    For example, the pairs ``([0, 2], ["a", "b"])`` and ``([3], ["c"])`` give ``["a", null, "b",
    "c"]``.
    """
    kinds = {vector.kind for _, vector in pieces}
    covered = sum(len(rows) for rows, _ in pieces)
    # The kinds below STRING are held in plain NumPy arrays, which can be filled directly.
    if len(kinds) == 1 and (kind := next(iter(kinds))) < Kind.STRING:
        data = np.zeros(length, dtype=pieces[0][1].data.dtype)
        valid = np.zeros(length, dtype=np.bool_)
        for rows, vector in pieces:
            data[rows] = vector.data
            valid[rows] = True if vector.valid is None else vector.valid
        return Vector(kind, data, None if covered == length and valid.all() else valid)
    if kinds == {Kind.STRING}:
        if (in_buffers := _texts_in_buffers(pieces)) is None:
            return _scattered_texts(pieces, length)
        pieces = in_buffers
    if length >= NESTED_ROWS_MIN:
        places = np.full(length, -1)
        start = 0
        for rows, vector in pieces:
            places[rows] = np.arange(start, start + len(vector))
            start += len(vector)
        found = concat_values([tightened(vector) for _, vector in pieces]).take(places)
        return found if covered == length else found.with_nulls(places >= 0)
    values: list[Any] = [None] * length
    for rows, vector in pieces:
        for row, value in zip(rows.tolist(), boxed(vector, len(rows)), strict=True):
            values[row] = value
    return tighten(values)


def _texts_in_buffers(
    pieces: Sequence[tuple[IntArray, Vector]],
) -> list[tuple[IntArray, Vector]] | None:
    """Convert all pieces to ``ArrowTexts``; None unless the longest has no objects yet."""
    if not is_for_kernels(max([vector for _, vector in pieces], key=len)):
        return None
    converted = []
    for rows, vector in pieces:
        texts = where_present([vector], lambda some: (a := text_array(some)) and to_vector(a))
        if texts is None:
            return None
        converted.append((rows, texts))
    return converted


def _scattered_texts(pieces: Sequence[tuple[IntArray, Vector]], length: int) -> Vector:
    """``scatter`` for strings. The result is dictionary-encoded if every piece is a constant.

    That is typical of a CASE that classifies rows.
    """
    if length >= CODED_ROWS_MIN and all(len(vector) == 1 for _, vector in pieces):
        texts = TextList().add(Vector.concat([vector for _, vector in pieces]))
        codes = np.zeros(length, dtype=np.int64)
        for (rows, _), code in zip(pieces, texts.codes.tolist(), strict=True):
            codes[rows] = code
        return TextVector(codes, texts.dictionary)
    data = np.full(length, None, dtype=object)
    for rows, vector in pieces:
        data[rows] = vector.data
    return Vector(Kind.STRING, data)


def dead_entity(kind: Kind, id: int, database: str) -> GraphError:
    """The error for reading a node or relationship that this statement deleted."""
    node = kind is Kind.NODE
    name = "Node" if node else "Relationship"
    element_id = (node_element_id if node else relationship_element_id)(database, id)
    return GraphError(
        f"{name} {element_id} has been deleted, so its data can no longer be read.",
        code=ENTITY_NOT_FOUND,
    )
