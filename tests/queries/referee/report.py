"""The differences of one run: counted where they are meant, shown where they are not."""

import re
from collections import Counter, defaultdict

from tests.queries.referee.databases import Answer
from tests.queries.referee.verdict import Meant, difference, reason, shape

__all__ = ["Report"]

_LITERAL = re.compile(
    r"(?:date|time|datetime|localtime|localdatetime|duration|point)\(_\)|\[[_, ]*\]"
)
_Case = tuple[str, Answer, Answer]


class Report:
    def __init__(self, meant: list[Meant]) -> None:
        self._meant = meant
        self._asked = 0
        self._explained = Counter[str]()
        self._found: dict[str, list[_Case]] = defaultdict(list)

    @property
    def unexplained(self) -> int:
        return sum(map(len, self._found.values()))

    def compare(self, query: str, ours: Answer, theirs: Answer, ordered: bool) -> bool:
        """Take both answers to a statement. Returns whether they agree."""
        self._asked += 1
        kind = difference(ours, theirs, ordered)
        why = kind and reason(kind, query, self._meant)
        if why:
            self._explained[why] += 1
        elif kind:
            self._found[kind].append((query, ours, theirs))
        return not kind

    def print(self, examples: int) -> None:
        on_purpose = self._explained.total()
        print(f"{self._asked} statements: {self.unexplained} differ, {on_purpose} more on purpose")
        for why, count in self._explained.most_common():
            print(f"  {count:5} {why}")
        for kind, cases in sorted(self._found.items(), key=lambda item: -len(item[1])):
            print(f"\n{len(cases)} x {kind}")
            groups: dict[str, list[_Case]] = defaultdict(list)
            for case in cases:
                groups[_LITERAL.sub("_", shape(case[0].replace("\n", " ")))].append(case)
            for group in sorted(groups.values(), key=len, reverse=True)[:examples]:
                query, ours, theirs = min(group, key=lambda case: len(case[0]))
                print(f"  {len(group)} x {query}")
                print(f"    Rayft: {_shown(ours, theirs)}\n    Neo4j: {_shown(theirs, ours)}")


def _shown(answer: Answer, other: Answer) -> str:
    """The rows that the other answer lacks come first."""
    if answer.code:
        return f"{answer.code} {answer.gqlstatus} {answer.message[:200]}"
    rows = sorted(answer.rows, key=set(other.rows).__contains__)
    return f"{answer.columns} {str(rows[:4])[:500]} ({len(rows)} rows)"
