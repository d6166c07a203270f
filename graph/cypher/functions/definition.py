"""The definition of a built-in function, and of a family of functions.

A family is a module with ``FAMILY = Family(category)`` and functions added by decorator::

    @FAMILY.add("left(original :: STRING, length :: INTEGER) :: STRING", "The first characters.")
    def left(value, length): ...

The number of arguments, their static types and the row of SHOW FUNCTIONS all follow from this one
signature. An implementation takes Cypher values (references for nodes and relationships) and gives
one; it is called once per row. ``vector`` may hold a second implementation for whole vectors, which
gives ``None`` where it does not apply. Unless ``nulls`` says otherwise a null argument makes the
result null without a call.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Literal, TypedDict, Unpack

from msgspec import Struct

from rayft.graph import gql
from rayft.graph.cypher.functions.demands import Demand, admit, demand_of
from rayft.graph.cypher.functions.descriptions import Description
from rayft.graph.cypher.functions.signatures import Declaration, TypeRules
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.errors import CypherArgumentError, CypherTypeError
from rayft.graph.values import semantics
from rayft.graph.values.vector import Kind, Vector

Implementation = Callable[..., Any]
# (context, arguments, length) -> result or None where the fast path does not apply. An argument may
# be a constant of length 1.
VectorImplementation = Callable[[Context, Sequence[Vector], int], Vector | None]

Reads = Literal["key", "label", "type", "graph"]


class Function(Struct, frozen=True):
    """The definition of a scalar function. A ``max_args`` of None means no limit."""

    name: str
    min_args: int
    max_args: int | None
    implementation: Implementation
    # The implementation handles null arguments itself.
    nulls: bool = False
    # The first argument of the implementation is the Context.
    needs_context: bool = False
    # Two calls may give different results, so a call is never folded into a constant.
    volatile: bool = False
    vector: VectorImplementation | None = None
    # What the function may read of its entity arguments: any property (``key``), any ``label``, or
    # relationships of any ``type``. With ``graph``, the default, it may read the whole graph.
    reads: Reads | None = "graph"
    # The result depends on how often the function was called before, as for ``counter``.
    has_state: bool = False
    # The function exists to raise errors, as ``assert`` does. So the planner must evaluate it on
    # exactly the rows that reach it in the query as written.
    asserts: bool = False
    # Set only for a user's function. A built-in function is described by its family.
    description: Description | None = None
    # The name of a kernel in ``kernels.py``, which is tried first for a long column.
    kernel: str = ""


Functions = Mapping[str, Function]


class _Options(TypedDict, total=False):
    """The optional parts of a declaration."""

    # The category in SHOW FUNCTIONS, if it is not that of the family.
    category: str
    # Further names with the same signature and text.
    aliases: Sequence[str]
    # Further names, which SHOW FUNCTIONS lists as deprecated.
    older_names: Sequence[str]
    # The successor of a deprecated function.
    replaced_by: str
    rules: TypeRules | None
    # How many arguments may follow those of the signature; None for any number.
    extra_args: int | None


class Family:
    """The functions of one module, keyed by lower-case name.

    A name that begins with ``@`` is internal: it needs no text, and SHOW FUNCTIONS omits it.
    """

    def __init__(self, category: str = "") -> None:
        self._category = category
        self.functions: dict[str, Function] = {}
        self.declarations: dict[str, Declaration] = {}
        self.descriptions: list[Description] = []

    def declare(self, signature: str, text: str, **options: Unpack[_Options]) -> list[Declaration]:
        """Declare a signature without an implementation. Return a declaration for each name."""
        name, _, rest = signature.partition("(")
        category = options.get("category", self._category)
        descriptions = [Description(category, signature, text, options.get("replaced_by"))]
        aliases = options.get("aliases", ())
        descriptions += [Description(category, f"{alias}({rest}", text) for alias in aliases]
        for older in options.get("older_names", ()):
            remark = f"An older name of {name}."
            descriptions.append(Description(category, f"{older}({rest}", remark, name))
        if not name.startswith("@"):
            self.descriptions += descriptions
        rules = options.get("rules") or TypeRules()
        declared = [Declaration(each, rules, options.get("extra_args", 0)) for each in descriptions]
        for declaration in declared:
            key = declaration.description.name.lower()
            assert key not in self.declarations, f"{key} is defined twice"
            self.declarations[key] = declaration
        return declared

    def add[ImplementationT: Implementation](
        self,
        signature: str,
        text: str = "",
        *,
        nulls: bool = False,
        needs_context: bool = False,
        volatile: bool = False,
        vector: VectorImplementation | None = None,
        kernel: str = "",
        reads: Reads | None = "graph",
        has_state: bool = False,
        asserts: bool = False,
        **options: Unpack[_Options],
    ) -> Callable[[ImplementationT], ImplementationT]:
        """Declare a function and register its implementation, as a decorator.

        ``Function`` explains the flags. Only a function with a context can read the graph.
        """
        declared = self.declare(signature, text, **options)
        min_args, max_args = declared[0].arity()

        def decorate(implementation: ImplementationT) -> ImplementationT:
            demand = demand_of(implementation)
            assert not (demand and needs_context), "a function with a context asks its budget"
            call = implementation if demand is None else _with_memory_check(implementation, demand)
            has_context = needs_context or demand is not None
            for declaration in declared:
                name = declaration.description.name
                self.functions[name.lower()] = Function(
                    name,
                    min_args,
                    max_args,
                    call,
                    nulls,
                    has_context,
                    volatile,
                    vector,
                    reads if needs_context else None,
                    has_state,
                    asserts,
                    kernel=kernel,
                )
            return implementation

        return decorate


def _with_memory_check(implementation: Implementation, demand: Demand) -> Implementation:
    """Wrap a function so that it first checks the memory that ``demand`` estimates for the call."""

    def call(context: Context, *arguments: Any) -> Any:
        admit(demand, arguments, context)
        return implementation(*arguments)

    return call


def of_column(
    form: Callable[[Context, Vector], Vector | None], *kinds: Kind
) -> VectorImplementation:
    """Use ``form`` if the only argument has a value for each row, and is of one of ``kinds``."""

    def vector(context: Context, arguments: Sequence[Vector], length: int) -> Vector | None:
        column = arguments[0]
        applies = column.kind in kinds and len(column) == length and len(arguments) == 1
        return form(context, column) if applies else None

    return vector


def wrong_type(
    function: str, expected: str, value: Any, diagnostics: gql.Diagnostics = gql.WRONG_ARGUMENT_TYPE
) -> CypherTypeError:
    """The error for an argument of the wrong type."""
    return CypherTypeError(
        f"Invalid input for function `{function}()`: expected {expected} but was "
        f"{semantics.type_name(value)}.",
        diagnostics=diagnostics,
    )


def expect_int(function: str, value: Any) -> int:
    """Return a function's argument if it is an Integer, or raise a type error."""
    if type(value) is not int:
        raise wrong_type(function, "an Integer", value)
    return value


def expect_whole(function: str, value: Any) -> int:
    """Check that an argument is a finite number, and return it truncated to an Integer."""
    number = expect_number(function, value)
    if not math.isfinite(number):
        raise argument_error(function, f"the number must be finite but was {number}.")
    return int(number)


def expect_not_negative(
    function: str, what: str, value: Any, diagnostics: gql.Diagnostics = gql.ARGUMENT_OUT_OF_RANGE
) -> int:
    """Like ``expect_whole``, but refuse a negative number. ``what`` names the argument."""
    number = expect_whole(function, value)
    if number < 0:
        text = f"the {what} must not be negative but was {number}."
        raise argument_error(function, text, diagnostics)
    return number


def expect_number(function: str, value: Any) -> float:
    """Return a function's argument if it is an Integer or Float, or raise a type error."""
    if type(value) is not int and type(value) is not float:
        raise wrong_type(function, "a Number", value)
    return float(value) if type(value) is float else value


def expect_string(function: str, value: Any) -> str:
    """Return a function's argument if it is a String, or raise a type error."""
    if not isinstance(value, str):
        raise wrong_type(function, "a String", value)
    return value


def expect_list(function: str, value: Any) -> Sequence[Any]:
    """Return a function's argument if it is a List, or raise a type error."""
    if not isinstance(value, list) and type(value) is not tuple:
        raise wrong_type(function, "a List", value)
    found: Sequence[Any] = value
    return found


def argument_error(
    function: str, what: str, diagnostics: gql.Diagnostics = gql.DEFAULT
) -> CypherArgumentError:
    """The error for an argument of the right type that the function cannot take."""
    return CypherArgumentError(
        f"Invalid input for function `{function}()`: {what}", diagnostics=diagnostics
    )
