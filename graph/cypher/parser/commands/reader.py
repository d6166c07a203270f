"""Provides the token reader and the ``Form`` class that all command grammars share.

A *command* is an administrative statement, such as CREATE USER or SHOW SERVERS. Each module of this
folder lists the forms of its commands, and ``grammar.py`` chooses among them by keywords.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import pairwise, product
from typing import TYPE_CHECKING, Final, NoReturn

from msgspec import Struct

from rayft.graph.cypher.parser.lexer import ANY_NAMES, Tokens, unescape_string
from rayft.graph.cypher.parser.show import read_selection
from rayft.graph.cypher.syntax import Mode, Parameter, ShowCommand
from rayft.graph.cypher.syntax.commands import Action, Text
from rayft.graph.errors import CypherSyntaxError

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.parser import Parser


_SELECTION: Final = ("YIELD", "WHERE", "RETURN")
_IN_BARE_NAMES: Final = ANY_NAMES | {"INTEGER", "FLOAT", "BADNUMBER", "-", "."}


class Form(Struct, frozen=True):
    """The grammar of one command: its leading keywords, and a function that parses the rest.

    In ``keywords``, ``A|B`` is a choice, and ``[A|B]`` is optional. ``read`` parses what follows
    them, or returns None if the statement turns out to be a query. ``usage`` is shown with an
    error. If the form is ``secret``, no error quotes the text, which may hold a password.
    """

    keywords: str
    read: Callable[[CommandReader], Action | None]
    usage: str = ""
    secret: bool = False


class UnquotedError(CypherSyntaxError):
    """A syntax error whose message holds no part of the statement."""


def unsupported(what: str, remedy: str) -> NoReturn:
    raise CypherSyntaxError(f"{what} is not supported here. {remedy}. Nothing was done.")


def spellings(keywords: str) -> Iterator[tuple[str, ...]]:
    """Expand a keyword pattern into all its spellings. ``A|B`` is a choice, ``[A|B]`` optional."""
    choices = [word.replace("[", "|").rstrip("]").split("|") for word in keywords.split()]
    return (tuple(filter(None, words)) for words in product(*choices))


def word_at(tokens: Tokens, at: int) -> str:
    """Return token ``at`` in the form that is compared with keywords.

    An unquoted word is returned in upper case. Any other token gives its kind in lower case, such
    as "string", or "name" for a name in backquotes.
    """
    if at >= len(tokens.kinds):
        return "EOF"
    kind = tokens.kinds[at]
    if kind not in ANY_NAMES:
        return kind if kind == "EOF" else kind.lower()
    return "name" if tokens.text[tokens.starts[at]] == "`" else tokens.values[at].upper()


class CommandReader:
    """Parses the rest of a command that began with ``keywords``."""

    def __init__(self, parser: Parser, form: Form, keywords: tuple[str, ...]) -> None:
        self.parser = parser
        self.list_of = parser.list_of
        self.keywords = keywords
        self.name = " ".join(keywords)
        self._usage = form.usage or self.name
        self._secret = form.secret
        self._yielded: list[str] = []  # the variables of the YIELD clauses read so far

    # ------------------------------------------------------------------ keywords

    def next_is(self, *choices: str) -> bool:
        return word_at(self.parser.tokens, self.parser.at) in choices

    def accept(self, words: str) -> bool:
        """Consume the space-separated ``words`` if all are next, and return whether they were."""
        parser = self.parser
        wanted = words.split()
        if any(word_at(parser.tokens, at) != word for at, word in enumerate(wanted, parser.at)):
            return False
        parser.at += len(wanted)
        return True

    def expect(self, *choices: str) -> str:
        """Consume one of the choices, which must be next, and return it."""
        found = next(filter(self.accept, choices), None)
        if found is None:
            self.fail(*(words if words[0].isalpha() else f"'{words}'" for words in choices))
        return found

    def at_end(self) -> bool:
        return self.next_is(";", "EOF")

    def at_selection(self) -> bool:
        """Whether the command ends here, or goes on with YIELD, WHERE or RETURN."""
        return self.at_end() or self.next_is(*_SELECTION)

    # ------------------------------------------------------------------ values

    def string(self) -> str:
        parser = self.parser
        if not self.next_is("string"):
            self.fail("a string in quotes")
        try:
            value = unescape_string(parser.values[parser.at])
        except ValueError:
            self.fail("a string with valid escapes")
        parser.at += 1
        return value

    def text(self) -> Text:
        """Parse a string or a parameter."""
        return self._parameter() or self.string()

    def state(self) -> Text:
        """Parse a timestamp or a bookmark: a string, a parameter, or a whole number."""
        parser = self.parser
        if self.next_is("string", "parameter") or not parser.values[parser.at].isdecimal():
            return self.text()
        parser.at += 1
        return parser.values[parser.at - 1]

    def identifier(self) -> Text:
        """Parse the name of a user or a role, or a parameter."""
        if self.parser.kinds[self.parser.at] in ANY_NAMES:
            return self.parser.any_name("a name")
        return self._parameter() or self.fail("a name")

    def new_name(self) -> tuple[Text, bool]:
        """Parse a name. Return it, and whether the command has IF NOT EXISTS.

        IF NOT EXISTS may follow the name or, as in Memgraph, precede it.
        """
        precedes = self.accept("IF NOT EXISTS")
        return self.identifier(), precedes or self.accept("IF NOT EXISTS")

    def replaces(self, if_not_exists: bool) -> bool:
        """Whether the command has OR REPLACE, which is refused together with IF NOT EXISTS."""
        if "REPLACE" in self.keywords and if_not_exists:
            self.error("OR REPLACE and IF NOT EXISTS are mutually exclusive")
        return "REPLACE" in self.keywords

    def list_or_all[T](self, read: Callable[[], T]) -> tuple[T, ...]:
        """Parse a list of items, each with ``read``. Return an empty tuple for ``*``."""
        return () if self.accept("*") else self.parser.list_of(read)

    def dashed_name(self) -> Text:
        """Parse a name such as ``my-db.v2``, a string, or a parameter."""
        parser = self.parser
        if parser.kinds[parser.at] not in _IN_BARE_NAMES:
            return self.text() if self.next_is("string", "parameter") else self.fail("a name")
        parts = [parser.values[parser.at]]
        parser.at += 1
        while (
            parser.kinds[parser.at] in _IN_BARE_NAMES
            and parser.starts[parser.at] == parser.ends[parser.at - 1]
        ):
            parts.append(parser.values[parser.at])
            parser.at += 1
        return "".join(parts)

    def integer(self, what: str) -> int:
        parser = self.parser
        digits = parser.values[parser.at]
        if self.next_is("string", "parameter") or not digits.isdecimal() or len(digits) > 9:
            self.fail(what)
        parser.at += 1
        return int(digits)

    def selection(self, what: str) -> ShowCommand | None:
        """Parse an optional YIELD, WHERE and RETURN. Errors name the command as ``SHOW what``."""
        if not self.next_is(*_SELECTION):
            return None
        parser = self.parser
        begin = self.parser.at
        selection = read_selection(parser, what, Mode.RUN, self._yielded)
        self._yielded += [variable for _, variable in selection.yields or ()]
        kinds = parser.kinds[begin : parser.at]
        if self.at_end() and ("{", "MATCH") in pairwise(kinds):
            self.error(f"A subquery after SHOW {what.upper()} cannot read the graph")
        return selection

    def _parameter(self) -> Parameter | None:
        parser = self.parser
        return Parameter(parser.values[parser.at - 1]) if parser.accept("PARAMETER") else None

    # ------------------------------------------------------------------ errors

    def fail(self, *expected: str) -> NoReturn:
        """Raise a syntax error, because the next token is none of the ``expected`` ones."""
        if self._secret:
            self.error(f"Expected {' or '.join(expected)}")
        try:
            self.parser.fail(*expected)
        except CypherSyntaxError as error:
            message = f"{error.message}\nWrite it as: {self._usage}"
            raise CypherSyntaxError(
                message, detail=error.detail, diagnostics=error.diagnostics
            ) from None

    def error(self, problem: str) -> NoReturn:
        """Raise a syntax error. ``problem`` must not quote a command that may hold a password."""
        usage = self._usage if self._usage.endswith(".") else f"{self._usage}."
        raise UnquotedError(f"{problem}. Write it as: {usage} Nothing was done.") from None
