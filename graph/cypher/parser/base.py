"""The cursor over the tokens that all parts of the parser share.

``TokenCursor`` is the base class of the parser. ``at`` is the index of the next token in the
lexer's parallel lists. For ``RETURN n``, ``kinds`` begins with ``"RETURN", "NAME"``, and ``values``
with ``"RETURN", "n"``. ``accept`` consumes a token if it matches, ``expect`` raises a syntax error
if it does not, and ``fail`` reports what was expected. A *keyword* has a token kind of its own. Any
other *word* has the kind ``NAME``, and is matched by its text (``accept_word``).

The parser avoids backtracking, so that parsing takes linear time. Sometimes a few tokens of
lookahead are not enough: ``(a)-[...`` may be a pattern or a subtraction, and ``[x IN ...`` a
comprehension or a list. The parser then consults ``Brackets``, a table of matching brackets that is
built once per text.

Two limits keep trees shallow, so that neither the parser nor anything that walks the tree later
can run out of stack: nesting is counted while parsing (``DEPTH_MAX``), and the height of a finished
tree is measured where long chains such as ``1+1+1+...`` could have made it higher than its nesting.
"""

import math
from collections.abc import Callable, Mapping
from functools import cached_property
from typing import Final, NoReturn

from rayft.graph import gql
from rayft.graph.cypher.parser.did_you_mean import remedy
from rayft.graph.cypher.parser.lexer import ANY_NAMES, NAMES, RESERVED, Tokens, syntax_error
from rayft.graph.cypher.syntax import Parameter
from rayft.graph.errors import CypherSyntaxError
from rayft.graph.limits import QUERY_STEPS_MAX
from rayft.graph.storage.base.nested_values import joined_path

# Words that mean a number, unless a variable has that name.
NUMBER_NAMES: Final = {"INF": math.inf, "INFINITY": math.inf, "NAN": math.nan}

# The maximum nesting depth and tree height of an expression. A level costs the parser three stack
# frames. Python allows a thousand, of which the caller has used some.
DEPTH_MAX: Final = 200

# The keywords that are always literals in an expression.
CONSTANTS: Final = frozenset({"FALSE", "NULL", "TRUE"})
# These keywords are not read as names if the given symbol follows them.
_CALLS: Final = {"ALL": "(", "CONTAINS": "(", "EXISTS": "({"}
# Tokens that can begin an operand. Signs are left out, since they may also be binary operators.
_OPERAND_BEGIN: Final = (
    NAMES | CONSTANTS | frozenset({"ALL", "BADNUMBER", "CASE", "EXISTS", "FLOAT", "INTEGER", "NOT"})
) | {"PARAMETER", "STRING", "(", "[", "{"}

_CLOSER: Final = {"(": ")", "[": "]", "{": "}"}


class Brackets:
    """An index of a text's brackets, keyed by the token index of the opening bracket.

    ``close`` gives the closing bracket, and ``bar`` the last ``|`` directly inside. ``has_comma``
    holds the brackets with a comma directly inside.
    """

    __slots__ = ("bar", "close", "has_comma")

    def __init__(self, kinds: list[str]) -> None:
        self.close: dict[int, int] = {}
        self.has_comma: set[int] = set()
        self.bar: dict[int, int] = {}
        opened: list[int] = []
        for index, kind in enumerate(kinds):
            if kind in _CLOSER:
                opened.append(index)
            elif kind == ")" or kind == "]" or kind == "}":
                if opened and _CLOSER[kinds[opened[-1]]] == kind:
                    self.close[opened.pop()] = index
                else:
                    opened.clear()
            elif kind == "," and opened:
                self.has_comma.add(opened[-1])
            elif kind == "|" and opened:
                self.bar[opened[-1]] = index


class TokenCursor:
    """The parser's position in the tokens, with the basic steps to inspect and consume them."""

    def __init__(self, tokens: Tokens) -> None:
        self.tokens = tokens
        self.kinds = tokens.kinds
        self.values = tokens.values
        self.starts = tokens.starts
        self.ends = tokens.ends
        self.at = 0
        self.depth = 0
        self._steps = 0
        # Declared variables named like a number (INF, NAN). They hide that number.
        self.number_names: set[str] = set()
        # Keywords that earlier text has declared as variables, such as ``order`` in
        # ``MATCH (order:Order) RETURN order``.
        self.keyword_names: set[str] = set()
        # Maps the lower-case names of user-defined functions to their names in the syntax tree.
        self.own_functions: Mapping[str, str] = {}
        self.memgraph = False  # whether the text is in Memgraph's dialect (``dialect.py``)

    @cached_property
    def brackets(self) -> Brackets:
        return Brackets(self.kinds)

    def count_steps(self, steps: int = 1) -> None:
        """Count steps of the query, and refuse it as soon as it has too many.

        Each clause but CREATE is a step, and MERGE and OPTIONAL are one more. So is each
        relationship to be matched, and each node to be matched without a relationship.
        """
        self._steps += steps
        if self._steps > QUERY_STEPS_MAX:
            raise CypherSyntaxError(
                f"The query has more than {QUERY_STEPS_MAX:,} steps, counting its clauses and the"
                " parts of its patterns. Split it into several, or pass its data as a parameter"
                " and UNWIND that.",
                detail="QueryTooComplex",
            )

    # ------------------------------------------------------- consuming tokens

    def accept(self, kind: str) -> bool:
        """Consume the next token if it has this kind, and return whether it did."""
        if self.kinds[self.at] == kind:
            self.at += 1
            return True
        return False

    def distinct(self) -> bool:
        """Consume DISTINCT if it is next and does not name a variable."""
        return not self.names_variable(self.at) and self.accept("DISTINCT")

    def expect(self, kind: str, *others: str, meant: str = "") -> None:
        """Consume the next token, which must have this kind. See ``fail`` for ``meant``.

        An error also names ``others``, the alternatives that the caller has ruled out.
        """
        if self.kinds[self.at] != kind:
            self.fail(*others, kind if kind.isalpha() else f"'{kind}'", meant=meant)
        self.at += 1

    def accept_word(self, word: str) -> bool:
        """Consume the next token if it is ``word``, and return whether it did.

        ``word`` must be in upper case. For a keyword of the lexer, use ``accept`` instead.
        """
        at = self.at
        if self.kinds[at] == "NAME" and self.values[at].upper() == word:
            if self.tokens.text[self.starts[at]] == "`":
                return False
            self.at = at + 1
            return True
        return False

    def accept_any(self, word: str) -> bool:
        """Consume the next token if it is this word, whether it is a keyword or not."""
        return self.accept(word) or self.accept_word(word)

    def expect_word(self, *words: str) -> str:
        """Consume and return the next token, which must be one of these words or keywords."""
        return next(filter(self.accept_any, words), None) or self.fail(*words)

    def is_name(self) -> bool:
        """Whether the next token can name a variable."""
        return self.kinds[self.at] in NAMES

    def names_variable(self, at: int) -> bool:
        """Whether the keyword at token ``at``, where an expression may begin, names a variable.

        The keyword is a variable if a property key follows it. It is also a variable if one was
        declared with that name, and the keyword's usual meaning does not fit here. In ``NOT not``,
        the first word is the operator and the second is a variable.
        """
        kind = self.kinds[at]
        follows = self.kinds[at + 1]
        if follows == "{" and self.kinds[at + 2] == ".":
            return True  # a map projection
        if kind in CONSTANTS or follows in _CALLS.get(kind, ()):
            return False
        if follows == ".":
            return True
        if kind not in self.keyword_names:
            return False
        if kind == "CASE" and follows == "[":  # case[0], or CASE [0] WHEN
            close = self.brackets.close.get(at + 1, at)
            return self.kinds[close + 1] != "WHEN"
        if kind == "CASE":
            return self.kinds[at - 1] == "CASE" or not (
                follows == "WHEN" or self.begins_operand(at + 1)
            )
        return not (kind in ("DISTINCT", "NOT") and self.begins_operand(at + 1))

    def begins_operand(self, at: int) -> bool:
        """Whether token ``at`` can begin an operand. Signs do not count, as they may be binary."""
        kind = self.kinds[at]
        return kind in _OPERAND_BEGIN or kind in self.keyword_names

    def name(self, what: str) -> str:
        """Consume and return a variable name. Keywords are allowed as names."""
        at = self.at
        if self.kinds[at] not in ANY_NAMES:
            self.fail(what)
        self.at = at + 1
        return self.record_variable(self.values[at])

    def list_of[T](self, read: Callable[[], T], separator: str = ",") -> tuple[T, ...]:
        """Parse a list of one or more items, each with ``read``."""
        items = [read()]
        while self.accept(separator):
            items.append(read())
        return tuple(items)

    def property_path(self) -> str:
        """Parse the property key of an index, or a nested path such as ``address.city``."""
        return joined_path(self.list_of(lambda: self.any_name("a property key"), "."))

    def any_name(self, what: str) -> str:
        """Consume and return a label, type, property key or alias. Keywords are allowed."""
        at = self.at
        if self.kinds[at] not in ANY_NAMES:
            self.fail(what)
        self.at = at + 1
        return (
            self.record_variable(self.values[at]) if self.kinds[at - 1] == "AS" else self.values[at]
        )

    def record_variable(self, variable: str) -> str:
        """Record a declared variable (see ``keyword_names``), and return its name."""
        word = variable.upper()
        if word in RESERVED:
            self.keyword_names.add(word)
        elif word in NUMBER_NAMES:
            self.number_names.add(variable)
        return variable

    def written_parameter(self) -> Parameter | None:
        """Consume and return the next token if it is a parameter that the client wrote.

        Return None for other tokens, and for a parameter that ``normalise`` made from a literal.
        """
        at = self.at
        if self.kinds[at] != "PARAMETER" or self.values[at].startswith(" "):
            return None
        self.at = at + 1
        return Parameter(self.values[at], position=self.starts[at])

    def number_at(self) -> int | None:
        """Consume and return the next token if it is an unsigned integer; else return None."""
        if self.kinds[self.at] != "INTEGER":
            return None
        value = self.values[self.at]
        if not value.isdecimal() or len(value) > 9:
            self.error("The number of hops must be a decimal integer below 1000000000")
        self.at += 1
        return int(value)

    # ------------------------------------------------------------------ nesting

    def deeper(self, levels: int = 1) -> None:
        """Add ``levels`` to the nesting depth. The caller subtracts them when it is done."""
        self.depth += levels
        if self.depth > DEPTH_MAX:
            self.too_deep(self.starts[self.at])

    def too_deep(self, offset: int) -> NoReturn:
        raise syntax_error(
            self.tokens.text,
            offset,
            f"The expression is nested too deeply here: the limit is {DEPTH_MAX} levels. "
            "Split it with WITH, or pass a list as a parameter",
            detail="NestedTooDeeply",
        )

    # ------------------------------------------------------------------ errors

    def fail(
        self, *expected: str, meant: str = "", diagnostics: gql.Diagnostics = gql.DEFAULT
    ) -> NoReturn:
        """Raise a syntax error, because the next token is none of the ``expected`` ones.

        ``meant`` is a correction for the message to suggest.
        """
        hint = f" (did you mean {meant}?)" if meant else remedy(self.values[self.at])
        message = f"{self._found()}: expected {_either(expected)}{hint}"
        raise syntax_error(self.tokens.text, self.starts[self.at], message, diagnostics=diagnostics)

    def error(
        self,
        message: str,
        *,
        at: int | None = None,
        detail: str = "UnexpectedSyntax",
        code: str | None = None,
        diagnostics: gql.Diagnostics = gql.DEFAULT,
    ) -> NoReturn:
        """Raise a syntax error at token ``at``, by default the next one."""
        place = self.starts[self.at if at is None else at]
        raise syntax_error(
            self.tokens.text, place, message, detail=detail, code=code, diagnostics=diagnostics
        )

    def error_within(self, message: str, offset: int, detail: str) -> NoReturn:
        """Raise a syntax error ``offset`` characters into the next token."""
        raise syntax_error(self.tokens.text, self.starts[self.at] + offset, message, detail=detail)

    def _found(self) -> str:
        if self.kinds[self.at] == "EOF":
            return "Unexpected end of input"
        written = self.tokens.text[self.starts[self.at] : self.tokens.ends[self.at]]
        if len(written) > 40:
            written = written[:40] + "..."
        return f"Invalid input '{written}'"


def _either(expected: tuple[str, ...]) -> str:
    if len(expected) == 1:
        return expected[0]
    return f"{', '.join(expected[:-1])} or {expected[-1]}"
