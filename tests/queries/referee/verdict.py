"""What two answers differ in, and whether that is meant."""

import re
from collections import Counter
from functools import partial
from pathlib import Path
from typing import NamedTuple

from tests.queries.referee.databases import Answer
from tests.queries.referee.values import nearly_equal

__all__ = ["Meant", "difference", "meant_differences", "reason", "shape"]

_ZERO = re.compile(r"(?<![\w.-])-?0(?:\.0)?(?![\w.])")
_PRODUCT = "Statement.CartesianProduct"
_FILE = Path(__file__).with_name("differences.tsv")


class Meant(NamedTuple):
    """A difference on purpose: patterns of its kind and of the statement, and why."""

    kind: re.Pattern[str]
    statement: re.Pattern[str]
    reason: str


def difference(ours: Answer, theirs: Answer, ordered: bool = False) -> str:
    """The kind of difference, or "". Rows are compared as a bag unless they are ``ordered``."""
    if ours.code or theirs.code:
        return _of_errors(ours, theirs)
    if ours.columns != theirs.columns:
        return "columns"
    if ours.counters != theirs.counters:
        return f"counters: {dict(ours.counters)} | {dict(theirs.counters)}"
    if Counter(ours.rows) != Counter(theirs.rows):
        both = sorted(ours.rows), sorted(theirs.rows)
        if _but_for_zeros(*both):
            return "signs of zeros"
        if len(ours.rows) == len(theirs.rows) and all(map(nearly_equal, *both)):
            return "last digits"
        if len(ours.rows) == len(theirs.rows) and all(map(partial(nearly_equal, bits=32), *both)):
            return "last digits of 32 bits"
        if Counter(map(_whole, ours.rows)) == Counter(map(_whole, theirs.rows)):
            return "Integers and Floats"
        if Counter(map(_words, ours.rows)) == Counter(map(_words, theirs.rows)):
            return "order in lists"
        return "rows"
    if ordered and ours.rows != theirs.rows:
        return "order of rows"
    if ours.notifications != theirs.notifications:
        more, less = Counter(ours.notifications), Counter(theirs.notifications)
        if not less - more and all(".Unknown" in code for code in more - less):
            return "more notifications of unknown names"
        if set(less - more) == {_PRODUCT} and all(".Unknown" in code for code in more - less):
            return "fewer notifications of Cartesian products"
        return f"notifications: {ours.notifications} | {theirs.notifications}"
    return ""


def _but_for_zeros(ours: list[str], theirs: list[str]) -> bool:
    """Whether rows differ in 0, 0.0 and -0.0, and else in last digits at most."""
    zeros = [_ZERO.findall(" ".join(rows)) for rows in (ours, theirs)]
    if len(ours) != len(theirs) or zeros[0] == zeros[1] or "-0.0" not in zeros[0] + zeros[1]:
        return False
    plain = [[_ZERO.sub("0", row) for row in rows] for rows in (ours, theirs)]
    return all(map(nearly_equal, *plain))


def _whole(shown: str) -> str:
    """Equal for values that differ in 1 and 1.0 alone."""
    return re.sub(r"(?<=\d)\.0\b", "", shown)


def _words(shown: str) -> tuple[str, ...]:
    """Equal for values that differ in the order within lists, and in the last digits of floats."""
    shown = re.sub(r"\d+\.\d+(?:e[+-]?\d+)?", lambda number: f"{float(number[0]):.11e}", shown)
    return tuple(sorted(re.findall(r"[^\s,\[\](){}]+|[\[\](){}]", shown)))


def _of_errors(ours: Answer, theirs: Answer) -> str:
    if not theirs.code:
        return f"only Rayft refuses: {ours.code}: {shape(ours.message)}"
    if not ours.code:
        return f"only Neo4j refuses: {theirs.code}: {shape(theirs.message)}"
    if ours.code != theirs.code:
        return f"code: {ours.code} | {theirs.code}"
    if ours.gqlstatus != theirs.gqlstatus:
        return f"gqlstatus: {ours.gqlstatus} | {theirs.gqlstatus}"
    return ""


def shape(message: str) -> str:
    """A message without what belongs to one statement."""
    first = message.partition("\n")[0]
    return re.sub(r"'[^']*'|`[^`]*`|\"[^\"]*\"|\w+\{[^}]*\}|-?\d[\d.E]*", "_", first)[:90]


def meant_differences() -> list[Meant]:
    lines = _FILE.read_text("utf-8").splitlines()
    found = [line.split("\t") for line in lines if line and not line.startswith("#")]
    return [Meant(re.compile(kind), re.compile(query, re.S), why) for kind, query, why in found]


def reason(kind: str, query: str, meant: list[Meant]) -> str:
    """Why this difference is meant, or ""."""
    matching = (m.reason for m in meant if m.kind.search(kind) and m.statement.search(query))
    return next(matching, "")
