"""Neo4j's answers in a file, so that the next run with the same statements need not ask again."""

import json
from collections.abc import Callable
from dataclasses import asdict
from hashlib import sha256
from pathlib import Path

from tests.queries.referee.databases import Answer

__all__ = ["Memory", "answer_from", "as_json"]


def as_json(answer: Answer) -> dict[str, object]:
    return {name: value for name, value in asdict(answer).items() if value}


def answer_from(found: dict[str, object]) -> Answer:
    lists = {name: tuple(value) for name, value in found.items() if isinstance(value, list)}
    return Answer(**{**found, **lists})  # type: ignore[arg-type]


class Memory:
    def __init__(self, path: Path | None) -> None:
        self._known: dict[str, list[dict[str, object]]] = {}
        if path and path.exists():
            with path.open(encoding="utf-8") as lines:
                self._known = dict(map(json.loads, lines))
        self._file = path and path.open("a", encoding="utf-8")

    def answers(self, question: object, ask: Callable[[], list[Answer]]) -> list[Answer]:
        """What was answered to this question, or else what ``ask`` gives now."""
        key = sha256(repr(question).encode()).hexdigest()[:32]
        if key in self._known:
            return [answer_from(found) for found in self._known[key]]
        answers = ask()
        if self._file:
            line = json.dumps([key, [as_json(answer) for answer in answers]])
            self._file.write(line + "\n")
            self._file.flush()
        return answers
