"""YIELD, WHERE and RETURN behind statements whose rows a gateway gathers.

    SHOW SERVERS YIELD id, role WHERE role = 'leader' RETURN count(*)
    SHOW TRANSACTION OUTCOME 'x' SINCE $bookmark YIELD outcome

``split_selection`` parts such a statement in two: what is to be shown, which its own grammar reads,
and the same text with everything but the command's name and the clauses blanked out, which the
engine reads, so that an error's caret still stands where it should. ``select`` applies the latter
to the rows.
"""

from __future__ import annotations

import asyncio
import random
import re
from typing import Any

from neo4j.time import DateTime

__all__ = ["Table", "select", "selected", "split_selection"]

Table = tuple[list[str], list[list[Any]]]

_SHOWS = re.compile(rb"\s*SHOW\s", re.IGNORECASE)
_STATEMENT = re.compile(
    r"""(?P<name>\s*SHOW(?:\s+(?!(?:YIELD|WHERE|RETURN)\b)[A-Za-z_]+)+)
        (?P<given>(?:'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|(?!(?<![$`])\b(?:YIELD|WHERE|RETURN)\b).)*)
        (?P<clauses>.*)""",
    re.IGNORECASE | re.DOTALL | re.VERBOSE,
)


def split_selection(query: bytes) -> tuple[bytes, str]:
    """(the statement without YIELD, WHERE and RETURN; the text for ``select``, empty for none)."""
    match = _STATEMENT.match(query.decode("utf-8", "replace")) if _SHOWS.match(query) else None
    if match is None or not match["clauses"]:
        return query, ""
    name, given, clauses = match.groups()
    return (name + given).encode(), name + " " * len(given) + clauses


async def selected(
    rest: str, table: Table, parameters: dict[str, Any], **columns: tuple[str, ...]
) -> Table:
    """What YIELD, WHERE and RETURN, if there are any, leave of a table. Raises ``GraphError``."""
    if not rest:
        return table
    return await asyncio.to_thread(select, rest, table, parameters, **columns)


def select(
    rest: str, table: Table, parameters: dict[str, Any], **columns: tuple[str, ...]
) -> Table:
    """Apply the clauses of a SHOW command to a table. Raises ``GraphError``.

    ``columns``: ``shown`` and ``earlier``, as for ``Engine.show``.

    It brings the engine into the gateway, so it is for a thread other than the event loop's.
    """
    from rayft.graph.engine import Engine
    from rayft.graph.storage.store import Root

    engine = Engine()
    fields, rows = table
    result = engine.show(
        engine.prepare(rest),
        tuple(fields),
        [tuple(row) for row in rows],
        Root.empty(),
        now=DateTime.utc_now(),
        random=random.Random(),  # noqa: S311  # for rand(): no secret
        parameters=parameters,
        **columns,
    )
    return list(result.fields), [list(row) for row in result.rows()]
