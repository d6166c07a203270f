"""The base of code generation: rows as local variables, loops, and buffers.

Each kind of plan node has a *producer*: a context manager that opens the loops and conditions of
its node, yields the variables of the current row, and closes the loops again. The consumer of the
rows generates its own code in between (Neumann 2011, "Efficiently compiling efficient query plans
for modern hardware"). A producer yields exactly once, so no code is generated twice: a node whose
rows come from several places collects them in a ``Buffer`` first.

For example, the producer of a filter is in essence:

    with g.rows(plan.input, enclosing) as row, g.where(condition):
        yield row

Work is counted in *steps*, of which one loop iteration is one. A run with too many steps *falls
back*: it is abandoned, and the vectorized operators run the statement (``run.py``).

``program.py`` creates one ``Generator`` for a plan. Its base class, in ``source.py``, builds the
text: ``line`` appends a line, ``assign`` stores a value in a new variable, and ``block`` opens an
``if`` or a loop. A ``Row`` maps column names to the variables that hold their values.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, replace
from typing import Any

from rayft.graph.cypher.codegen.run import FIRST_STEPS, FallbackError, fall_back
from rayft.graph.cypher.codegen.source import SourceCode, tuple_of
from rayft.graph.cypher.functions.definition import Functions
from rayft.graph.cypher.plan import Plan
from rayft.graph.cypher.runtime.procedure import Procedures
from rayft.graph.values.references import NodeRef, RelationshipRef
from rayft.graph.values.vector import Kind

ENTITIES = (Kind.NODE, Kind.RELATIONSHIP)
REFERENCES = {Kind.NODE: "NodeRef", Kind.RELATIONSHIP: "RelationshipRef"}
# A loop with at most this many iterations starts without checking that it fits the step limit.
_SHORT_LOOP = 32  # tuning only; tests vary it from 0 to 16


@dataclass(frozen=True, slots=True)
class Value:
    """A value in generated code: the name of its variable or constant, and its kind.

    A NODE or RELATIONSHIP is a bare id (an integer), and a BOOL is True or False. An OBJECT is any
    value, in which entities are ``NodeRef`` or ``RelationshipRef`` objects. A value of any kind may
    be None if ``nullable`` is set.
    """

    code: str
    kind: Kind = Kind.OBJECT
    nullable: bool = True


Row = dict[str, Value]


@dataclass(frozen=True, slots=True)
class Enclosing:
    """The context in which a plan node's code is generated: outer row and stop conditions.

    ``argument`` is the outer row. ``stops`` are conditions under which no more rows are needed.
    Python cannot leave several loops at once, so each loop tests them at the end of its body.
    """

    argument: Row
    stops: tuple[str, ...] = ()

    @property
    def to_the_end(self) -> Enclosing:
        """A copy without stop conditions, for an input whose rows are all needed."""
        return Enclosing(self.argument)

    def until(self, stop: str) -> Enclosing:
        """Return a copy with one more stop condition, given as Python code."""
        return Enclosing(self.argument, (*self.stops, stop))


Producer = Callable[["Generator", Any, Enclosing], AbstractContextManager[Row]]


class Generator(SourceCode):
    """Generates the Python function for one plan."""

    def __init__(
        self,
        producer_of: Callable[[Plan], Producer],
        procedures: Procedures,
        functions: Functions,
        *,
        is_piece: bool,
        is_read_only: bool,
    ) -> None:
        super().__init__()
        self._producer_of = producer_of
        self.procedures = procedures
        self.functions = functions
        self.may_wait = self.has_operators = False  # see ``Program``
        # Whether the current rows are buffered until all writes of the enclosing subquery are done.
        self.results_wait = False
        # Whether the function runs for many rows on one overlay (``pieces.py``).
        self.is_piece = is_piece
        # Whether the graph stays the same while the function runs.
        self.is_read_only = is_read_only
        # The name of the variable that counts down the steps until the next check of the limits.
        self._steps = self.initial(str(FIRST_STEPS))

    def rows(self, plan: Plan, enclosing: Enclosing) -> AbstractContextManager[Row]:
        """Open a plan's loops. Code generated inside the block runs once for each of its rows."""
        return self._producer_of(plan)(self, plan, enclosing)

    def collected(self, plan: Plan, enclosing: Enclosing) -> Buffer:
        """Generate code that collects all rows of a plan."""
        buffer = Buffer(self, enclosing)
        with self.rows(plan, enclosing.to_the_end) as row:
            buffer.append(row)
        return buffer

    # loops

    @contextmanager
    def loop(
        self, targets: str, items: str, stops: tuple[str, ...] = (), sized: str | None = None
    ) -> Iterator[None]:
        """Generate a loop that charges one step of the work budget for each iteration.

        ``sized`` is the code of a collection with the same length as ``items``.
        """
        if sized is not None and not stops:
            self.line(f"if len({sized}) > {_SHORT_LOOP}: run.expect({sized})")
        with self.plain_loop(targets, items, stops):
            self.charge(1)
            yield

    @contextmanager
    def plain_loop(self, targets: str, items: str, stops: tuple[str, ...] = ()) -> Iterator[None]:
        """Generate a loop that charges no steps, for items whose work was already charged."""
        with self.block(f"for {targets} in {items}"):
            yield
            if stops:
                self.line(f"if {' or '.join(stops)}: break")

    def charge(self, steps: int | str) -> None:
        """Generate code that charges ``steps`` to the run's budget of work."""
        left = self._steps
        self.line(f"if ({left} := {left} - ({steps})) < 0: {left} = run.refill({left})")

    @property
    def used_steps(self) -> str:
        """The code for the number of steps that the run has taken so far."""
        return f"run.steps - {self._steps}"

    def settle_steps(self) -> None:
        """Generate code that subtracts the granted but unused steps from the run's work count."""
        self.line(f"run.steps -= {self._steps}")

    def fall_back_if(self, condition: str) -> None:
        """Generate code that abandons the run if the Python ``condition`` holds."""
        self.line(f"if {condition}: {self.call(fall_back)}")

    @contextmanager
    def where(self, *conditions: str) -> Iterator[None]:
        """Open a block whose code runs only if all conditions hold. There may be none."""
        if not conditions:
            yield
            return
        with self.block(f"if {' and '.join(conditions)}"):
            yield

    def where_present(self, *values: Value) -> AbstractContextManager[None]:
        """Open a block whose code runs only if none of the values is null."""
        return self.where(*[f"{value.code} is not None" for value in values if value.nullable])

    # values

    def accessor(self, method: str, *arguments: Any) -> str:
        """Return a variable for ``graph.method(*arguments)``, which is called once per run.

        The method belongs to ``SingleReads``, and returns an accessor such as a property reader.
        """
        return self.hoisted(f"graph.{method}({', '.join(map(self.constant, arguments))})")

    def unless_null(self, code: str, *values: Value) -> str:
        """Wrap ``code`` in an expression that is None if one of ``values`` is null."""
        nulls = [f"{value.code} is None" for value in values if value.nullable]
        return f"(None if {' or '.join(nulls)} else {code})" if nulls else code

    def boxed(self, value: Value) -> str:
        """Return the code for a value, wrapping a bare id in a node or relationship reference."""
        if value.kind not in ENTITIES:
            return value.code
        return self.unless_null(f"{REFERENCES[value.kind]}({value.code})", value)

    def entity(self, value: Value, kind: Kind) -> Value:
        """Generate code that converts a node or relationship, or null, to its bare id."""
        if value.kind is kind:
            return value
        code = self.call(_bare_id, self.boxed(value), REFERENCES[kind])
        return Value(self.assign(code), kind)


def _bare_id(value: Any, expected: type[NodeRef | RelationshipRef]) -> int | None:
    if value is None:
        return None
    if type(value) is not expected:
        raise FallbackError
    entity_id: int = value.id
    return entity_id


class Buffer:
    """A list of rows in generated code, as tuples without the outer row's columns."""

    def __init__(self, generator: Generator, enclosing: Enclosing) -> None:
        self._generator = generator
        self._outer_variables = {value.code for value in enclosing.argument.values()}
        self.name = generator.assign("[]")
        # The row that was appended, and the names of the variables that each tuple stores.
        self._row: Row = {}
        self._stored_variables: list[str] = []

    def append(self, row: Row) -> None:
        """Generate code that appends the row. Call this only once for each buffer."""
        self._row = row
        codes = dict.fromkeys(value.code for value in row.values())
        self._stored_variables = [code for code in codes if code not in self._outer_variables]
        self._generator.line(f"{self.name}.append({tuple_of(self._stored_variables)})")

    def place_of(self, name: str) -> int | None:
        """The position of a column in the buffer's tuples; None if it is the outer row's."""
        code = self._row[name].code
        return self._stored_variables.index(code) if code in self._stored_variables else None

    @contextmanager
    def rows(self, stops: tuple[str, ...] = (), items: str | None = None) -> Iterator[Row]:
        """Generate a loop over the buffered rows, or over the subset that ``items`` computes."""
        generator = self._generator
        names: Mapping[str, str] = {code: generator.local() for code in self._stored_variables}
        with generator.loop(tuple_of(names.values()), items or self.name, stops):
            yield {
                name: replace(value, code=names.get(value.code, value.code))
                for name, value in self._row.items()
            }
