"""Expressions: operators by precedence climbing, and their operands.

::

    OR  <  XOR  <  AND  <  NOT  <  = <> < <= > >=  <  IN, STARTS WITH, =~, IS NULL ...
        <  + - ||  <  * / %  <  ^  <  unary + -  <  .key [index] :Label

All binary operators associate to the left; ``a < b <= c`` is one chain. ``climb(level)`` reads an
operand and then every operator that binds at least as tightly as ``level``; one method for each
family of operators. AND, OR and XOR are associative even with nulls, so a long chain of them
becomes a balanced tree: a filter of ten thousand alternatives is legal, and shallow. Arithmetic is
not associative (``1 + 2 + 'a'``), so a long sum is one node with many operands.

Two tables at the end say which method reads an operand: by its first token, and by the name of a
call whose arguments are not all expressions (``any(x IN list WHERE ...)``).
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable
from dataclasses import fields, is_dataclass
from types import MethodType
from typing import Any, Final

from rayft.graph.cypher.parser.base import CONSTANTS, DEPTH_MAX, NUMBER_NAMES
from rayft.graph.cypher.parser.chronological import chronological_relation
from rayft.graph.cypher.parser.comprehensions import (
    all_reduce,
    gathered,
    makes_map,
    map_comprehension,
)
from rayft.graph.cypher.parser.lexer import (
    ANY_NAMES,
    INTEGER_MAX,
    NAMES,
    RESERVED,
    number_value,
    unescape_string,
)
from rayft.graph.cypher.parser.load import PLACE_FUNCTIONS, place_in_file
from rayft.graph.cypher.parser.patterns import LABEL_BEGIN, SHORTEST_VALUE, PatternParser
from rayft.graph.cypher.parser.types import accept_not_null, read_coordinates, read_type
from rayft.graph.cypher.syntax import (
    Arithmetic,
    Binary,
    Case,
    CaseSubject,
    CollectSubquery,
    Comparison,
    CountStar,
    CountSubquery,
    ExistsSubquery,
    Expression,
    FunctionCall,
    HasLabels,
    Index,
    IsNormalized,
    IsNull,
    IsTyped,
    ListComprehension,
    ListLiteral,
    Literal,
    MapLiteral,
    MapProjection,
    Match,
    MatchesLabels,
    Parameter,
    PathPattern,
    PatternComprehension,
    PatternCount,
    PatternPredicate,
    Property,
    Quantifier,
    Query,
    Reduce,
    Return,
    Slice,
    Unary,
    Variable,
)
from rayft.graph.cypher.syntax.label_logic import names_of
from rayft.graph.values.number_vectors import DISTANCES, NORMS

__all__ = ["ExpressionParser", "height"]

_OR, _NOT, _COMPARISON, _PREDICATE, _ADDITIVE = 1, 4, 5, 6, 7
_LEVELS: Final = {
    "OR": _OR,
    "XOR": 2,
    "AND": 3,
    **dict.fromkeys(("=", "<>", "!=", "<", "<=", ">", ">="), _COMPARISON),
    **dict.fromkeys(("IN", "STARTS", "ENDS", "CONTAINS", "=~", "IS", "::"), _PREDICATE),
    **dict.fromkeys(("+", "-", "||"), _ADDITIVE),
    **dict.fromkeys(("*", "/", "%"), 8),
    "^": 9,
}
# Normal forms of Unicode (UAX 15); the first is meant where none is named.
NORMAL_FORMS: Final = ("NFC", "NFD", "NFKC", "NFKD")
# Up to here a chain of operators is the left-deep tree that one expects to see in a plan.
_LEFT_DEEP_TERMS: Final = 16
# The sides that trim can name, and the functions that cut blanks there.
_SIDES: Final = {"BOTH": "trim", "LEADING": "ltrim", "TRAILING": "rtrim"}
# Bare words that functions take as their last argument.
_LAST_WORDS: Final = {
    "normalize": NORMAL_FORMS,
    "vector_distance": DISTANCES,
    "vector_norm": NORMS,
}
# Functions that take more after ``CYPHER 25``: see ``functions/hidden.py``.
_WIDER: Final = frozenset({"tostring", "tostringlist", "tostringornull"})
# What may follow a variable, and begins nothing that may follow a keyword.
_AFTER_VARIABLE: Final = frozenset(
    {")", "+", ",", "/", "<", "<=", "<>", "=", "=~", ">", ">=", "]", "^", "|", "}", "EOF"}
    | {"AND", "AS", "CONTAINS", "ENDS", "IN", "IS", "OR", "STARTS", "XOR"}
)
# What can follow the name of a side; before anything else it is a variable.
_AFTER_SIDE: Final = NAMES | {"CASE", "FLOAT", "INTEGER", "NULL", "PARAMETER", "STRING"}
# What a WHEN names: each a value to compare the subject with, or (true) a predicate of it.
_Alternatives = list[tuple[Expression, bool]]
_CLAUSE_BEGIN: Final = frozenset(
    {"CALL", "CREATE", "DELETE", "DETACH", "FOREACH", "MATCH", "MERGE", "{"}
    | {"OPTIONAL", "REMOVE", "RETURN", "SET", "UNWIND", "USE", "WHEN", "WITH"}
)
# These begin a clause unless they are a name, which one of the symbols would follow.
_CLAUSE_OR_NAME: Final = frozenset({"FILTER", "FOR", "INSERT", "LET", "SHOW"})
_BEHIND_NAMES: Final = frozenset({"=", ",", ":", "}"})
# A query inside an expression takes up to a dozen stack frames before the next expression.
_SUBQUERY_LEVELS: Final = 4


class ExpressionParser(PatternParser):
    """Reads expressions. The clauses in them are read by ``Parser``."""

    # Levels that operators have added to trees, beside nesting, since the last whole expression.
    wraps = 0
    deepest = 0
    # The version of Cypher that the text asks for, if it does.
    asked = ""
    # The colon that parts key and value in a map comprehension.
    colon = -1
    # Those of ``linenumber()`` and ``file()`` that a LOAD CSV before this place answers.
    place: tuple[str, ...] = ()
    # The nesting at which the clause being read stands: clauses may stand inside clauses.
    floor = 0

    @abstractmethod
    def query(self) -> Query:
        """Read clauses up to the end of a query or the ``}`` that closes it."""

    def expression(self) -> Expression:
        """Read a whole expression.

        :raises CypherSyntaxError: there is none, or its tree is higher than ``DEPTH_MAX``.
        """
        if self.depth > self.floor:
            return self.climb(_OR)
        self.wraps = self.deepest = 0
        begin = self.starts[self.at]
        return self._measured(self.climb(_OR), begin)

    def target(self) -> Expression:
        """Read what SET or REMOVE changes: an operand with its ``.key``."""
        self.wraps = self.deepest = 0
        begin = self.starts[self.at]
        return self._measured(self.operand(), begin)

    def _measured(self, expression: Expression, begin: int) -> Expression:
        # Only a tree that could be too high is measured.
        if self.wraps + self.deepest > DEPTH_MAX and height(expression) > DEPTH_MAX:
            self.too_deep(begin)
        return expression

    def climb(self, minimum: int) -> Expression:
        """Read an operand and all operators of level ``minimum`` and tighter that follow it."""
        depth = self.depth + 1
        self.depth = depth
        if depth > self.deepest:
            if depth > DEPTH_MAX:
                self.too_deep(self.starts[self.at])
            self.deepest = depth
        kinds = self.kinds
        negated = kinds[self.at] == "NOT" and minimum <= _NOT and not self.names_variable(self.at)
        left = self._negation() if negated else self.operand()
        while True:
            level = _LEVELS.get(kinds[self.at])
            if level is None or level < minimum:
                break
            if level < _NOT:
                left = self._logical(left, level)
            elif level == _COMPARISON:
                left = self._comparison(left)
            elif level == _PREDICATE:
                left = self._predicate(left)
            else:
                left = self._arithmetic(left, level)
        self.depth = depth - 1
        return left

    # ------------------------------------------------------------------ operators

    def _wrapped(self, links: int = 1) -> None:
        """Count a level that an operator adds; ``links`` is how many its chain has so far."""
        self.wraps += 1
        if links > DEPTH_MAX:
            self.too_deep(self.starts[self.at])

    def _negation(self) -> Expression:
        places: list[int] = []
        while self.kinds[self.at] == "NOT" and not self.names_variable(self.at):
            places.append(self.starts[self.at])
            self.at += 1
            self._wrapped(len(places))
        operand = self.climb(_COMPARISON)
        for position in reversed(places):
            operand = Unary("NOT", operand, position=position)
        return operand

    def _logical(self, left: Expression, level: int) -> Expression:
        operator = self.kinds[self.at]
        terms = [left]
        while self.accept(operator):
            terms.append(self.climb(level + 1))
        self.wraps += min(len(terms), _LEFT_DEEP_TERMS + len(terms).bit_length())
        if len(terms) > _LEFT_DEEP_TERMS:
            return balanced(operator, terms)
        for right in terms[1:]:
            left = Binary(operator, left, right, position=left.position)
        return left

    def _comparison(self, left: Expression) -> Expression:
        kinds = self.kinds
        operands = [left]
        operators: list[str] = []
        while _LEVELS.get(kinds[self.at]) == _COMPARISON:
            operator = kinds[self.at]
            operators.append("<>" if operator == "!=" else operator)
            self.at += 1
            operands.append(self.climb(_PREDICATE))
        self._wrapped()
        if len(operators) == 1:
            return Binary(operators[0], left, operands[1], position=left.position)
        return Comparison(tuple(operands), tuple(operators), position=left.position)

    def _predicate(self, left: Expression) -> Expression:
        kinds = self.kinds
        links = 0
        while _LEVELS.get(kinds[self.at]) == _PREDICATE:
            links += 1
            self._wrapped(links)
            operator = kinds[self.at]
            self.at += 1
            if operator == "IS":
                left = self._is(left)
                continue
            if operator == "::":
                left = IsTyped(left, read_type(self), False, position=left.position)
                continue
            if operator == "STARTS" or operator == "ENDS":
                self.expect("WITH")
                operator += "_WITH"
            left = Binary(operator, left, self.climb(_ADDITIVE), position=left.position)
        return left

    def _is(self, left: Expression) -> Expression:
        """Read what follows IS: NULL, a type, a normal form, or a label."""
        negated = self.accept("NOT")
        if self.accept("NULL"):
            return IsNull(left, negated, position=left.position)
        if self.accept("::") or (
            self.kinds[self.at + 1] in ANY_NAMES and self.accept_word("TYPED")
        ):
            return IsTyped(left, read_type(self), negated, position=left.position)
        form = self.values[self.at].upper()
        named = form in NORMAL_FORMS and self.values[self.at + 1].upper() == "NORMALIZED"
        self.at += named
        if self.accept_word("NORMALIZED"):
            form = form if named else NORMAL_FORMS[0]
            return IsNormalized(left, form, negated, position=left.position)
        if relation := chronological_relation(self):
            operands = (left, self.climb(_ADDITIVE), Literal(relation))
            found: Expression = FunctionCall("@chronological", operands, position=left.position)
            return Unary("NOT", found, position=left.position) if negated else found
        if self.kinds[self.at] not in LABEL_BEGIN:
            self.fail("NULL", "'::' and a type", "NORMALIZED", "a label")
        if self.kinds[self.at + 1] in LABEL_BEGIN - RESERVED:
            self.accept_word("LABELED")
        self.at -= 1  # ``labels`` steps over the word before the first label
        found = self._labelled(left)
        return Unary("NOT", found, position=left.position) if negated else found

    def predicate_of(self, left: Expression) -> Expression | None:
        """Read a comparison or predicate whose left operand is given, if its operator is next."""
        level = _LEVELS.get(self.kinds[self.at])
        if level == _COMPARISON:
            return self._comparison(left)
        return self._predicate(left) if level == _PREDICATE else None

    def _arithmetic(self, left: Expression, level: int) -> Expression:
        kinds = self.kinds
        operands = [left]
        operators: list[str] = []
        while _LEVELS.get(kinds[self.at]) == level:
            operators.append(kinds[self.at])
            self.at += 1
            operands.append(self.climb(level + 1))
        if len(operators) > _LEFT_DEEP_TERMS:
            self.wraps += 1
            return Arithmetic(tuple(operands), tuple(operators), position=left.position)
        self.wraps += len(operators)
        for operator, right in zip(operators, operands[1:], strict=True):
            left = Binary(operator, left, right, position=left.position)
        return left

    # ------------------------------------------------------------------ operands

    def operand(self) -> Expression:
        """Read signs, an atom, and what is attached to it: ``-n.list[0]``."""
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
            self._wrapped(len(signs))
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
            expression = self._attached(expression)
        for sign in reversed(signs):
            expression = Unary(kinds[sign], expression, position=self.starts[sign])
        return expression

    def _variable(self, at: int) -> Expression:
        name, position = self.values[at], self.starts[at]
        number = NUMBER_NAMES.get(name.upper())
        hides = name in self.number_names and (self.asked != "25" or self.kinds[at + 1] == "{")
        if number is None or hides or self.tokens.text[position] == "`":
            return Variable(name, position=position)
        return Literal(number, position=position)

    def _call_follows(self, at: int) -> bool:
        """Whether ``name.name.name`` ends in ``(`` and so names a function."""
        kinds = self.kinds
        at += 1
        while kinds[at] == "." and kinds[at + 1] in ANY_NAMES:
            at += 2
        return kinds[at] == "("

    def _attached(self, expression: Expression) -> Expression:
        kinds = self.kinds
        links = 0
        while True:
            kind = kinds[self.at]
            if kind == ".":
                self.at += 1
                key = self.any_name("a property key")
                expression = Property(expression, key, position=expression.position)
            elif kind == "[":
                expression = self._subscript(expression)
            elif kind == ":" and self.at != self.colon:
                expression = self._labelled(expression)
            else:
                return expression
            links += 1
            self._wrapped(links)

    def _labelled(self, subject: Expression) -> Expression:
        """Read the labels in the predicate ``subject:A|B`` or ``subject IS A|B``."""
        test = self.labels()
        names = names_of(test, "&")
        if names is not None:
            return HasLabels(subject, names, position=subject.position)
        return MatchesLabels(subject, test, position=subject.position)

    def _subscript(self, subject: Expression) -> Expression:
        self.at += 1
        self.deeper()
        start: Expression | None = None
        if self.kinds[self.at] != "..":
            start = self.climb(_OR)
            if self.accept("]"):
                self.depth -= 1
                return Index(subject, start, position=subject.position)
        if not self.accept(".."):
            self.fail("'..'", "']'")
        stop = None if self.kinds[self.at] == "]" else self.climb(_OR)
        self.expect("]")
        self.depth -= 1
        return Slice(subject, start, stop, position=subject.position)

    def number(self) -> Literal:
        """Read an integer or float, with a minus sign if there is one.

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
        return Literal(-value if negative else value, position=self.starts[begin])

    # ------------------------------------------------------------------ CASE

    def case(self) -> Expression:
        """Read ``CASE [subject] WHEN ... END``."""
        position = self.starts[self.at]
        self.at += 1
        # Its tree is higher than its nesting: a condition may be a test of the subject.
        self.deeper()
        searched = self.kinds[self.at] == "WHEN"
        if searched and self.kinds[self.at + 1] == "WHEN":
            # One of the two is a variable: CASE when WHEN 1, or CASE WHEN when = 1.
            searched = not self._operand(self.at + 2)
        subject = None if searched else self.climb(1)
        conditions: list[_Alternatives] = []
        values: list[Expression] = []
        while self.accept("WHEN"):
            conditions.append([(self.climb(1), False)] if subject is None else self._when())
            if not self.accept("THEN"):
                self.fail("THEN") if subject is None else self.fail("','", "THEN")
            values.append(self.climb(1))
        if not values:
            self.fail("WHEN")
        otherwise = self.climb(1) if self.accept("ELSE") else None
        if not self.accept("END"):
            self.fail("END") if otherwise else self.fail("WHEN", "ELSE", "END")
        self.depth -= 1
        tests = any(len(each) > 1 or each[0][1] for each in conditions)
        joined = [self._joined(each) if tests else each[0][0] for each in conditions]
        branches = tuple(zip(joined, values, strict=True))
        return Case(subject, branches, otherwise, tests, position=position)

    def _when(self) -> _Alternatives:
        """Read the alternatives after WHEN, such as ``1, > 5, IS NULL``."""
        found: _Alternatives = []
        while True:
            subject = CaseSubject(position=self.starts[self.at])
            alone = self.kinds[self.at + 1] in (",", "THEN")  # WHEN contains THEN: a variable
            test = None if alone else self.predicate_of(subject)
            found.append((self.climb(1), False) if test is None else (test, True))
            if not self.accept(","):
                return found

    def _joined(self, alternatives: _Alternatives) -> Expression:
        """The predicate that a subject meets any of the alternatives."""
        self.wraps += 2 + len(alternatives).bit_length()
        tests = [
            each if is_test else Binary("=", CaseSubject(), each, position=each.position)
            for each, is_test in alternatives
        ]
        return balanced("OR", tests)

    # ------------------------------------------------------------------ calls

    def last_word(self, function: str) -> Expression | None:
        """Read the bare word at the end of ``normalize(s, NFC)`` and its like, if it is next."""
        at = self.at
        if function == "vector":
            name = read_coordinates(self)
            if name is not None:
                accept_not_null(self)
            if name is None or self.kinds[self.at] != ")":
                self.at = at
                return None
            return Literal(name, position=self.starts[at])
        words = _LAST_WORDS.get(function, ())
        if self.kinds[at + 1] != ")" or self.kinds[at] != "NAME":
            return None
        word = self.values[at].upper()
        if word not in words:
            return None
        self.at = at + 1
        return Literal(word, position=self.starts[at])

    def trim(self, position: int) -> Expression:
        """Read what follows ``trim(``: ``[[LEADING|TRAILING|BOTH] [character] FROM] string)``."""
        side = ""
        if self.kinds[self.at + 1] in _AFTER_SIDE:
            side = next((side for side in _SIDES if self.accept_word(side)), "")
        character: Expression | None = None
        if self._from():
            subject = self.climb(1)
        else:
            subject = self.climb(1)
            if self._from():
                character, subject = subject, self.climb(1)
            elif side:
                self.fail("FROM")
        if not self.accept(")"):
            self.fail("')'") if character or side else self.fail("FROM", "')'")
        if character is None:
            return FunctionCall(_SIDES[side or "BOTH"], (subject,), position=position)
        which = Literal(side or "BOTH", position=position)
        return FunctionCall("trim", (subject, character, which), position=position)

    def _from(self) -> bool:
        return self.accept_any("FROM")

    def atom_reader(self) -> Callable[[], Expression]:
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
        """Whether the keyword that is next can only be meant as a variable, by what follows."""
        at = self.at
        if self.kinds[at] not in RESERVED or self.kinds[at - 1] in ("CASE", "ELSE", "THEN"):
            return False  # the value before END, WHEN or ELSE is missing
        return self.kinds[at + 1] in _AFTER_VARIABLE

    def named_atom_reader(self) -> Callable[[], Expression]:
        at = self.at
        kinds = self.kinds
        if kinds[at + 1] == "{":
            if kinds[at] == "COUNT" and kinds[at + 2] != ".":
                return self._count_subquery
            if self._begins_clause(at + 2) and self.values[at].upper() == "COLLECT":
                return self._collect_subquery
            return self._map_projection
        special = _SPECIAL_CALLS.get(kinds[at])
        if special is not None and kinds[at + 1] == "(":
            binds = kinds[at + 2] in ANY_NAMES and kinds[at + 3 : at + 4] in (["IN"], ["="])
            if binds or kinds[at] in ("SHORTESTPATH", "ALLSHORTESTPATHS") or kinds[at + 2] == "*":
                return MethodType(special, self)
        return self._call

    # ------------------------------------------------------------------ literals

    def _constant(self) -> Expression:
        kind = self.kinds[self.at]
        self.at += 1
        value = None if kind == "NULL" else kind == "TRUE"
        return Literal(value, position=self.starts[self.at - 1])

    def _keyword(self) -> Expression:
        """Read a variable that is named like a keyword."""
        self.at += 1
        return Variable(self.values[self.at - 1], position=self.starts[self.at - 1])

    def _sign(self) -> Expression:
        return self.number()

    def _bad_number(self) -> Expression:
        written = self.values[self.at][:40]
        octal = written.isdecimal() and not set(written) & {"8", "9"}
        hint = f": write 0o{written.lstrip('0') or '0'} for an octal number" if octal else ""
        self.error(f"Invalid number literal '{written}'{hint}", detail="InvalidNumberLiteral")

    def string(self) -> Literal:
        """Read a string literal.

        :raises CypherSyntaxError: an escape in it is not one (``InvalidUnicodeLiteral``).
        """
        at = self.at
        raw = self.values[at]
        try:
            value = unescape_string(raw)
        except ValueError as error:
            message, offset = error.args
            unicode = raw[offset + 1 : offset + 2] in ("u", "U") or "surrogate" in message
            detail = "InvalidUnicodeLiteral" if unicode else "UnexpectedSyntax"
            self.error_within(f"Invalid string literal: {message}", offset, detail)
        self.at += 1
        return Literal(value, position=self.starts[at])

    def _parameter(self) -> Expression:
        self.at += 1
        return Parameter(self.values[self.at - 1], position=self.starts[self.at - 1])

    def map_literal(self) -> MapLiteral:
        position = self.starts[self.at]
        self.expect("{")
        items: list[tuple[str, Expression]] = []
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
            if not self.accept("}"):
                self.fail("','", "'}'")
        return MapLiteral(tuple(items), position=position)

    def _list(self) -> Expression:
        at = self.at
        kinds = self.kinds
        follows = kinds[at + 1]
        named = follows in ANY_NAMES and (follows not in CONSTANTS or at in self.brackets.bar)
        if named and kinds[at + 2] == "IN" and at not in self.brackets.has_comma:
            return self._list_comprehension()
        named = named and kinds[at + 2] == "="
        opens = at + 3 if named else at + 1
        searched = named and kinds[opens] in ("SHORTESTPATH", "ALLSHORTESTPATHS")
        if (
            (named or follows == "(")
            and (searched or kinds[opens] == "(")
            and at in self.brackets.bar
            and (searched or self.pattern_follows(opens))
        ):
            return self._pattern_comprehension()
        self.at = at + 1
        items: list[Expression] = []
        if not self.accept("]"):
            items.append(self.climb(1))
            while self.accept(","):
                items.append(self.climb(1))
            if not self.accept("]"):
                self.fail("','", "']'")
        return ListLiteral(tuple(items), position=self.starts[at])

    # ------------------------------------------------------------------ names

    def _call(self) -> Expression:
        position = self.starts[self.at]
        parts = [self.any_name("a function name")]
        while self.accept("."):
            parts.append(self.any_name("a function name"))
        name = ".".join(parts).lower()
        self.expect("(")
        word = "" if name in self.own_functions else name  # what it may mean to the parser
        if word == "trim" and self.kinds[self.at] != ")":
            return self.trim(position)
        if word == "allreduce":
            return all_reduce(self, position)
        if word == "property_exists":
            return self._property_exists(position)
        distinct = self.distinct()
        if not distinct and self.kinds[self.at] == "ALL" and self._operand(self.at + 1):
            # ``count(ALL x)`` is ``count(x)``; ``count(all(x IN list WHERE ...))`` is not.
            self.at += self.kinds[self.at + 1] != "("
        arguments: list[Expression] = []
        if not self.accept(")"):
            arguments.append(self.climb(1))
            while self.accept(","):
                arguments.append(self.last_word(word) or self.climb(1))
            if not self.accept(")"):
                self.fail("','", "')'")
        wider = self.asked == "25" and word in _WIDER
        name = "@" + name if wider else self.own_functions.get(name, name)
        if word == "uuid" and not arguments:
            name = "uuid.random"
        if word in PLACE_FUNCTIONS and not arguments:
            return place_in_file(self, name, position)
        found = gathered(word, arguments, distinct)
        return found or FunctionCall(name, tuple(arguments), distinct, position=position)

    def _map_projection(self) -> Expression:
        subject = Variable(self.values[self.at], position=self.starts[self.at])
        self.at += 2
        items: list[tuple[str, Expression | None]] = []
        self.deeper()
        while self.kinds[self.at] != "}":
            items.append(self._map_projection_item())
            if not self.accept(","):
                break
        if not self.accept("}"):
            self.fail("','", "'}'")
        self.depth -= 1
        return MapProjection(subject, tuple(items), position=subject.position)

    def _map_projection_item(self) -> tuple[str, Expression | None]:
        if self.accept("."):
            if self.accept("*"):
                return "*", None
            return self.any_name("a property key"), None
        at = self.at
        key = self.any_name("a property key")
        if self.accept(":"):
            return key, self.climb(1)
        self.at = at
        return self.name("a variable"), Variable(key, position=self.starts[at])

    def _count(self) -> Expression:
        at = self.at
        if self.kinds[at + 2] != "*":
            return self._call()
        self.at += 3
        self.expect(")")
        return CountStar(position=self.starts[at])

    # ------------------------------------------------------------------ parentheses

    def _parenthesised(self) -> Expression:
        at = self.at
        if self.pattern_follows(at):
            return PatternPredicate((self.chain(None, at),), position=self.starts[at])
        self.at = at + 1
        expression = self.climb(1)
        if not self.accept(")"):
            self.fail("an operator", "')'")
        return expression

    # ------------------------------------------------------------------ binding a variable

    def binding(self) -> tuple[str, Expression]:
        """Read ``variable IN source``, and return both."""
        variable = self.name("a variable")
        self.expect("IN")
        return variable, self.climb(1)

    def part(self, word: str, opens: int) -> Expression | None:
        """Read the expression after WHERE or ``|`` in the comprehension that opens at ``opens``."""
        if not self.accept(word):
            return None
        bar = self.brackets.bar.get(opens) if word == "WHERE" else None
        separator, self.separator = self.separator, bar
        part = self.climb(1)
        self.separator = separator
        return part

    def _list_comprehension(self) -> Expression:
        at = self.at
        position = self.starts[at]
        self.at += 1
        self.deeper()
        variable, source = self.binding()
        predicate = self.part("WHERE", at)
        projection = self.part("|", at)
        if not self.accept("]"):
            self.fail("']'") if projection else self.fail("'|'", "']'")
        self.depth -= 1
        return ListComprehension(variable, source, predicate, projection, position=position)

    def _pattern_comprehension(self) -> Expression:
        at = self.at
        position = self.starts[at]
        self.at += 1
        self.deeper()
        path = self.path()
        predicate = self.part("WHERE", at)
        projection = self.part("|", at)
        if projection is None:
            if predicate is not None:
                self.fail("'|'")
            self.fail("WHERE", "'|'")
        self.expect("]")
        self.depth -= 1
        return PatternComprehension(path, predicate, projection, position=position)

    def _quantifier(self) -> Expression:
        at = self.at
        self.at += 1
        self.expect("(")
        self.deeper()
        variable, source = self.binding()
        self.expect("WHERE")
        predicate = self.climb(1)
        self.expect(")")
        self.depth -= 1
        return Quantifier(
            self.values[at].lower(), variable, source, predicate, position=self.starts[at]
        )

    def _reduce(self) -> Expression:
        position = self.starts[self.at]
        self.at += 2
        self.deeper()
        accumulator = self.name("a variable")
        self.expect("=")
        initial = self.climb(1)
        self.expect(",")
        variable, source = self.binding()
        self.expect("|")
        body = self.climb(1)
        self.expect(")")
        self.depth -= 1
        return Reduce(accumulator, initial, variable, source, body, position=position)

    def _property_exists(self, position: int) -> Expression:
        """Read ``PROPERTY_EXISTS(n, key)``, whose second argument is a name."""
        self.deeper()
        subject = self.climb(1)
        self.expect(",")
        key = self.any_name("a property key")
        self.expect(")")
        self.depth -= 1
        return IsNull(Property(subject, key, position=position), True, position=position)

    def _extract_or_filter(self) -> Expression:
        """Read the older forms ``extract(x IN list | e)`` and ``filter(x IN list WHERE p)``."""
        at = self.at
        self.at += 2
        self.deeper()
        variable, source = self.binding()
        predicate = self.part("WHERE", at + 1)
        projection = self.part("|", at + 1)
        self.expect(")")
        self.depth -= 1
        return ListComprehension(variable, source, predicate, projection, position=self.starts[at])

    def _shortest(self) -> Expression:
        """Read ``shortestPath(...)`` or ``allShortestPaths(...)`` as an expression."""
        at = self.at
        position = self.starts[at]
        shortest = "one" if self.kinds[at] == "SHORTESTPATH" else "all"
        self.deeper()
        path = self.shortest_path(SHORTEST_VALUE, at, shortest)
        self.depth -= 1
        value = Variable(SHORTEST_VALUE, position=position)
        paths = PatternComprehension(path, None, value, position=position)
        if shortest == "all":
            return paths
        return Index(paths, Literal(0, position=position), position=position)

    # ------------------------------------------------------------------ subqueries

    def _exists(self) -> Expression:
        position = self.starts[self.at]
        self.at += 1
        if self.kinds[self.at] == "{":
            return self._exists_subquery(position)
        if not self.accept("("):
            self.fail("'('", "'{'")
        if self.kinds[self.at] == "(" and self.pattern_follows(self.at):
            patterns = (self.path(),)
            self.expect(")")
            return PatternPredicate(patterns, form="exists", position=position)
        begin = self.at
        subject = self.climb(1)
        if not isinstance(subject, (Property, Index)):
            self.error("exists(...) takes a property or a pattern with a relationship", at=begin)
        self.expect(")")
        return IsNull(subject, True, position=position)

    def _exists_subquery(self, position: int) -> Expression:
        patterns, where, query = self._subquery()
        if query is not None:
            return ExistsSubquery(query, position=position)
        return PatternPredicate(patterns, where, "subquery", position=position)

    def _count_subquery(self) -> Expression:
        position = self.starts[self.at]
        self.at += 1
        patterns, where, query = self._subquery()
        if query is not None:
            return CountSubquery(query, position=position)
        return PatternCount(patterns, where, position=position)

    def _collect_subquery(self) -> Expression:
        position = self.starts[self.at]
        self.at += 2
        self.deeper(_SUBQUERY_LEVELS)
        query = self.query()
        if not self.accept("}"):
            self.fail("'}'")
        self.depth -= _SUBQUERY_LEVELS
        return CollectSubquery(query, position=position)

    def _begins_clause(self, at: int) -> bool:
        kind = self.kinds[at]
        if kind in _CLAUSE_OR_NAME:
            return self.kinds[at + 1] not in _BEHIND_NAMES
        return kind in _CLAUSE_BEGIN

    def _subquery(self) -> tuple[tuple[PathPattern, ...], Expression | None, Query | None]:
        """Read a subquery expression's body: ``{ patterns WHERE ... }`` or ``{ query }``."""
        self.expect("{")
        self.deeper(_SUBQUERY_LEVELS)
        patterns: tuple[PathPattern, ...] = ()
        where: Expression | None = None
        query: Query | None = None
        if self._begins_clause(self.at):
            query = self.query()
            match = _lone_match(query)
            if match is not None:
                patterns, where, query = match.patterns, match.where, None
        else:
            patterns = self.matched()
            where = self.climb(1) if self.accept("WHERE") else None
        if not self.accept("}"):
            self.fail("'}'") if where else self.fail("','", "WHERE", "'}'")
        self.depth -= _SUBQUERY_LEVELS
        return patterns, where, query


def balanced(operator: str, terms: list[Expression]) -> Expression:
    """The terms joined by an associative operator, as a tree of the least height."""
    if len(terms) == 1:
        return terms[0]
    middle = (len(terms) + 1) // 2
    left = balanced(operator, terms[:middle])
    return Binary(operator, left, balanced(operator, terms[middle:]), position=left.position)


def _field_names(kind: type[Any]) -> tuple[str, ...]:
    names = _FIELD_NAMES.get(kind)
    if names is None:
        names = tuple(f.name for f in fields(kind)) if is_dataclass(kind) else ()
        _FIELD_NAMES[kind] = names
    return names


def height(tree: Any) -> int:
    """How many expressions stand inside one another in ``tree`` at most; needs no stack itself."""
    highest = 0
    pending: list[tuple[Any, int]] = [(tree, 0)]
    while pending:
        item, level = pending.pop()
        if isinstance(item, tuple):
            pending.extend([(each, level) for each in item])
            continue
        if isinstance(item, Expression):
            level += 1
            highest = max(highest, level)
        pending.extend([(getattr(item, name), level) for name in _field_names(type(item))])
    return highest


def _lone_match(query: Query) -> Match | None:
    """The MATCH that ``query`` amounts to, where only the number of its rows matters."""
    if len(query.parts) != 1:
        return None
    clauses = query.parts[0].clauses
    match = clauses[0]
    if not isinstance(match, Match) or match.optional or len(clauses) > 2:
        return None
    if len(clauses) == 2:
        last = clauses[1]
        if not isinstance(last, Return):
            return None
        shape = last.projection
        if shape.distinct or shape.skip is not None or shape.limit is not None or shape.order_by:
            return None
        if shape.star or not all(isinstance(item.expression, Literal) for item in shape.items):
            return None
    return match


_FIELD_NAMES: dict[type[Any], tuple[str, ...]] = {}  # of the classes of the tree; no others


_ATOMS: Final[dict[str, Callable[[ExpressionParser], Expression]]] = {
    "(": ExpressionParser._parenthesised,
    "-": ExpressionParser._sign,
    "ALL": ExpressionParser._quantifier,
    "BADNUMBER": ExpressionParser._bad_number,
    "CASE": ExpressionParser.case,
    "CONTAINS": ExpressionParser._call,
    "EXISTS": ExpressionParser._exists,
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


_SPECIAL_CALLS: Final[dict[str, Callable[[ExpressionParser], Expression]]] = {
    "ALLSHORTESTPATHS": ExpressionParser._shortest,
    "ANY": ExpressionParser._quantifier,
    "COUNT": ExpressionParser._count,
    "EXTRACT": ExpressionParser._extract_or_filter,
    "FILTER": ExpressionParser._extract_or_filter,
    "NONE": ExpressionParser._quantifier,
    "REDUCE": ExpressionParser._reduce,
    "SHORTESTPATH": ExpressionParser._shortest,
    "SINGLE": ExpressionParser._quantifier,
}
