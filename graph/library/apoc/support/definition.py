"""How functions and procedures of APOC are declared: a signature, a text and a Python function::

    SPACE = Namespace()

    @SPACE.function("apoc.coll.max(coll :: LIST<ANY>) :: ANY", "The greatest element of a list.")
    def greatest(coll): ...

    @SPACE.procedure("apoc.create.node(labels :: LIST<STRING>, props :: MAP) :: (node :: NODE)",
                     "Creates a node.", writes=True)
    def node(call, labels, props):
        yield (call.changes.create_node(labels, props),)

SHOW FUNCTIONS and SHOW PROCEDURES show the signature as it is written; the arguments' number, types
and defaults are parsed from it. Implementations get the engine's internal values, with references
for nodes, relationships and paths. Where a MAP is declared, they get a map.

Each decorator of ``Namespace`` wraps the implementation in a function that fills in defaults,
checks the arguments' types, and turns a ``ValueError`` into the error that APOC would raise.
"""

import ast
import re
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.functions.definition import Function, VectorImplementation
from rayft.graph.cypher.functions.demands import (
    admit,
    demand_of,
)
from rayft.graph.cypher.functions.descriptions import Description
from rayft.graph.cypher.runtime.procedure import Call, Procedure
from rayft.graph.errors import CypherArgumentError, CypherTypeError, GraphError
from rayft.graph.library.apoc.support.values import properties_in
from rayft.graph.values import Node, Relationship
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef
from rayft.graph.values.semantics import type_name

FAILED = "Neo.ClientError.Procedure.ProcedureCallFailed"
_ARGUMENT_SEPARATOR: Final = re.compile(r", (?=\w+ (?:=|::) )")
_CHECKED_COMBINATIONS_MAX = 64
_KEYWORD_VALUES = {"null": None, "true": True, "false": False}
_KINDS = ("BOOLEAN", "FLOAT", "INTEGER", "MAP", "NODE", "PATH", "RELATIONSHIP", "STRING")
_NODE = (NodeRef, Node)
_RELATIONSHIP = (RelationshipRef, Relationship)
_TYPES: dict[str, tuple[type, ...]] = {
    "BOOLEAN": (bool,),
    "BYTEARRAY": (bytes, bytearray),
    "FLOAT": (float, int),
    "INTEGER": (int,),
    "INTEGER | FLOAT": (int, float),
    "MAP": (dict, *_NODE, *_RELATIONSHIP),
    "NODE": _NODE,
    "PATH": (PathRef,),
    "RELATIONSHIP": _RELATIONSHIP,
    "STRING": (str,),
}
# List elements of exactly these classes need no further check.
_ELEMENT_CLASSES = {
    name: {*classes, type(None)} for name, classes in (*_TYPES.items(), ("LIST<ANY>", (list,)))
}


class _Arguments:
    """The names, types and defaults of a signature's arguments.

    ``text`` is the part in parentheses, such as ``coll :: LIST<ANY>, limit = -1 :: INTEGER``.
    """

    def __init__(self, name: str, text: str) -> None:
        self.function = name
        self.names: list[str] = []
        self.types: list[str] = []
        self.defaults: list[Any] = []
        if text:
            for argument in _ARGUMENT_SEPARATOR.split(text):
                name_and_default, _, kind = argument.rpartition(" :: ")
                argument_name, _, default = name_and_default.partition(" = ")
                self.names.append(argument_name)
                self.types.append(kind)
                if default:
                    self.defaults.append(_default(default))
                assert default or not self.defaults, f"{name}: {argument_name} needs a default"
        self.most = len(self.names)
        self.least = self.most - len(self.defaults)
        # The positions of the arguments for which an entity may stand in for a map.
        self.maps = [at for at, kind in enumerate(self.types) if kind in ("MAP", "LIST<MAP>")]
        # The combinations of classes that have passed the checks. Only elements can still be wrong.
        self._checked_combinations: set[tuple[type, ...]] = set()
        self._typed_lists = [
            (place, kind)
            for place, kind in enumerate(self.types)
            if kind.startswith("LIST<") and kind != "LIST<ANY>"
        ]

    def complete(self, values: tuple[Any, ...]) -> list[Any]:
        """Check the arguments' types, and append the defaults of omitted ones.

        Raises:
            CypherTypeError: a value has another type than the signature says.
        """
        arguments: list[Any] = list(values)
        missing = len(self.names) - len(arguments)
        if missing:
            arguments += self.defaults[-missing:]
        is_known = tuple(map(type, arguments)) in self._checked_combinations
        for index, declared in self._typed_lists if is_known else enumerate(self.types):
            wrong = _mistyped_value(arguments[index], declared)
            if wrong is not None:
                within = "" if wrong is arguments[index] else "a List with "
                raise CypherTypeError(
                    f"Type mismatch: `{self.names[index]}` of {self.function} must be "
                    f"{declared} but was {within}{type_name(wrong)}."
                )
            if declared == "FLOAT" and arguments[index] is not None:
                arguments[index] = float(arguments[index])
        if not is_known and len(self._checked_combinations) < _CHECKED_COMBINATIONS_MAX:
            self._checked_combinations.add(tuple(map(type, arguments)))
        return arguments

    def with_maps(self, values: tuple[Any, ...], source: Any) -> list[Any]:
        """Like ``complete``, but replace an entity given for a MAP argument by its properties.

        ``source`` is the context of a function, or the call of a procedure.
        """
        arguments = self.complete(values)
        for index in self.maps:
            arguments[index] = _as_map(arguments[index], source)
        return arguments


def _as_map(value: Any, source: Any) -> Any:
    if value is None or isinstance(value, dict):
        return value
    if isinstance(value, (*_NODE, *_RELATIONSHIP)):
        is_writing = isinstance(source, Call) and source.changes is not None
        return properties_in(source.changes.root_of(value) if is_writing else source.root, value)
    return [each if type(each) is dict else _as_map(each, source) for each in value]


def _mistyped_value(value: Any, declared: str) -> Any:
    """Return the value or first list element that violates the declared type, else None.

    Null fits every type. Durations and points are Python tuples, but do not count as lists.
    """
    if value is None or declared == "ANY":
        return None
    if declared.startswith("LIST<"):
        if not isinstance(value, list) and type(value) is not tuple:
            return value
        inner = declared[5:-1]
        if inner == "ANY" or _ELEMENT_CLASSES.get(inner, set()).issuperset(map(type, value)):
            return None
        misfits = (_mistyped_value(element, inner) for element in value)
        return next((each for each in misfits if each is not None), None)
    types = _TYPES[declared]
    fits = isinstance(value, types) and (type(value) is not bool or bool in types)
    return None if fits else value


def _default(text: str) -> Any:
    return _KEYWORD_VALUES[text] if text in _KEYWORD_VALUES else ast.literal_eval(text)


class Collected(NamedTuple):
    """An aggregating function that collects the arguments of all rows, and then reduces them."""

    least: int
    most: int
    complete: Callable[[tuple[Any, ...]], list[Any]]
    value: Callable[[list[list[Any]]], Any]


class Namespace:
    """Registers one module's functions (keyed by lower-case name), aggregates and procedures."""

    def __init__(self) -> None:
        self.functions: dict[str, Function] = {}
        self.aggregates: dict[str, Collected] = {}
        self.descriptions: list[Description] = []
        self.procedures: dict[str, Procedure] = {}
        # The raw implementations by name, from which Memgraph's aliases are declared. ``sources``
        # has the functions with their options, and ``steps`` has the procedures.
        self.sources: dict[str, tuple[Callable[..., Any], dict[str, Any]]] = {}
        self.steps: dict[str, Callable[..., Any]] = {}

    def function[AnyFunction: Callable[..., Any]](
        self,
        signature: str,
        text: str,
        *,
        nulls: bool = False,
        context: bool = False,
        reads_graph: bool = True,
        volatile: bool = False,
        asserts: bool = False,
        vector: VectorImplementation | None = None,
        kernel: str = "",
    ) -> Callable[[AnyFunction], AnyFunction]:
        """Declare a function.

        Args:
            nulls: call it even if its first argument is null. By default, that gives null.
            context: its first parameter is the ``Context`` of the run.
            reads_graph: it may read the graph through that context.
            volatile: two calls may give different results.
            asserts: its purpose is to fail for some rows.
            vector: its vectorized implementation, which gets the arguments unchecked.
            kernel: the name of its kernel in ``functions/kernels.py``.
        """
        name, _, rest = signature.partition("(")
        arguments = _Arguments(name, rest.rpartition(") :: ")[0])

        def decorate(implementation: AnyFunction) -> AnyFunction:
            demand = demand_of(implementation)

            def run(context_: Any, *values: Any) -> Any:
                if values and values[0] is None and not nulls:
                    return None
                complete = arguments.with_maps(values, context_)
                if demand is not None:
                    admit(demand, complete, context_)
                try:
                    if context:
                        return implementation(context_, *complete)
                    return implementation(*complete)
                except _FAILURES as error:
                    raise _client_error(name, complete, error) from error

            assert name.lower() not in self.functions, f"{name} is declared twice"
            # Neo4j shows default strings without quotes.
            shown = re.sub(r"= '([^']*)' ::", r"= \1 ::", signature)
            description = Description("", shown, text)
            self.descriptions.append(description)
            options: dict[str, Any] = {
                "nulls": nulls,
                "context": context,
                "volatile": volatile,
                "vector": vector,
            }
            options |= {"reads_graph": reads_graph, "kernel": kernel}
            self.sources[name] = implementation, options
            self.functions[name.lower()] = Function(
                name,
                arguments.least,
                arguments.most,
                run,
                nulls=True,
                needs_context=True,
                volatile=volatile,
                vector=vector,
                reads="graph" if (context and reads_graph) or arguments.maps else None,
                asserts=asserts,
                kernel=kernel,
            )
            return implementation

        return decorate

    def aggregate[AnyFunction: Callable[..., Any]](
        self, signature: str, text: str
    ) -> Callable[[AnyFunction], AnyFunction]:
        """Declare an aggregating function: it gets the arguments of all rows of a group."""
        name, _, rest = signature.partition("(")
        arguments = _Arguments(name, rest.rpartition(") :: ")[0])

        def complete(values: tuple[Any, ...]) -> list[Any]:
            """Complete a row's arguments. An optional one that is null gets its default."""
            row = arguments.complete(values)
            for place, default in enumerate(arguments.defaults, arguments.least):
                if row[place] is None:
                    row[place] = default
            return row

        def decorate(implementation: AnyFunction) -> AnyFunction:
            def value(rows: list[list[Any]]) -> Any:
                try:
                    return implementation(rows)
                except _FAILURES as error:
                    raise _client_error(name, rows, error) from error

            found = Collected(arguments.least, arguments.most, complete, value)
            self.aggregates[name.lower()] = found
            self.descriptions.append(Description("Aggregating", signature, text))
            return implementation

        return decorate

    def procedure[AnyFunction: Callable[..., Any]](
        self,
        signature: str,
        text: str,
        *,
        writes: bool = False,
        right: Right = Right.READ,
        gives_chunks: bool = False,
    ) -> Callable[[AnyFunction], AnyFunction]:
        """Declare a procedure whose implementation takes ``(call, *arguments)`` and yields rows.

        Rows are tuples, or chunks of columns if ``gives_chunks`` is set.
        """
        head, _, result = signature.partition(") :: (")
        name, _, inner = head.rstrip(")").partition("(")
        arguments = _Arguments(name, inner)
        columns = _Arguments(name, result.removesuffix(")"))
        outputs = tuple(zip(columns.names, map(_kind, columns.types), strict=True))

        def decorate(implementation: AnyFunction) -> AnyFunction:
            def rows(call: Call, values: tuple[Any, ...]) -> Iterator[Any]:
                complete = arguments.with_maps(values, call)
                try:
                    yield from implementation(call, *complete) or ()
                except _FAILURES as error:
                    raise _client_error(name, complete, error) from error

            assert name not in self.procedures, f"{name} is declared twice"
            self.steps[name] = implementation
            self.procedures[name] = Procedure(
                name,
                tuple(zip(arguments.names, map(_kind, arguments.types), strict=True)),
                outputs,
                rows=None if gives_chunks else rows,
                compute=rows if gives_chunks else None,
                defaults=tuple(arguments.defaults),
                description=text,
                writes=writes,
                right=right,
            )
            return implementation

        return decorate


def _kind(type: str) -> str:
    """Translate a Cypher type such as ``LIST<NODE>`` to the engine's name, ``list of node``."""
    if type.startswith("LIST<"):
        inner = _kind(type[5:-1])
        return "list" if inner == "any" else f"list of {inner}"
    return type.lower() if type in _KINDS else "any"


def failure(message: str) -> GraphError:
    """Build a ProcedureCallFailed error."""
    return CypherArgumentError(message, code=FAILED)


# The exceptions that an implementation raises for an invalid argument. The last two come from nulls
# and from values in maps, whose types the signature does not check.
_FAILURES = (ValueError, ArithmeticError, TypeError, AttributeError)


def _client_error(name: str, arguments: list[Any], error: Exception) -> Exception:
    """Translate a procedure's exception for the client. Internal errors stay as they are."""
    if isinstance(error, (ValueError, ArithmeticError)):
        return failure(f"Failed to invoke `{name}`: {error}")
    parts = list(_nested_values(arguments, set()))
    if any(part is None for part in parts):
        return failure(f"Failed to invoke `{name}`: a required argument is null.")
    if any(isinstance(part, dict) and part for part in parts):
        return failure(f"Failed to invoke `{name}`: a map has a value of a wrong type ({error}).")
    return error


def _nested_values(value: Any, seen: set[int]) -> Iterator[Any]:
    """Yield a value and everything nested in it. A shared list or map is visited once."""
    yield value
    if type(value) in (list, tuple, dict) and id(value) not in seen:
        seen.add(id(value))
        for part in value.values() if type(value) is dict else value:
            yield from _nested_values(part, seen)
