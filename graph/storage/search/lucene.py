"""Parses Lucene's classic query syntax into a tree.

::

    quick fox                       any of the words, the more the better
    +quick -fox    quick AND NOT fox    quick && !fox
    title:fox    title:(fox dog)    "quick fox"    "quick fox"~3    qui*    q?ick    /qui.k/
    quikc~    quick~1    [a TO c]    {a TO *}    fox^2    *:*

A backslash escapes the next character. ``AND`` makes the clauses on both of its sides required, and
affects no others: ``a OR b AND c`` requires b and c, and a is optional. Source: Apache Lucene's
documentation of its classic query parser.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import Enum

from rayft.graph.errors import CypherArgumentError

# Nesting is limited because parsing is recursive, and clauses because each one costs a search.
_DEPTH_MAX = 100
_CLAUSES_MAX = 1_024

Normalize = Callable[[str], str]


class Occur(Enum):
    """Whether a clause of a query is optional, required or prohibited."""

    SHOULD = 0
    MUST = 1
    NOT = 2


@dataclass(frozen=True)
class LuceneQuery:
    """A node of a Lucene query. ``field`` is the property searched, or None for all."""

    field: str | None = None
    boost: float = 1.0


@dataclass(frozen=True)
class Words(LuceneQuery):
    """A query for any of the terms of a text."""

    text: str = ""


@dataclass(frozen=True)
class Phrase(LuceneQuery):
    """A query for adjacent terms, which may be moved by ``slop`` positions in all."""

    text: str = ""
    slop: int = 0


@dataclass(frozen=True)
class Fuzzy(LuceneQuery):
    """A query for the terms within ``edits`` single-character edits of ``text``."""

    text: str = ""
    edits: int = 2


@dataclass(frozen=True)
class Pattern(LuceneQuery):
    """A query for the terms that match a regular expression and begin with ``prefix``."""

    expression: str = ""
    prefix: str = ""


@dataclass(frozen=True)
class Range(LuceneQuery):
    """A query for the terms between two bounds. None leaves a side open."""

    low: str | None = None
    high: str | None = None
    low_inclusive: bool = True
    high_inclusive: bool = True


@dataclass(frozen=True)
class Everything(LuceneQuery):
    """The query ``*:*``, which matches every document."""


@dataclass(frozen=True)
class BooleanClause:
    occur: Occur
    query: LuceneQuery


@dataclass(frozen=True)
class BooleanQuery(LuceneQuery):
    clauses: tuple[BooleanClause, ...] = ()


_TOKEN = re.compile(
    r"""\s*(?:
      (?P<and>AND(?![^\s()"])|&&) | (?P<or>OR(?![^\s()"])|\|\|) | (?P<not>NOT(?![^\s()"])|!)
    | (?P<sign>[+-]) | (?P<open>\() | (?P<close>\)) | (?P<boost>\^\s*[0-9]+(?:\.[0-9]+)?)
    | (?P<fuzzy>~(?:[0-9]+(?:\.[0-9]+)?)?) | (?P<colon>:)
    | "(?P<quoted>(?:[^"\\]|\\.)*)"
    | /(?P<regex>(?:[^/\\]|\\.)*)/
    | (?P<range>[\[{]\s*(?:"(?:[^"\\]|\\.)*"|(?:\\.|[^\s"\]}\\])+)\s+TO\s+
        (?:"(?:[^"\\]|\\.)*"|(?:\\.|[^\s"\]}\\])+)\s*[\]}])
    | (?P<term>(?:\\.|[^\s+\-!():^\[\]"{}~\\/])(?:\\.|[^\s!():^\[\]"{}~\\/])*)
    )""",
    re.VERBOSE | re.DOTALL,
)
_RANGE = re.compile(
    r'[\[{]\s*("(?:[^"\\]|\\.)*"|(?:\\.|[^\s"\]}\\])+)\s+TO\s+("(?:[^"\\]|\\.)*"|(?:\\.|[^\s"\]}\\])+)',
    re.DOTALL,
)
_ESCAPED = re.compile(r"\\(.)", re.DOTALL)
_UNESCAPED = re.compile(r"(\\.)|[^\\]+", re.DOTALL)
# The parts of a term with wildcards: group 1 is an escaped character, 2 a wildcard, and 3 text.
_PARTS = re.compile(r"\\(.)|([*?])|([^\\*?]+)", re.DOTALL)
_WILDCARDS = {"*": ".*", "?": "."}


def parse_query(text: str, normalize: Normalize) -> LuceneQuery:
    """Parse a Lucene query. Raises ``CypherArgumentError`` with the place of a syntax error.

    ``normalize`` folds the case of terms that the analyzer does not cut into words.
    """
    parser = _LuceneParser(text, normalize)
    query = parser.group(None, 0)
    if parser.kind != "end":
        raise parser.unexpected()
    return query


class _LuceneParser:
    """Parses a Lucene query by recursive descent. ``kind`` and ``value`` are the next token."""

    def __init__(self, text: str, normalize: Normalize) -> None:
        self._normalize = normalize
        self._text = text
        self._end = 0
        self._start = 0
        self._clause_count = 0
        self.kind = self.value = ""
        self._advance()

    def _advance(self) -> None:
        """Read the next token into ``kind`` and ``value``.

        The kinds are the groups of ``_TOKEN``.
        """
        self._start = self._end
        match = _TOKEN.match(self._text, self._end)
        if match is None:
            if self._text[self._end :].strip():
                raise self.unexpected()
            self.kind = "end"
            self.value = ""
            return
        kind = match.lastgroup
        assert kind is not None, "each alternative has a name"
        self.kind, self.value, self._end = kind, match[kind], match.end()

    def unexpected(self) -> CypherArgumentError:
        rest = self._text[self._start :].strip()
        what = f"unexpected {rest[:20]!r}" if rest else "it ends where a term is expected"
        return CypherArgumentError(
            f"Cannot read the query {self._text[:200]!r}: {what} at character {self._start + 1}. A"
            " backslash before a character such as : ( ) \\" + '"' + " makes it an ordinary one."
        )

    def group(self, field: str | None, depth: int) -> LuceneQuery:
        """Parse clauses up to a closing bracket or the end."""
        if depth > _DEPTH_MAX:
            raise CypherArgumentError(f"A query may be nested at most {_DEPTH_MAX} levels deep.")
        clauses: list[BooleanClause] = []
        while not clauses or self.kind not in ("end", "close"):
            connective = ""
            if clauses and self.kind in ("and", "or"):
                connective = self.kind
                self._advance()
            occur = Occur.SHOULD
            if self.kind in ("not", "sign"):
                occur = Occur.MUST if self.value == "+" else Occur.NOT
                self._advance()
            if connective == "and":
                if clauses[-1].occur is not Occur.NOT:
                    clauses[-1] = replace(clauses[-1], occur=Occur.MUST)
                if occur is Occur.SHOULD:
                    occur = Occur.MUST
            clauses.append(BooleanClause(occur, self._clause(field, depth)))
            self._clause_count += 1
            if self._clause_count > _CLAUSES_MAX:
                raise CypherArgumentError(f"A query may have at most {_CLAUSES_MAX} clauses.")
        if len(clauses) == 1 and clauses[0].occur is not Occur.NOT:
            return clauses[0].query
        return BooleanQuery(field, clauses=tuple(clauses))

    def _clause(self, field: str | None, depth: int, *, named: bool = False) -> LuceneQuery:
        """Parse one clause. ``named`` says that its field's name has just been read."""
        kind = self.kind
        value = self.value
        if kind not in ("term", "quoted", "regex", "range", "open"):
            raise self.unexpected()
        self._advance()
        if kind == "term" and self.kind == "colon":
            if named:
                raise self.unexpected()
            self._advance()
            if value == "*" and (self.kind, self.value) == ("term", "*"):
                self._advance()
                return self._with_boost(Everything())
            return self._clause(_unescape(value), depth, named=True)
        if kind == "open":
            query = self.group(field, depth + 1)
            if self.kind != "close":
                raise self.unexpected()
            self._advance()
        elif kind == "quoted":
            query = Phrase(field, text=_unescape(value), slop=int(self._read_tilde(0)))
        elif kind == "regex":
            literal = _UNESCAPED.sub(lambda part: part[1] or self._normalize(part[0]), value)
            query = Pattern(field, expression=literal.replace("\\/", "/"))
        elif kind == "range":
            query = _range_query(field, value, self._normalize)
        else:
            query = self._term(field, value)
        return self._with_boost(query)

    def _with_boost(self, query: LuceneQuery) -> LuceneQuery:
        if self.kind != "boost":
            return query
        boost = float(self.value[1:])
        self._advance()
        return replace(query, boost=query.boost * boost)

    def _read_tilde(self, default: float) -> float:
        """Consume ``~n`` and return n, or 2 for a bare ``~``. Without one, return ``default``."""
        if self.kind != "fuzzy":
            return default
        number = float(self.value[1:] or 2)
        self._advance()
        return number

    def _term(self, field: str | None, value: str) -> LuceneQuery:
        """Turn a bare term into a fuzzy query, a wildcard pattern or plain words."""
        if self.kind == "fuzzy":
            edits = self._read_tilde(2)
            text = self._normalize(_unescape(value))
            if 0 < edits < 1:  # older Lucene syntax gives a similarity from 0 to 1 instead
                edits = (1 - edits) * len(text)
            return Fuzzy(field, text=text, edits=int(min(edits, 2)))
        if value.isalnum():
            return Words(field, text=value)
        wildcard_positions = [match.start() for match in _PARTS.finditer(value) if match[2]]
        if not wildcard_positions:
            return Words(field, text=_unescape(value))
        expression = "".join(
            [
                _WILDCARDS.get(part[2]) or re.escape(self._normalize(part[1] or part[3]))
                for part in _PARTS.finditer(value)
            ]
        )
        return Pattern(
            field,
            expression=expression,
            prefix=self._normalize(_unescape(value[: wildcard_positions[0]])),
        )


def _unescape(text: str) -> str:
    """Remove the backslashes that escape characters."""
    return _ESCAPED.sub(r"\1", text) if "\\" in text else text


def _range_query(field: str | None, text: str, normalize: Normalize) -> LuceneQuery:
    match = _RANGE.match(text)
    assert match is not None, "the token has this form"
    low, high = (
        None if bound == "*" else normalize(_unescape(bound.strip('"'))) for bound in match.groups()
    )
    return Range(
        field, low=low, high=high, low_inclusive=text[0] == "[", high_inclusive=text[-1] == "]"
    )
