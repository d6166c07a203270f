"""Parses operands: literals, variables, lists and maps here, and the rest in other modules.

Two dispatch tables at the end select an operand's parsing function. One is keyed by the first
token. The other is keyed by the names of calls with special syntax, such as
``any(x IN list WHERE ...)``.

The entry point is ``operand``, which ``operators.py`` calls. An *atom* is an operand without its
signs and postfix operators: ``n`` in ``-n.list[0]``. The class inherits the token cursor
(``parser/base.py``): ``at`` is the index of the next token, and ``kinds[at]`` its kind.
``climb(1)`` parses a whole nested expression.
"""

from abc import abstractmethod
from collections.abc import Callable
from types import MethodType
from typing import Final

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.parser.base import CONSTANTS, NUMBER_NAMES
from rayft.graph.cypher.parser.expressions.calls import read_call, read_count
from rayft.graph.cypher.parser.expressions.case import read_case
from rayft.graph.cypher.parser.expressions.comprehensions import (
    makes_map,
    map_comprehension,
)
from rayft.graph.cypher.parser.expressions.iterations import (
    read_extract_or_filter,
    read_list_comprehension,
    read_pattern_comprehension,
    read_quantifier,
    read_reduce,
)
from rayft.graph.cypher.parser.expressions.operators import OperatorParser
from rayft.graph.cypher.parser.expressions.subqueries import (
    begins_clause,
    read_collect_subquery,
    read_count_subquery,
    read_exists,
    read_shortest,
)
from rayft.graph.cypher.parser.lexer import (
    ANY_NAMES,
    INTEGER_MAX,
    NAMES,
    RESERVED,
    number_value,
    unescape_string,
)

# A keyword that is followed by one of these tokens can only be meant as a variable.
_AFTER_VARIABLE: Final = frozenset(
    {")", "+", ",", "/", "<", "<=", "<>", "=", "=~", ">", ">=", "]", "^", "|", "}", "EOF"}
    | {"AND", "AS", "CONTAINS", "ENDS", "IN", "IS", "OR", "STARTS", "XOR"}
)


class ExpressionParser(OperatorParser):
    """Parses expressions. The subclass ``Parser`` parses the clauses of their subqueries."""

    # The version of Cypher that the text asks for, if it does.
    cypher_version = ""
    # Which of ``linenumber()`` and ``file()`` an earlier LOAD CSV provides here.
    csv_functions: tuple[str, ...] = ()

    @abstractmethod
    def query(self) -> s.Query:
        """Parse clauses up to the end of a query or the ``}`` that closes it."""

    def operand(self) -> s.Expression:
        """Parse an operand with its signs and postfix operators, such as ``-n.list[0]``."""
        kinds = self.kinds
        at = self.at
        kind = kinds[at]
        signs: list[int] = []
        while kind == "-" or kind == "+":
            follows = kinds[at + 1]
            if kind == "-" and (follows == "INTEGER" or follows == "FLOAT"):
                # The sign belongs to the number, or -9223372036854775808 could not be written.
                break
            signs.append(at)
            self._count_operator(len(signs))
            at += 1
            kind = follows
        self.at = at
        if kind in NAMES:
            follows = kinds[at + 1]
            if follows == "(" or follows == "{" or (follows == "." and self._call_follows(at)):
                expression = self.named_atom_reader()()
            else:
                expression = self._variable(at)
                self.at = at + 1
        else:
            expression = self.atom_reader()()
        kind = kinds[self.at]
        if kind == "." or kind == "[" or kind == ":":
            expression = self._postfix_operators(expression)
        for sign in reversed(signs):
            expression = s.Unary(kinds[sign], expression, position=self.starts[sign])
        return expression

    def _variable(self, at: int) -> s.Expression:
        """Build the variable at token ``at``, or the number that INF, INFINITY or NAN means."""
        name = self.values[at]
        position = self.starts[at]
        number = NUMBER_NAMES.get(name.upper())
        is_declared = name in self.number_names and (
            self.cypher_version != "25" or self.kinds[at + 1] == "{"
        )
        if number is None or is_declared or self.tokens.text[position] == "`":
            return s.Variable(name, position=position)
        return s.Literal(number, position=position)

    def _call_follows(self, at: int) -> bool:
        """Whether ``name.name.name`` ends in ``(`` and so names a function."""
        kinds = self.kinds
        at += 1
        while kinds[at] == "." and kinds[at + 1] in ANY_NAMES:
            at += 2
        return kinds[at] == "("

    def number(self) -> s.Literal:
        """Parse an integer or float, with a minus sign if there is one.

        :raises CypherSyntaxError: it is out of range (``IntegerOverflow``,
            ``FloatingPointOverflow``).
        """
        begin = self.at
        negative = self.accept("-")
        written = self.values[self.at]
        value = number_value(written)
        if isinstance(value, int):
            if value > INTEGER_MAX + negative:
                self.error(f"The integer {written[:40]} is too large", detail="IntegerOverflow")
        elif value == float("inf"):
            self.error(f"The number {written[:40]} is too large", detail="FloatingPointOverflow")
        self.at += 1
        return s.Literal(-value if negative else value, position=self.starts[begin])

    def atom_reader(self) -> Callable[[], s.Expression]:
        """Choose the function that parses the next atom, if that does not begin with a name.

        The caller calls the function, so that this method's stack frame does not add to the
        nesting.
        """
        kind = self.kinds[self.at]
        if kind in RESERVED and self.names_variable(self.at):
            return self._map_projection if self.kinds[self.at + 1] == "{" else self._keyword
        if kind == "{" and makes_map(self, self.at):
            return MethodType(map_comprehension, self)
        reader = _ATOMS.get(kind)
        if reader is None:
            if self._stands_for_variable():
                written = self.values[self.at]
                self.error(f"Variable `{written}` not defined", detail="UndefinedVariable")
            self.fail("an expression")
        return MethodType(reader, self)

    def _stands_for_variable(self) -> bool:
        """Whether the next token is a keyword used as a variable, judging by the token after it."""
        at = self.at
        if self.kinds[at] not in RESERVED or self.kinds[at - 1] in ("CASE", "ELSE", "THEN"):
            return False  # the value before END, WHEN or ELSE is missing
        return self.kinds[at + 1] in _AFTER_VARIABLE

    def named_atom_reader(self) -> Callable[[], s.Expression]:
        """Like ``atom_reader``, for a name that a call's ``(`` or a ``{`` follows."""
        at = self.at
        kinds = self.kinds
        if kinds[at + 1] == "{":
            if kinds[at] == "COUNT" and kinds[at + 2] != ".":
                return MethodType(read_count_subquery, self)
            if begins_clause(self, at + 2) and self.values[at].upper() == "COLLECT":
                return MethodType(read_collect_subquery, self)
            return self._map_projection
        special = _SPECIAL_CALLS.get(kinds[at])
        if special is not None and kinds[at + 1] == "(":
            # ``any(x IN ...`` and ``reduce(a = ...`` bind a variable. Other uses are ordinary
            # calls.
            binds = kinds[at + 2] in ANY_NAMES and kinds[at + 3 : at + 4] in (["IN"], ["="])
            if binds or kinds[at] in ("SHORTESTPATH", "ALLSHORTESTPATHS") or kinds[at + 2] == "*":
                return MethodType(special, self)
        return MethodType(read_call, self)

    def _constant(self) -> s.Expression:
        kind = self.kinds[self.at]
        self.at += 1
        value = None if kind == "NULL" else kind == "TRUE"
        return s.Literal(value, position=self.starts[self.at - 1])

    def _keyword(self) -> s.Expression:
        """Parse a variable that is named like a keyword."""
        self.at += 1
        return s.Variable(self.values[self.at - 1], position=self.starts[self.at - 1])

    def _bad_number(self) -> s.Expression:
        written = self.values[self.at][:40]
        octal = written.isdecimal() and not set(written) & {"8", "9"}
        hint = f": write 0o{written.lstrip('0') or '0'} for an octal number" if octal else ""
        self.error(f"Invalid number literal '{written}'{hint}", detail="InvalidNumberLiteral")

    def string(self) -> s.Literal:
        """Parse a string literal.

        :raises CypherSyntaxError: an escape sequence is invalid (``InvalidUnicodeLiteral``).
        """
        at = self.at
        raw = self.values[at]
        try:
            value = unescape_string(raw)
        except ValueError as error:
            message, offset = error.args
            # Only an unpaired surrogate is reported at the opening quote.
            unicode = offset == 0 or raw[offset + 1 : offset + 2] in ("u", "U")
            detail = "InvalidUnicodeLiteral" if unicode else "UnexpectedSyntax"
            self.error_within(f"Invalid string literal: {message}", offset, detail)
        self.at += 1
        return s.Literal(value, position=self.starts[at])

    def _parameter(self) -> s.Expression:
        self.at += 1
        return s.Parameter(self.values[self.at - 1], position=self.starts[self.at - 1])

    def map_literal(self) -> s.MapLiteral:
        position = self.starts[self.at]
        self.expect("{")
        items: list[tuple[str, s.Expression]] = []
        if not self.accept("}"):
            while True:
                if self.kinds[self.at] == "STRING":
                    written = self.tokens.text[self.starts[self.at] + 1 : self.ends[self.at] - 1]
                    key = written if written.isidentifier() else f"`{written}`"
                    self.fail("a property key", meant=f"{{{key}: ...}}")
                key = self.any_name("a property key")
                self.expect(":")
                items.append((key, self.climb(1)))
                if not self.accept(","):
                    break
            self.expect("}", "','")
        return s.MapLiteral(tuple(items), position=position)

    def _list(self) -> s.Expression:
        """Parse a list literal, a list comprehension or a pattern comprehension."""
        at = self.at
        kinds = self.kinds
        follows = kinds[at + 1]
        # ``[x IN list ...]`` is a comprehension, but ``[x IN list, y]`` is a list of two values.
        starts_with_name = follows in ANY_NAMES and (
            follows not in CONSTANTS or at in self.brackets.bar
        )
        if starts_with_name and kinds[at + 2] == "IN" and at not in self.brackets.has_comma:
            return read_list_comprehension(self)
        # A pattern comprehension has a bar, and its pattern may follow a path variable: ``[p = ``.
        names_path = starts_with_name and kinds[at + 2] == "="
        pattern_start = at + 3 if names_path else at + 1
        is_shortest_path = names_path and kinds[pattern_start] in (
            "SHORTESTPATH",
            "ALLSHORTESTPATHS",
        )
        if (
            (names_path or follows == "(")
            and (is_shortest_path or kinds[pattern_start] == "(")
            and at in self.brackets.bar
            and (is_shortest_path or self.pattern_follows(pattern_start))
        ):
            return read_pattern_comprehension(self)
        self.at = at + 1
        items: list[s.Expression] = []
        if not self.accept("]"):
            items.append(self.climb(1))
            while self.accept(","):
                items.append(self.climb(1))
            self.expect("]", "','")
        return s.ListLiteral(tuple(items), position=self.starts[at])

    def _map_projection(self) -> s.Expression:
        """Parse ``n {.name, .*, key: value, variable}``."""
        subject = s.Variable(self.values[self.at], position=self.starts[self.at])
        self.at += 2
        items: list[tuple[str, s.Expression | None]] = []
        self.deeper()
        while self.kinds[self.at] != "}":
            items.append(self._map_projection_item())
            if not self.accept(","):
                break
        self.expect("}", "','")
        self.depth -= 1
        # Explicit entries replace the properties of ``.*``, wherever that is written.
        first = next((at for at, (_, value) in enumerate(items) if value), len(items))
        items[first:] = sorted(items[first:], key=lambda item: item != ("*", None))
        return s.MapProjection(subject, tuple(items), position=subject.position)

    def _map_projection_item(self) -> tuple[str, s.Expression | None]:
        if self.accept("."):
            if self.accept("*"):
                return "*", None
            return self.any_name("a property key"), None
        at = self.at
        key = self.any_name("a property key")
        if self.accept(":"):
            return key, self.climb(1)
        self.at = at
        return self.name("a variable"), s.Variable(key, position=self.starts[at])

    def _parenthesised(self) -> s.Expression:
        at = self.at
        if self.pattern_follows(at):
            return s.PatternPredicate((self.chain(None, at),), position=self.starts[at])
        self.at = at + 1
        expression = self.climb(1)
        self.expect(")", "an operator")
        return expression

    def binding(self) -> tuple[str, s.Expression]:
        """Parse ``variable IN source``, and return both."""
        variable = self.name("a variable")
        self.expect("IN")
        return variable, self.climb(1)

    def comprehension_part(self, word: str, opens: int) -> s.Expression | None:
        """Parse a comprehension's optional part that begins with ``word``: WHERE or ``|``.

        ``opens`` is the token index of the comprehension's opening bracket.
        """
        if not self.accept(word):
            return None
        bar = self.brackets.bar.get(opens) if word == "WHERE" else None
        separator = self.separator
        self.separator = bar
        part = self.climb(1)
        self.separator = separator
        return part


_ATOMS: Final[dict[str, Callable[[ExpressionParser], s.Expression]]] = {
    "(": ExpressionParser._parenthesised,
    "-": ExpressionParser.number,
    "ALL": read_quantifier,
    "BADNUMBER": ExpressionParser._bad_number,
    "CASE": read_case,
    "CONTAINS": read_call,
    "EXISTS": read_exists,
    "FALSE": ExpressionParser._constant,
    "FLOAT": ExpressionParser.number,
    "INTEGER": ExpressionParser.number,
    "NULL": ExpressionParser._constant,
    "PARAMETER": ExpressionParser._parameter,
    "STRING": ExpressionParser.string,
    "TRUE": ExpressionParser._constant,
    "[": ExpressionParser._list,
    "{": ExpressionParser.map_literal,
}


_SPECIAL_CALLS: Final[dict[str, Callable[[ExpressionParser], s.Expression]]] = {
    "ALLSHORTESTPATHS": read_shortest,
    "ANY": read_quantifier,
    "COUNT": read_count,
    "EXTRACT": read_extract_or_filter,
    "FILTER": read_extract_or_filter,
    "NONE": read_quantifier,
    "REDUCE": read_reduce,
    "SHORTESTPATH": read_shortest,
    "SINGLE": read_quantifier,
}
