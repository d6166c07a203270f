"""Adapts user-defined functions and procedures to the engine.

They are passed to ``Engine(procedures, functions)``. The caller runs their code and enforces its
timeouts. This module converts arguments to the types that a client sees (``graph.values``), and
checks that results are Cypher values. A scalar function is called once for each row. It is treated
as volatile, so its calls are neither constant-folded nor shared.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from types import NoneType
from typing import Any

from rayft.graph.authorization.rights import FUNCTION_SUFFIX, Right
from rayft.graph.cypher.functions.definition import Function, Functions
from rayft.graph.cypher.functions.descriptions import Description
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.procedure import Call, Procedure, chunk_of
from rayft.graph.errors import CypherTypeError
from rayft.graph.library.procedures.show_functions import function_row
from rayft.graph.storage.overlay import NeedsRootError, Overlay
from rayft.graph.storage.reading.recorded import RecordedReads
from rayft.graph.values import UUID, Node, NumberVector, Path, Relationship
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.references import (
    EntitySource,
    NodeRef,
    PathRef,
    RelationshipRef,
    materialise,
    tighten,
)
from rayft.graph.values.temporal.from_python import PYTHON_TEMPORALS, temporal_from_python
from rayft.graph.values.temporal.user_zones import with_engine_zone, with_user_zone
from rayft.graph.values.values import PLAIN_TYPES
from rayft.graph.values.vector import Chunk

# The number of a procedure's rows in one chunk.
_ROWS_PER_CHUNK = 1_000  # tuning only; tests vary it from 1 to 16
# Limits the nesting of a value, which may be cyclic.
_DEPTH_MAX = 100
_INTEGERS = range(-(1 << 63), 1 << 63)

# (context, arguments) -> value
ScalarCall = Callable[[Context, tuple[Any, ...]], Any]
# (call, arguments) -> rows, each with one value for each output
RowsCall = Callable[[Call, tuple[Any, ...]], Iterable[tuple[Any, ...]]]


def user_function(
    description: Description,
    least: int,
    most: int | None,
    call: ScalarCall,
    right: Right = Right.READ,
    *,
    reads_graph: bool = True,
) -> Function:
    """Wrap a user's function that takes ``least`` to ``most`` arguments (None: no maximum).

    The function is also called with null arguments.

    ``right`` is checked at each call. ``reads_graph`` says whether the function can run queries.
    """
    name = description.name
    called = name + FUNCTION_SUFFIX

    def run(context: Context, *arguments: Any) -> Any:
        context.budget.require(right, called)
        context.before_outside_effect()
        # The function's queries need a whole version of the graph, not these lighter stand-ins. The
        # error asks the engine for one.
        if reads_graph and isinstance(context.root, Overlay | RecordedReads):
            raise NeedsRootError
        values = tuple(python_value(argument, context.root) for argument in arguments)
        return context.call_once((name, values), lambda at: cypher_value(name, call(at, values)))

    return Function(
        name,
        least,
        most,
        run,
        nulls=True,
        needs_context=True,
        volatile=True,
        description=description,
    )


def user_procedure(
    name: str,
    inputs: tuple[tuple[str, str], ...],
    outputs: tuple[tuple[str, str], ...],
    call: RowsCall,
    *,
    defaults: tuple[Any, ...] = (),
    description: str = "",
    right: Right = Right.READ,
) -> Procedure:
    """Wrap a user's procedure, whose rows are streamed. See ``Procedure`` for the arguments."""

    def compute(procedure_call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
        if procedure_call.changes is not None:
            procedure_call.changes.flush()
            procedure_call.execution.context.before_outside_effect()
        values = tuple(python_value(argument, procedure_call.root) for argument in arguments)
        rows: list[list[Any]] = []
        for row in call(procedure_call, values):
            rows.append([cypher_value(name, value) for value in row])
            if len(rows) >= _ROWS_PER_CHUNK:
                yield chunk_of(outputs, rows, tighten)
                rows = []
        yield chunk_of(outputs, rows, tighten)

    return Procedure(
        name,
        inputs,
        outputs,
        compute=compute,
        defaults=defaults,
        description=description,
        right=right,
    )


def python_value(value: Any, source: EntitySource) -> Any:
    """Convert an internal value to a Python value that is safe to pass to user-defined code."""
    return _copied(materialise(value, source))


def _copied(value: Any) -> Any:
    """Deep-copy a value's lists and maps, so that a user's code cannot modify stored data."""
    kind = type(value)
    if kind is list:
        return list(value) if PLAIN_TYPES.issuperset(map(type, value)) else [*map(_copied, value)]
    if kind is dict:
        return {key: _copied(member) for key, member in value.items()}
    if kind is Node or kind is Relationship:
        return replace(value, properties=_copied(value.properties))
    if kind is Path:
        return Path(tuple(map(_copied, value.nodes)), tuple(map(_copied, value.relationships)))
    return with_user_zone(value) if kind is driver.DateTime else value


def describe_function(name: str, inputs: Sequence[str], defaults: int, text: str) -> Description:
    """Describe a user's function. ``defaults`` is the number of optional trailing ``inputs``."""
    least = len(inputs) - defaults
    arguments = [
        f"{each} {'= ... ' if place >= least else ''}:: ANY" for place, each in enumerate(inputs)
    ]
    return Description("User defined", f"{name}({', '.join(arguments)}) :: ANY", text)


def with_user_functions(
    shown: Mapping[str, Procedure], functions: Functions, columns: Sequence[str]
) -> dict[str, Procedure]:
    """Wrap the procedures behind SHOW FUNCTIONS, so that they list users' functions too."""
    rows = [_function_row(f.description, columns) for f in functions.values() if f.description]

    def wider(procedure: Procedure) -> Procedure:
        run = procedure.run
        assert run is not None
        return replace(procedure, run=lambda root, arguments: [*run(root, arguments), *rows])

    listing = ("@show functions", "@show user defined functions")
    return {name: wider(p) if name in listing and rows else p for name, p in shown.items()}


def _function_row(description: Description, columns: Sequence[str]) -> tuple[Any, ...]:
    values = dict(zip(columns, function_row(description), strict=True))
    values["isBuiltIn"] = False
    for argument in values["argumentDescription"]:
        argument.pop("default", None)  # the signature has only dots in its place
    return tuple(values.values())


def error_text(error: BaseException) -> str:
    """Format an exception from a user's code, even if its ``__str__`` fails."""
    try:
        return f"{type(error).__name__}: {error}"
    except BaseException:
        return type(error).__name__


def cypher_value(name: str, value: Any) -> Any:
    """Convert a result of the user's function or procedure ``name`` to a value of the engine.

    Raises:
        CypherTypeError: the result is not a Cypher value.
    """
    try:
        return _converted(name, value, _DEPTH_MAX)
    except CypherTypeError:
        raise
    except BaseException as error:  # the value's methods are user code, and may raise anything
        raise CypherTypeError(
            f"`{name}` returned a value that cannot be read: {error_text(error)}"
        ) from error


def _converted(name: str, value: Any, depth: int) -> Any:
    # The engine tests exact types, so subclasses such as ``np.float64`` and enums are converted.
    if isinstance(value, str):
        return str.__str__(value)  # ``str`` can give the name of an enum's member
    if isinstance(value, float):
        return float(value)
    if isinstance(value, driver.DateTime):
        return with_engine_zone(value)
    if isinstance(value, (NoneType, bool, NumberVector, UUID, driver.Point, driver.TEMPORALS)):
        return value
    if isinstance(value, int) and value in _INTEGERS:
        return int(value)
    if isinstance(value, Node):
        return NodeRef(value.id)
    if isinstance(value, Relationship):
        return RelationshipRef(value.id)
    if isinstance(value, Path):
        nodes = tuple(node.id for node in value.nodes)
        return PathRef(nodes, tuple(each.id for each in value.relationships))
    if isinstance(value, PYTHON_TEMPORALS):
        return _converted(name, temporal_from_python(value), depth)
    if isinstance(value, (bytes, bytearray)):
        return bytes(value)
    if depth and isinstance(value, (list, tuple)):
        return [_converted(name, item, depth - 1) for item in value]
    if depth and isinstance(value, Mapping) and all(isinstance(key, str) for key in value):
        return {str.__str__(key): _converted(name, item, depth - 1) for key, item in value.items()}
    if hasattr(value, "tolist"):  # NumPy's arrays and numbers
        plain = value.tolist()
        if type(plain) is not type(value):
            return _converted(name, plain, depth)
    raise CypherTypeError(
        f"`{name}` returned a value that Cypher does not support: {type(value).__name__}. "
        "Supported are null, booleans, integers of 64 bits, floats, strings, bytes, lists, maps "
        "with string keys, points, dates, times, durations, and the nodes, relationships and "
        "paths that it got."
    )
