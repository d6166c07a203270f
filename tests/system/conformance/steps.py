"""The steps of scenarios, one function each; ``runners/README.md`` says what a runner does then.

Arguments that are None are left out of the call. What is expected goes by name, as the runners name
what they saw: ``rows``, ``keys``, ``counters``, ``type``, ``error``, ``attempts``, ...
"""

from collections.abc import Mapping, Sequence
from typing import Any

from tests.system.conformance.runners.wire import encode
from tests.system.conformance.scenario import Step

__all__ = [
    "begin",
    "bookmarks",
    "close_session",
    "commit",
    "connect",
    "consume",
    "count",
    "execute",
    "managed",
    "open_result",
    "pause",
    "rollback",
    "run",
    "session",
    "take",
]

Parameters = Mapping[str, Any] | None


def _step(do: str, arguments: Mapping[str, Any], expected: Mapping[str, Any]) -> Step:
    given = {key: value for key, value in arguments.items() if value is not None}
    if "metadata" in given:
        given["metadata"] = encode(given["metadata"])
    return Step({"do": do, **given}, expected)


def connect(**expected: Any) -> Step:
    """Verify that the database can be reached and lets us in."""
    return _step("connect", {}, expected)


def session(
    name: str = "s",
    *,
    database: str | None = None,
    access: str | None = None,
    fetch: int | None = None,
    after: str | None = None,
    bookmarks: Sequence[str] | None = None,
    auth: Sequence[str] | None = None,
    impersonate: str | None = None,
    **expected: Any,
) -> Step:
    """Open a session with settings; ``after``: with the bookmarks of another one.

    A step that names a session which was not opened opens it without any.
    """
    arguments = {
        "session": name,
        "database": database,
        "access": access,
        "fetch": fetch,
        "after": after,
        "bookmarks": bookmarks,
        "auth": auth,
        "impersonate": impersonate,
    }
    return _step("session", arguments, expected)


def close_session(name: str = "s", **expected: Any) -> Step:
    return _step("close_session", {"session": name}, expected)


def run(
    query: str,
    parameters: Parameters = None,
    *,
    on: str = "s",
    timeout_ms: int | None = None,
    metadata: Parameters = None,
    **expected: Any,
) -> Step:
    """Run a query in the session's transaction, or by itself; read all of it."""
    arguments = {"timeout_ms": timeout_ms, "metadata": metadata}
    return _step("run", {**_query(query, parameters, on), **arguments}, expected)


def execute(
    query: str,
    parameters: Parameters = None,
    *,
    access: str | None = None,
    database: str | None = None,
    **expected: Any,
) -> Step:
    """The driver's shortest call, ``execute_query``; it needs no session."""
    arguments = _query(query, parameters, "") | {"access": access, "database": database}
    del arguments["session"]
    return _step("execute", arguments, expected)


def count(query: str, parameters: Parameters = None, *, on: str = "s", **expected: Any) -> Step:
    """Like ``run``, for many rows: their number (``records``) and the ``sum`` of their integers."""
    return _step("count", _query(query, parameters, on), expected)


def open_result(
    query: str, parameters: Parameters = None, *, on: str = "s", name: str = "r", **expected: Any
) -> Step:
    """Run a query and read nothing yet; ``take`` and ``consume`` name the result."""
    return _step("open", {**_query(query, parameters, on), "result": name}, expected)


def take(number: int, name: str = "r", **expected: Any) -> Step:
    """Read up to ``number`` rows more of a result."""
    return _step("take", {"result": name, "count": number}, expected)


def consume(name: str = "r", **expected: Any) -> Step:
    """Give up the rest of a result; its summary."""
    return _step("consume", {"result": name}, expected)


def begin(
    on: str = "s",
    *,
    timeout_ms: int | None = None,
    metadata: Parameters = None,
    **expected: Any,
) -> Step:
    arguments = {"session": on, "timeout_ms": timeout_ms, "metadata": metadata}
    return _step("begin", arguments, expected)


def commit(on: str = "s", **expected: Any) -> Step:
    return _step("commit", {"session": on}, expected)


def rollback(on: str = "s", **expected: Any) -> Step:
    return _step("rollback", {"session": on}, expected)


def managed(
    *queries: str | tuple[str, Mapping[str, Any]],
    on: str = "s",
    access: str = "WRITE",
    interfere: str | None = None,
    pause: str | None = None,
    metadata: Parameters = None,
    fail: bool | None = None,
    **expected: Any,
) -> Step:
    """A function with these queries, which the driver runs in a transaction, again if need be.

    interfere: run by another session before the function's first attempt ends.
    pause: as the step of that name, at the same place.
    fail: the function raises an error of its own at its end, ``Application``.
    """
    pairs = [(query, {}) if isinstance(query, str) else query for query in queries]
    arguments = {
        "queries": [[query, encode(dict(parameters))] for query, parameters in pairs],
        "session": on,
        "access": access,
        "interfere": interfere,
        "pause": pause,
        "metadata": metadata,
        "fail": fail,
    }
    return _step("managed", arguments, expected)


def pause(file: str, **expected: Any) -> Step:
    """Make the file ``<file>.here``, and wait until there is ``<file>.go``."""
    return _step("pause", {"file": file}, expected)


def bookmarks(on: str = "s", **expected: Any) -> Step:
    """How many bookmarks the session holds: ``count``."""
    return _step("bookmarks", {"session": on}, expected)


def _query(query: str, parameters: Parameters, on: str) -> dict[str, Any]:
    return {"query": query, "parameters": encode(dict(parameters or {})), "session": on}
