"""Generates code for expressions: an assignment per operation, and ``if`` for conditionals.

The generated code calls the same scalar functions as the vectorized operators, so both have the
same semantics. If a value is invalid, the run falls back to the operators, which report the error.
An expression for which no code is generated is evaluated in its vectorized form, on a chunk of one
row.

A function that takes the ``Generator`` ``g`` runs when code is generated. It appends lines to
``g``, and returns a ``Value``: the name of the variable with the result. The other functions are
called by the generated code, at run time. Nodes and relationships are bare ids in variables, and
are *boxed* as ``NodeRef`` or ``RelationshipRef`` objects where any value may appear. A *piece* is a
batch of rows of a large write (``pieces.py``).

For example, ``n.age IS NULL`` becomes two lines such as ``v3 = v1(v2)`` and ``v4 = v3 is None``,
where ``v1`` reads the property and ``v2`` is the node's id. ``evaluate`` is the entry point, and
``_GENERATORS`` has a function for each type of expression.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any

from rayft.graph.cypher import syntax
from rayft.graph.cypher.algebra.effects import is_random, reads_structure
from rayft.graph.cypher.codegen.chunks import chunk_of
from rayft.graph.cypher.codegen.generator import ENTITIES, Generator, Row, Value
from rayft.graph.cypher.codegen.run import FallbackError, FunctionRun, fall_back
from rayft.graph.cypher.codegen.shared_values import LastResult
from rayft.graph.cypher.codegen.source import tuple_of
from rayft.graph.cypher.expressions import collections
from rayft.graph.cypher.expressions.comparison import (
    COMPARED_AS_IN_PYTHON,
    SCALAR_COMPARISONS,
    STRING_TESTS,
)
from rayft.graph.cypher.expressions.element_ids import numbers_asked
from rayft.graph.cypher.expressions.expressions import (
    compile_expression,
    is_element_id,
)
from rayft.graph.cypher.expressions.labels import given_names
from rayft.graph.cypher.expressions.lambdas import quantify
from rayft.graph.cypher.expressions.membership import MemberSet, is_member
from rayft.graph.cypher.expressions.regex import matches_regex
from rayft.graph.cypher.functions.registry import find_function
from rayft.graph.cypher.runtime.evaluation import CASE_COLUMN, LARGE_VALUE, Compiled, Scope
from rayft.graph.cypher.runtime.value_arithmetic import INT_MAX, INT_MIN, SCALAR_OPERATORS, negate
from rayft.graph.cypher.runtime.value_types import conforms
from rayft.graph.cypher.syntax.trees import junction_operands, variables_in, walk
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.references import ColumnarValue, boxed, has_references
from rayft.graph.values.semantics import as_list, equals
from rayft.graph.values.vector import Kind

_NULL = Value("None")
_PYTHON_OPERATORS = {"=": "==", "<>": "!="}
# The types whose values can be long.
_SIZED_TYPES = frozenset((str, list))
# A longer string or list parameter makes the run fall back to the operators, because even one
# function call on it would take too long for a small statement.
_PARAMETER_LENGTH_MAX = 65_536  # tuning only; tests vary it from 0 to 16
# The cost of evaluating an expression in its vectorized form, in steps (loop iterations).
_VECTORIZED_STEPS = 30
_LOOPS = (syntax.ListComprehension, syntax.Quantifier, syntax.Reduce)


def evaluate(g: Generator, expression: syntax.Expression, row: Row) -> Value:
    """Generate code that evaluates an expression for the current row, and return its ``Value``."""
    generate = _GENERATORS.get(type(expression), _vectorized)
    # Inside a loop, compute an expression without variables only once.
    if g.repeats and not isinstance(expression, _LEAVES) and _is_constant(g, expression):
        for part in walk(expression):
            if isinstance(part, syntax.Parameter):
                g.hoisted(g.call(_refuse_entities, _parameter(g, part, row).code))
        return _compute_once(g, lambda: generate(g, expression, row))
    if not g.is_piece or not (operands := _shared_operands(g, expression, row)):
        return generate(g, expression, row)
    # Rows of a piece often hold the same list. Reuse the result while the operands stay the same.
    last = g.initial(g.call(LastResult))
    with g.where(f"not {last}.holds_for({', '.join(operands)})"):
        value = generate(g, expression, row)
        g.line(f"{last}.value = {value.code}")
    return Value(g.assign(f"{last}.value"), value.kind, value.nullable)


def _shared_operands(g: Generator, expression: syntax.Expression, row: Row) -> list[str]:
    """The code of all that an expression depends on, if it may loop over a list that rows share."""
    is_of_library = isinstance(expression, syntax.FunctionCall) and "." in expression.name
    if not is_of_library and not isinstance(expression, _LOOPS):
        return []
    parts = [*walk(expression)]
    values = [row[name] for name in sorted(variables_in(expression)) if name in row]
    calls_user_function = any(
        type(part) is syntax.FunctionCall and part.name in g.functions for part in parts
    )
    if calls_user_function or is_random(expression) or reads_structure(expression):
        return []
    if syntax.CaseSubject in map(type, parts) or any(value.kind in ENTITIES for value in values):
        return []
    values += [_parameter(g, part, row) for part in parts if isinstance(part, syntax.Parameter)]
    return [value.code for value in values]


def evaluate_boxed(g: Generator, expression: syntax.Expression, row: Row) -> str:
    """Like ``evaluate``, but return code in which entities are references and not bare ids."""
    return g.boxed(evaluate(g, expression, row))


def condition(g: Generator, predicate: syntax.Expression, row: Row) -> str:
    """Generate code for a predicate, and return a Python condition for keeping the row."""
    value = evaluate(g, predicate, row)
    return value.code if value.kind is Kind.BOOL else g.call(_filter_accepts, g.boxed(value))


def _filter_accepts(value: Any) -> bool:
    """Whether a filter keeps a row for this value. A list counts as true unless it is empty."""
    if value is not None and type(value) is not bool and type(value) is not list:
        raise FallbackError
    return bool(value)


def _is_constant(g: Generator, expression: syntax.Expression) -> bool:
    """Whether an expression has the same value for all rows of a run."""
    for part in walk(expression):
        calls_user_function = isinstance(part, syntax.FunctionCall) and part.name in g.functions
        if calls_user_function or isinstance(part, (syntax.Variable, syntax.CaseSubject)):
            return False
    return not is_random(expression) and not reads_structure(expression)


def _refuse_entities(parameter: Any) -> None:
    """Fall back to the operators if a parameter contains nodes or relationships.

    A write may change those entities, so an expression over the parameter is not a constant.
    """
    if type(parameter) not in COMPARED_AS_IN_PYTHON and has_references((parameter,)):
        raise FallbackError


def _compute_once(g: Generator, compute: Callable[[], Value]) -> Value:
    """Generate code that computes a constant at its first use, and then reuses the value."""
    with g.once() as name:
        value = compute()
        g.line(f"{name} = {value.code}")
    return Value(name, value.kind, value.nullable)


def _assign_and_charge(g: Generator, code: str) -> Value:
    """Assign ``code`` to a variable, and charge the run's memory for a long string or list."""
    name = g.assign(code)
    long = f"type({name}) in {g.constant(_SIZED_TYPES)} and len({name}) > {LARGE_VALUE}"
    g.line(f"if {long}: run.hold({name})")
    return Value(name)


def _vectorized(g: Generator, expression: syntax.Expression, row: Row) -> Value:
    """Generate a call of the expression's vectorized form, for a chunk of one row."""
    names = [name for name in (*sorted(variables_in(expression)), CASE_COLUMN) if name in row]
    kinds = {name: row[name].kind if row[name].kind in ENTITIES else None for name in names}
    compiled = compile_expression(expression, Scope(kinds, g.functions))
    g.charge(_VECTORIZED_STEPS)
    values = tuple_of(row[name].code for name in names)
    code = g.call(_evaluate_one_row, "run", g.constant(compiled), g.constant(kinds), values)
    return Value(g.assign(code))


def _evaluate_one_row(
    run: FunctionRun, compiled: Compiled, kinds: dict[str, Kind | None], values: tuple[Any, ...]
) -> Any:
    return boxed(compiled.evaluate(chunk_of(kinds, [values]), run.context))[0]


# leaves and access


def _literal(g: Generator, expression: syntax.Literal, row: Row) -> Value:
    if expression.value is None:
        return _NULL
    kind = Kind.BOOL if type(expression.value) is bool else Kind.OBJECT
    return Value(g.constant(expression.value), kind, nullable=False)


def _parameter(g: Generator, expression: syntax.Parameter, row: Row) -> Value:
    return Value(
        g.hoisted(g.call(_checked_parameter, f"parameters[{g.constant(expression.name)}]"))
    )


def _checked_parameter(value: Any) -> Any:
    """Return a parameter's value, or fall back if generated code cannot handle it."""
    cls = type(value)
    if cls is int and not INT_MIN <= value <= INT_MAX:
        raise FallbackError
    if cls is ListVector or cls is ColumnarValue:
        raise FallbackError
    if cls in _SIZED_TYPES and len(value) > _PARAMETER_LENGTH_MAX:
        raise FallbackError
    return value


def _property(g: Generator, expression: syntax.Property, row: Row) -> Value:
    return _property_of(g, evaluate(g, expression.subject, row), expression.key)


def _property_of(g: Generator, subject: Value, key: str) -> Value:
    if subject.kind in ENTITIES:
        read = g.accessor(
            "node_reader" if subject.kind is Kind.NODE else "relationship_reader", key
        )
        return Value(g.assign(g.unless_null(f"{read}({subject.code})", subject)))
    value = subject.code
    name = g.constant(key)
    other = f"run.property_of({value}, {name})"
    return Value(g.assign(f"{value}.get({name}) if type({value}) is dict else {other}"))


def _index(g: Generator, expression: syntax.Index, row: Row) -> Value:
    subject, index = (evaluate_boxed(g, e, row) for e in (expression.subject, expression.index))
    return Value(g.assign(g.call(collections.element_of, subject, index, "run.context")))


def _slice(g: Generator, expression: syntax.Slice, row: Row) -> Value:
    parts = [
        g.constant(collections.OPEN_END) if part is None else evaluate_boxed(g, part, row)
        for part in (expression.subject, expression.start, expression.stop)
    ]
    return _assign_and_charge(g, g.call(collections.slice_of, *parts))


def _label_predicate(
    g: Generator, expression: syntax.HasLabels | syntax.MatchesLabels, row: Row
) -> Value:
    """Generate a test of a node's labels, or of a relationship's type."""
    term: syntax.LabelTerm
    if isinstance(expression, syntax.HasLabels):
        term = syntax.LabelJunction("&", tuple(map(syntax.LabelName, expression.labels)))
    else:
        term = expression.test
    if not isinstance(expression.subject, syntax.Variable):
        return _vectorized(g, expression, row)
    subject = row[expression.subject.name]
    # ``n:$(names)`` on its own. A relationship's entry is (type, source, target).
    if isinstance(term, syntax.DynamicLabels) and subject.kind in ENTITIES and not subject.nullable:
        names = g.call(given_names, evaluate_boxed(g, term.names, row))
        if subject.kind is Kind.RELATIONSHIP:
            type_tuple = f"graph.relationship_entry({subject.code})[:1]"
            test = f"{names} in ((), {type_tuple})" if term.every else f"{type_tuple}[0] in {names}"
        else:
            tests = g.call(_label_tests, "graph", subject.code, names)
            test = g.call(all if term.every else any, tests)
        return Value(g.assign(test), Kind.BOOL, nullable=False)
    if not _only_names(term):
        return _vectorized(g, expression, row)
    if subject.kind is Kind.RELATIONSHIP:
        type_name = g.assign(g.unless_null(f"graph.relationship_entry({subject.code})[0]", subject))
        test = _label_test(term, lambda label: f"{type_name} == {g.constant(label)}")
        return Value(g.assign(g.unless_null(test, subject)), Kind.BOOL, subject.nullable)
    node = g.entity(subject, Kind.NODE)
    test = _label_test(term, lambda label: f"{g.accessor('label_test', label)}({node.code})")
    return Value(g.assign(g.unless_null(test, node)), Kind.BOOL, node.nullable)


def _label_tests(graph: GraphReads, node: int, labels: tuple[str, ...]) -> list[bool]:
    return [graph.label_test(label)(node) for label in labels]


def _only_names(term: syntax.LabelTerm) -> bool:
    """Whether a label expression has only fixed names, without ``%`` or computed labels."""
    if isinstance(term, syntax.LabelJunction):
        return all(map(_only_names, term.terms))
    if isinstance(term, syntax.NotLabel):
        return _only_names(term.operand)
    return isinstance(term, syntax.LabelName)


def _label_test(term: syntax.LabelTerm, has: Callable[[str], str]) -> str:
    """Translate a label expression to Python. ``has`` gives the code that tests one label."""
    if isinstance(term, syntax.LabelJunction):
        joint = " and " if term.operator == "&" else " or "
        return f"({joint.join([_label_test(each, has) for each in term.terms])})"
    if isinstance(term, syntax.NotLabel):
        return f"(not {_label_test(term.operand, has)})"
    assert isinstance(term, syntax.LabelName)
    return has(term.name)


# lists and maps


def _list(g: Generator, expression: syntax.ListLiteral, row: Row) -> Value:
    items = [evaluate_boxed(g, item, row) for item in expression.items]
    return Value(g.assign(f"[{', '.join(items)}]"), nullable=False)


def _map(g: Generator, expression: syntax.MapLiteral, row: Row) -> Value:
    items = [f"{g.constant(key)}: {evaluate_boxed(g, e, row)}" for key, e in expression.items]
    return Value(g.assign(f"{{{', '.join(items)}}}"), nullable=False)


def _projection(g: Generator, expression: syntax.MapProjection, row: Row) -> Value:
    subject = evaluate(g, expression.subject, row)
    items: list[str] = []
    for key, item in expression.items:
        if item is not None:
            items.append(f"{g.constant(key)}: {evaluate_boxed(g, item, row)}")
        elif key != "*":
            items.append(f"{g.constant(key)}: {_property_of(g, subject, key).code}")
        elif subject.kind is Kind.NODE:
            items.append(f"**graph.node_properties({subject.code})")
        else:
            items.append(f"**{g.call(collections.properties_of, g.boxed(subject), 'run.context')}")
    code = g.unless_null(f"{{{', '.join(items)}}}", subject)
    return Value(g.assign(code), nullable=subject.nullable)


@contextmanager
def _loop_over_elements(g: Generator, source: Value, variable: str, row: Row) -> Iterator[Row]:
    """Generate a loop over the elements of a value that is not null."""
    items = g.assign(g.call(as_list, g.boxed(source)))
    element = g.local()
    with g.loop(element, items, sized=items):
        yield {**row, variable: Value(element)}


def _comprehension(g: Generator, expression: syntax.ListComprehension, row: Row) -> Value:
    source = evaluate(g, expression.source, row)
    result = g.assign("None")
    with g.where_present(source):
        g.line(f"{result} = []")
        with _loop_over_elements(g, source, expression.variable, row) as inner:
            predicate = expression.predicate
            with g.where(*([] if predicate is None else [_truth(g, predicate, inner).code])):
                item = expression.projection or syntax.Variable(expression.variable)
                g.line(f"{result}.append({evaluate_boxed(g, item, inner)})")
    return Value(result, nullable=source.nullable)


def _quantifier(g: Generator, expression: syntax.Quantifier, row: Row) -> Value:
    source = evaluate(g, expression.source, row)
    result = g.assign("None")
    with g.where_present(source):
        truths = g.assign("[]")
        with _loop_over_elements(g, source, expression.variable, row) as inner:
            g.line(f"{truths}.append({_truth(g, expression.predicate, inner).code})")
        counts = [f"{truths}.count({truth})" for truth in (True, False, None)]
        g.line(f"{result} = {g.call(quantify, g.constant(expression.quantifier.lower()), *counts)}")
    return Value(result, Kind.BOOL)


def _reduce(g: Generator, expression: syntax.Reduce, row: Row) -> Value:
    source = evaluate(g, expression.source, row)
    total = g.assign(g.unless_null(evaluate_boxed(g, expression.initial, row), source))
    with g.where_present(source), _loop_over_elements(g, source, expression.variable, row) as inner:
        inner[expression.accumulator] = Value(total)
        g.line(f"{total} = {evaluate_boxed(g, expression.body, inner)}")
    return Value(total)


# logic


def _truth(g: Generator, expression: syntax.Expression, row: Row) -> Value:
    """Generate code for an expression that must be a boolean or null."""
    value = evaluate(g, expression, row)
    if value.kind is Kind.BOOL:
        return value
    return Value(g.assign(g.call(_checked_boolean, g.boxed(value))), Kind.BOOL)


def _checked_boolean(value: Any) -> Any:
    if value is not None and type(value) is not bool:
        raise FallbackError
    return value


def _junction(g: Generator, operands: Iterator[Callable[[], Value]], conjunction: bool) -> Value:
    """Generate code for AND or OR, which skips operands once the result is decided.

    ``conjunction`` is true for AND. Each of ``operands`` generates its own code when it is called.
    """
    result = g.assign(next(operands)().code)
    for operand in operands:
        # For AND: go on unless the result is False, and let any value but True replace it.
        with g.block(f"if {result} is not {not conjunction}"):
            value = operand().code
            g.line(f"if {value} is not {conjunction}: {result} = {value}")
    return Value(result, Kind.BOOL)


def _unary(g: Generator, expression: syntax.Unary, row: Row) -> Value:
    if expression.operator == "NOT":
        value = _truth(g, expression.operand, row)
        return Value(g.assign(g.unless_null(f"not {value.code}", value)), Kind.BOOL, value.nullable)
    if expression.operator == "-":
        return Value(g.assign(g.call(negate, evaluate_boxed(g, expression.operand, row))))
    return _vectorized(g, expression, row)


def _is_null(g: Generator, expression: syntax.IsNull, row: Row) -> Value:
    value = evaluate(g, expression.operand, row).code
    test = "is not" if expression.negated else "is"
    return Value(g.assign(f"{value} {test} None"), Kind.BOOL, nullable=False)


def _is_typed(g: Generator, expression: syntax.IsTyped, row: Row) -> Value:
    has = g.call(conforms, evaluate_boxed(g, expression.operand, row), g.constant(expression.type))
    return Value(g.assign(f"not {has}" if expression.negated else has), Kind.BOOL, nullable=False)


def _case(g: Generator, expression: syntax.Case, row: Row) -> Value:
    subject = None if expression.subject is None else evaluate(g, expression.subject, row)
    if expression.tests and subject is not None:
        row = {**row, CASE_COLUMN: subject}
        subject = None
    result = g.assign("None")
    undecided = g.assign("True")
    for when, then in expression.branches:
        with g.block(f"if {undecided}"):
            if subject is None:
                taken = _truth(g, when, row).code
            else:
                taken = g.call(equals, g.boxed(subject), evaluate_boxed(g, when, row), "run.work")
            with g.block(f"if {taken}"):
                g.line(f"{result} = {evaluate_boxed(g, then, row)}")
                g.line(f"{undecided} = False")
    if expression.otherwise is not None:
        with g.block(f"if {undecided}"):
            g.line(f"{result} = {evaluate_boxed(g, expression.otherwise, row)}")
    return Value(result)


def _coalesce(g: Generator, arguments: Sequence[syntax.Expression], row: Row) -> Value:
    result = g.assign(evaluate_boxed(g, arguments[0], row))
    for argument in arguments[1:]:
        with g.block(f"if {result} is None"):
            g.line(f"{result} = {evaluate_boxed(g, argument, row)}")
    return Value(result)


# operators


def _binary(g: Generator, expression: syntax.Binary, row: Row) -> Value:
    operator = expression.operator
    if operator in ("AND", "OR"):
        parts = junction_operands(expression, operator)
        return _junction(g, (partial(_truth, g, part, row) for part in parts), operator == "AND")
    if operator == "XOR":
        a = _truth(g, expression.left, row)
        b = _truth(g, expression.right, row)
        return Value(g.assign(g.unless_null(f"{a.code} != {b.code}", a, b)), Kind.BOOL)
    if operator in ("=", "<>", "IN"):
        return _equality(g, expression, row)
    left = evaluate(g, expression.left, row)
    right = evaluate(g, expression.right, row)
    if operator in SCALAR_COMPARISONS:
        return _comparison(g, operator, left, right)
    first = g.boxed(left)
    second = g.boxed(right)
    if operator == "=~":
        check = "run.context.deadline_check"
        return Value(g.assign(g.call(matches_regex, first, second, check)), Kind.BOOL)
    if operator in STRING_TESTS:
        test = g.call(STRING_TESTS[operator], first, second)
        both = f"type({first}) is str and type({second}) is str"
        return Value(g.assign(f"{test} if {both} else None"), Kind.BOOL)
    return _arithmetic_operation(g, operator, first, second)


def _arithmetic_operation(g: Generator, operator: str, left: str, right: str) -> Value:
    code = g.call(SCALAR_OPERATORS[operator], left, right)
    return _assign_and_charge(g, code) if operator in ("+", "||") else Value(g.assign(code))


def _arithmetic(g: Generator, expression: syntax.Arithmetic, row: Row) -> Value:
    total = evaluate(g, expression.operands[0], row)
    for operator, operand in zip(expression.operators, expression.operands[1:], strict=True):
        total = _arithmetic_operation(g, operator, g.boxed(total), evaluate_boxed(g, operand, row))
    return total


def _comparison(g: Generator, operator: str, left: Value, right: Value) -> Value:
    """Generate a comparison. Two values of the same simple type use Python's own operator."""
    if operator in ("=", "<>") and left.kind is right.kind and left.kind in ENTITIES:
        same = f"{left.code} {'==' if operator == '=' else '!='} {right.code}"
        return Value(g.assign(g.unless_null(same, left, right)), Kind.BOOL)
    code = g.call(SCALAR_COMPARISONS[operator], g.boxed(left), g.boxed(right), "run.work")
    if left.kind is right.kind is Kind.OBJECT:
        a = left.code
        b = right.code
        same_type = f"type({a}) is type({b}) in {g.constant(COMPARED_AS_IN_PYTHON)}"
        code = f"{a} {_PYTHON_OPERATORS.get(operator, operator)} {b} if {same_type} else {code}"
    return Value(g.assign(code), Kind.BOOL)


def _chain(g: Generator, expression: syntax.Comparison, row: Row) -> Value:
    """Generate ``a < b < c`` as ``a < b AND b < c``, evaluating each operand once."""
    values = [evaluate(g, expression.operands[0], row)]

    def compared(operator: str, operand: syntax.Expression) -> Value:
        values.append(evaluate(g, operand, row))
        return _comparison(g, operator, values[-2], values[-1])

    pairs = zip(expression.operators, expression.operands[1:], strict=True)
    return _junction(g, (partial(compared, *pair) for pair in pairs), conjunction=True)


def _equality(g: Generator, expression: syntax.Binary, row: Row) -> Value:
    """Generate code for ``=``, ``<>`` or ``IN``. Element ids are compared as numbers."""
    sides = (expression.left, expression.right)
    # For a side of the form ``elementId(n)``, the entity ``n``, and otherwise None.
    first, second = (_entity_of_element_id(side, row) for side in sides)
    if first is not None and second is None:
        left = Value(first.code)
        right = _numeric_ids(g, expression.right, first.kind, row)
    elif first is None and is_element_id(expression.left):
        return _vectorized(g, expression, row)
    elif first is None and second is not None:
        left = _numeric_ids(g, expression.left, second.kind, row)
        right = Value(second.code)
    else:
        left, right = (evaluate(g, side, row) for side in sides)
    if expression.operator != "IN":
        return _comparison(g, expression.operator, left, right)
    items = g.boxed(right)
    if not g.repeats or not _is_constant(g, expression.right):
        test = g.call(_is_member, "run", g.boxed(left), items)
        if g.is_piece:
            last = g.initial(g.call(LastResult))
            test = g.call(_is_shared_member, "run", last, g.boxed(left), items)
        return Value(g.assign(test), Kind.BOOL)
    # A constant list in a loop is hashed once.
    members = _compute_once(g, lambda: Value(g.assign(g.call(_member_set, "run", items))))
    code = g.unless_null(f"{members.code}.contains({g.boxed(left)})", members)
    return Value(g.assign(code), Kind.BOOL)


def _is_shared_member(run: FunctionRun, last: LastResult, value: Any, items: Any) -> Any:
    """Evaluate IN. A list is hashed when a second row brings it."""
    if items is None or not last.repeats(items):
        return _is_member(run, value, items)
    if last.value is None:
        last.value = _member_set(run, items)
    return last.value.contains(value)


def _entity_of_element_id(expression: syntax.Expression, row: Row) -> Value | None:
    if not is_element_id(expression) or not isinstance(expression.arguments[0], syntax.Variable):
        return None
    subject = row[expression.arguments[0].name]
    return subject if subject.kind in ENTITIES else None


def _numeric_ids(g: Generator, expression: syntax.Expression, kind: Kind, row: Row) -> Value:
    """Generate code that converts an element id, or a list of them, to numeric ids."""

    def compute() -> Value:
        element_ids = evaluate_boxed(g, expression, row)
        return _assign_and_charge(
            g, g.call(numbers_asked, element_ids, g.constant(kind), "graph.database")
        )

    return _compute_once(g, compute) if _is_constant(g, expression) else compute()


def _is_member(run: FunctionRun, value: Any, items: Any) -> bool | None:
    if type(items) is list:
        run.spend(len(items) >> 2)
    return is_member(value, items, fall_back)


def _member_set(run: FunctionRun, items: Any) -> MemberSet | None:
    if items is None:
        return None
    run.spend(len(as_list(items)) >> 4)
    return MemberSet(as_list(items))


def _call(g: Generator, expression: syntax.FunctionCall, row: Row) -> Value:
    name = expression.name.lower()
    if name == "coalesce":
        return _coalesce(g, expression.arguments, row)
    if name == "exists":
        return _is_null(g, syntax.IsNull(expression.arguments[0], negated=True), row)
    function = g.functions.get(name) or find_function(name)
    assert function is not None, "the operators of the plan have been compiled"
    values = [evaluate(g, argument, row) for argument in expression.arguments]
    # Unless the function handles nulls itself, it is called only if no argument is null.
    present = [Value(value.code, value.kind, function.nulls and value.nullable) for value in values]
    context = ["run.context"] if function.needs_context else []
    code = g.call(function.implementation, *context, *map(g.boxed, present))
    return _assign_and_charge(g, code if function.nulls else g.unless_null(code, *values))


_LEAVES = (syntax.Literal, syntax.Parameter, syntax.Variable, syntax.CaseSubject)

_GENERATORS: dict[type, Callable[[Generator, Any, Row], Value]] = {
    syntax.Literal: _literal,
    syntax.Parameter: _parameter,
    syntax.Variable: lambda g, variable, row: row[variable.name],
    syntax.CaseSubject: lambda g, subject, row: row[CASE_COLUMN],
    syntax.Property: _property,
    syntax.Index: _index,
    syntax.Slice: _slice,
    syntax.HasLabels: _label_predicate,
    syntax.MatchesLabels: _label_predicate,
    syntax.ListLiteral: _list,
    syntax.MapLiteral: _map,
    syntax.MapProjection: _projection,
    syntax.ListComprehension: _comprehension,
    syntax.Quantifier: _quantifier,
    syntax.Reduce: _reduce,
    syntax.Unary: _unary,
    syntax.IsNull: _is_null,
    syntax.IsTyped: _is_typed,
    syntax.Case: _case,
    syntax.Fallback: _vectorized,
    syntax.Binary: _binary,
    syntax.Arithmetic: _arithmetic,
    syntax.Comparison: _chain,
    syntax.FunctionCall: _call,
}
