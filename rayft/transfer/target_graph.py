"""Asks what the database of an import has, and how it is set up."""

from collections.abc import Sequence
from typing import Any

from rayft.client.errors import QueryError
from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.syntax.literals import quoted_name


def rows_if_allowed(database: JobHandle, query: str) -> list[list[Any]]:
    """Run a schema query and return its rows, or no rows if the user lacks the privilege."""
    try:
        return database.run(query, {})
    except QueryError as error:
        if not error.code.endswith("Forbidden"):
            raise
        return []


def pattern_of(name: str, ends: Sequence[str] = ()) -> str:
    """A pattern that binds ``x`` to a label's nodes or, with ``ends``, a type's relationships.

    ``ends`` has the labels of ``a`` and ``b``. An empty one allows any node.
    """
    if not ends:
        return f"(x:{quoted_name(name)})"
    start, end = (label and f":{quoted_name(label)}" for label in ends)
    return f"(a{start})-[x:{quoted_name(name)}]->(b{end})"


def has_any(database: JobHandle, name: str, ends: Sequence[str] = (), key: str = "") -> bool:
    """Whether the graph has an entity of that pattern, with the property ``key`` if given."""
    condition = f" WHERE x.{quoted_name(key)} IS NOT NULL" if key else ""
    return bool(database.run(f"MATCH {pattern_of(name, ends)}{condition} RETURN 1 LIMIT 1", {}))


def _option(database: JobHandle, option: str, *, with_parent: bool = False) -> list[Any]:
    """The value of a database's option, as each server has it; empty if the user may not ask."""
    names = rows_if_allowed(database, "CALL db.info() YIELD name")
    if with_parent:
        names = [*names, *([name.partition("@")[0]] for (name,) in names if "@" in name)]
    shown = "SHOW DATABASE $name YIELD options"
    rows = [row for (name,) in names for row in database.run(shown, {"name": name})]
    return [(options or {}).get(option) for (options,) in rows]


def keeps_past(database: JobHandle, *, with_parent: bool = False) -> bool:
    """Whether a database keeps its past, or its user may not ask."""
    values = _option(database, "pastRetention", with_parent=with_parent)
    return not values or any(value is not None for value in values)


def stores_nested(database: JobHandle | None) -> bool:
    """Whether a database stores maps and nested lists; False if that cannot be determined."""
    try:
        return database is not None and any(_option(database, "nestedProperties"))
    except QueryError:  # a serious cause stops the import's next statement
        return False
