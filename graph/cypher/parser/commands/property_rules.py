"""The pattern of a property-based privilege, which follows ``ON GRAPH g FOR``.

::

    ([n][:A|B] {key: value})     (n[:A|B] WHERE condition)     (n[:A|B]) WHERE condition
    ()-[r:T|U ...]-(), likewise

    condition: [NOT] n.key = | <> | < | <= | > | >= value, in either order
             | [NOT] n.key IS [NOT] NULL | [NOT] n.key IN list | [NOT] value IN n.key
             | [NOT] any(x IN list WHERE x IN n.key)

For example, ``GRANT READ {*} ON GRAPH * FOR (n:Doc) WHERE n.level < 3 TO staff`` gives the
condition ``("level", "<", "3")``, in which the value stays Cypher text. ``value IN n.key`` is
stored with the operator HAS, and the form with ``any`` with HAS ANY.
"""

from dataclasses import replace
from typing import Final, NoReturn

from msgspec import structs

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.parser.commands.reader import CommandReader
from rayft.graph.cypher.syntax.commands import ChangePrivileges, WrittenCondition
from rayft.graph.cypher.syntax.literals import literal, quoted_name
from rayft.graph.cypher.syntax.privileges import NODE, RELATIONSHIP, PrivilegeAction
from rayft.graph.values.semantics import MIRRORED_OPERATORS

_ACTIONS: Final = (PrivilegeAction.MATCH, PrivilegeAction.READ, PrivilegeAction.TRAVERSE)
# Maps each operator to its equivalent with swapped operands, such as ``<`` to ``>``.
_MIRRORED: Final = {**MIRRORED_OPERATORS, "IN": "HAS"}
_CONSTRUCTORS: Final = (
    "date",
    "datetime",
    "duration",
    "localdatetime",
    "localtime",
    "point",
    "time",
    "uuid",
)


def read_property_rule(reader: CommandReader, change: ChangePrivileges) -> ChangePrivileges:
    """Parse the pattern after FOR. Add its element, labels or types, and test to ``change``."""
    parser = reader.parser
    if change.action not in _ACTIONS:
        reader.error("Only MATCH, READ and TRAVERSE can be granted or denied FOR a pattern")
    parser.expect("(")
    of_relationships = parser.accept(")")
    if of_relationships:
        parser.accept("<")
        reader.expect("- [")
    variable = None if reader.next_is(":", "{") else parser.any_name("a variable")
    names: list[str] = []
    while parser.accept("|" if names else ":"):
        names.append(parser.any_name("a label or type"))
    condition = None
    if parser.accept("{"):
        key = parser.any_name("a property key")
        parser.expect(":")
        condition = WrittenCondition(key, "=", _operand(reader, parser.expression()))
        if not parser.accept("}"):
            _refuse(reader)
    elif parser.accept("WHERE"):
        condition = _condition(reader, variable, parser.expression())
    if of_relationships:
        reader.expect("] -")
        parser.accept(">")
        parser.expect("(")
    parser.expect(")")
    if condition is None:
        parser.expect("WHERE")
        condition = _condition(reader, variable, parser.expression())
    element = RELATIONSHIP if of_relationships else NODE
    return structs.replace(change, elements=(element,), names=tuple(names), condition=condition)


def _condition(reader: CommandReader, variable: str | None, test: s.Expression) -> WrittenCondition:
    """Convert a WHERE to a condition on one property of ``variable``, or refuse it."""

    def key_of(part: s.Expression) -> str | None:
        if isinstance(part, s.Property) and part.subject == s.Variable(variable or ""):
            return part.key
        return None

    match test:
        case s.Unary(operator="NOT", operand=operand):
            inner = _condition(reader, variable, operand)
            return structs.replace(inner, negated=not inner.negated)
        case s.IsNull(operand=operand, negated=negated) if key := key_of(operand):
            return WrittenCondition(key, "IS NULL", "null", negated)
        case s.Binary(operator="<>"):
            return structs.replace(
                _condition(reader, variable, replace(test, operator="=")), negated=True
            )
        case s.Binary(operator=operator, left=left, right=right) if operator in _MIRRORED:
            if key := key_of(left):
                return WrittenCondition(key, operator, _operand(reader, right))
            if key := key_of(right):
                return WrittenCondition(key, _MIRRORED[operator], _operand(reader, left))
        case s.Quantifier("any", item, source, s.Binary("IN", s.Variable(name), other)):
            for property_side, value_side in ((source, other), (other, source)):
                if name == item != variable and (key := key_of(property_side)):
                    return WrittenCondition(key, "HAS ANY", _operand(reader, value_side))
    return _refuse(reader)


def _refuse(reader: CommandReader) -> NoReturn:
    reader.error(
        "A privilege FOR a pattern can only compare one property with a value, by =, <>, <, <=, "
        ">, >=, IN or IS NULL. For OR, write a second GRANT. For AND, add a DENY of the opposite"
    )


def _operand(reader: CommandReader, value: s.Expression) -> str:
    """Convert the value of a condition to Cypher text: a constant, username() or roles()."""
    match value:
        case s.FunctionCall("username" | "roles" as name, ()):
            return f"{name}()"
    return _constant(reader, value)


def _constant(reader: CommandReader, value: s.Expression) -> str:
    """Convert a constant expression back to Cypher text, which the gateway evaluates once."""
    match value:
        case s.Literal(constant):
            return literal(constant)
        case s.Parameter(name):
            return f"${quoted_name(name)}"
        case s.Unary("-", operand):
            return f"-({_constant(reader, operand)})"
        case s.ListLiteral(items):
            return f"[{', '.join(_constant(reader, item) for item in items)}]"
        case s.MapLiteral(pairs):
            entries = (f"{quoted_name(key)}: {_constant(reader, item)}" for key, item in pairs)
            return f"{{{', '.join(entries)}}}"
        case s.FunctionCall(name, arguments) if name in _CONSTRUCTORS:
            return f"{name}({', '.join(_constant(reader, each) for each in arguments)})"
    return reader.error(
        "A privilege FOR a pattern can only compare with a literal, a parameter, a temporal value "
        "or a point, or with a list of these. It can also compare with username() or roles() alone"
    )
