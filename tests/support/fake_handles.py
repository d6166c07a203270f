"""Handles whose statements a test answers, or disturbs."""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from rayft.client.query_runner import QueryOptions, QueryRunner
from rayft.handle.database import Database


def answering(run: Callable[[str, dict[str, Any]], Any]) -> Any:
    """A stand-in for a handle, whose rows come from ``run(statement, parameters)``."""

    def query(text: str, parameters: dict[str, Any]) -> Any:
        rows = run(text, parameters)
        return SimpleNamespace(all=lambda: rows)

    return SimpleNamespace(query=query)


def disturbed(db: Database, before: Callable[[str | None, str, QueryOptions], None]) -> Database:
    """A handle that calls ``before(database, statement, options)`` first, which may raise."""

    class Runner(QueryRunner):
        def run(self, text: str, parameters: Any, options: QueryOptions) -> Any:
            before(self.database, text, options)
            return super().run(text, parameters, options)

    class Disturbed(Database):
        def use(self, name: str | None) -> Database:
            other = self._sharing(Disturbed, name)
            other._runner.__class__ = Runner
            return other

    return Disturbed.use(db, db.name)
