"""Runs scenarios with pymgclient, Memgraph's driver: one a line in, its observations a line out.

``README.md`` beside this file says what each step does. A session is a connection here, and a
managed transaction goes through the driver's router. It has no summaries, and tells the text of an
error only: the code is then "" and the suite compares it with nothing.
"""

import datetime as native
import json
import sys
from contextlib import suppress
from typing import Any

import mgclient
from neo4j.time import Date, DateTime, Duration, Time
from wire import decode, encode


class ApplicationError(Exception):
    """What the function of a managed transaction raises when the scenario asks for it."""


class Runner:
    """One scenario: connections, and what is read of each, by name."""

    def __init__(self, url: str, auth: list[str] | None) -> None:
        scheme, _, address = url.partition("://")
        host, _, port = address.partition(":")
        self._settings: dict[str, Any] = {"host": host, "port": int(port)}
        if auth is not None:
            self._settings |= {"username": auth[0], "password": auth[1]}
        if "+s" in scheme:
            self._settings["sslmode"] = mgclient.MG_SSLMODE_REQUIRE
        self._routing = scheme.startswith("neo4j")
        self._connections: dict[str, Any] = {}
        self._results: dict[str, Any] = {}

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close()

    def _connection(self, name: str) -> Any:
        if name not in self._connections:
            connection = mgclient.connect(routing=self._routing, **self._settings)
            connection.autocommit = True
            self._connections[name] = connection
        return self._connections[name]

    def connect(self) -> dict[str, Any]:
        self._connection("s")
        return {}

    def session(self, session: str) -> dict[str, Any]:
        self.close_session(session)
        self._connection(session)
        return {}

    def close_session(self, session: str) -> dict[str, Any]:
        if session in self._connections:
            self._connections.pop(session).close()
        return {}

    def open(self, query: str, parameters: Any, session: str, result: str) -> dict[str, Any]:
        cursor = self._connection(session).cursor()
        cursor.execute(query, to_native(decode(parameters)))
        self._results[result] = cursor
        return {}

    def take(self, result: str, count: int) -> dict[str, Any]:
        return {"rows": _rows(self._results[result].fetchmany(count))}

    def run(self, query: str, parameters: Any, session: str) -> dict[str, Any]:
        self.open(query, parameters, session, "")
        cursor = self._results.pop("")
        return {"keys": [column.name for column in cursor.description or ()]} | {
            "rows": _rows(cursor.fetchall() if cursor.description else [])
        }

    def count(self, query: str, parameters: Any, session: str) -> dict[str, Any]:
        self.open(query, parameters, session, "")
        rows = self._results.pop("").fetchall()
        return {"records": len(rows), "sum": encode(sum(row[0] for row in rows))}

    def begin(self, session: str) -> dict[str, Any]:
        self._connection(session).autocommit = False
        return {}

    def commit(self, session: str) -> dict[str, Any]:
        return self._end(session, self._connection(session).commit)

    def rollback(self, session: str) -> dict[str, Any]:
        return self._end(session, self._connection(session).rollback)

    def _end(self, session: str, end: Any) -> dict[str, Any]:
        try:
            end()
        finally:
            self._connection(session).autocommit = True
            # After an error, the driver's methods send nothing. Otherwise no transaction is left.
            with suppress(mgclient.DatabaseError):
                self._connection(session).cursor().execute("ROLLBACK")
        return {}

    def managed(
        self,
        queries: list[Any],
        session: str,
        access: str,
        interfere: str | None = None,
        fail: bool = False,
    ) -> dict[str, Any]:
        attempts = 0

        def work(cursor: Any) -> Any:
            nonlocal attempts
            attempts += 1
            rows: list[Any] = []
            for query, parameters in queries:
                cursor.execute(query, to_native(decode(parameters)))
                rows = _rows(cursor.fetchall() if cursor.description else [])
            if interfere is not None and attempts == 1:
                self.run(interfere, {"map": {}}, "interfering")
            if fail:
                raise ApplicationError
            return rows

        router = mgclient.Router(**self._settings)
        execute = router.execute_read if access == "READ" else router.execute_write
        return {"rows": execute(work), "attempts": attempts}


def to_native(value: Any) -> Any:
    """The driver takes Python's own temporal types."""
    match value:
        case Duration():
            days, seconds, nanoseconds = value[1:]
            return native.timedelta(days, seconds, nanoseconds // 1000)
        case DateTime() if value.tzinfo is not None and value.tzinfo.zone is None:
            # It takes the name of any other zone for one of the IANA database.
            return value.to_native().replace(tzinfo=native.timezone(value.utcoffset()))
        case DateTime() | Date() | Time():
            return value.to_native()
        case list():
            return [to_native(item) for item in value]
        case dict():
            return {key: to_native(item) for key, item in value.items()}
    return value


def form(value: Any) -> Any:
    """What the driver gave, as ``wire.py`` says."""
    match value:
        case native.datetime():
            zone = value.tzinfo
            fields = [*value.timetuple()[:6], value.microsecond * 1000]
            if zone is None:
                return {"local_datetime": fields}
            offset = value.utcoffset()
            assert offset is not None
            return {"datetime": [*fields, getattr(zone, "key", None) or offset.seconds]}
        case native.date():
            return encode(Date.from_native(value))
        case native.time():
            return encode(Time.from_native(value))
        case native.timedelta():
            parts = (0, value.days, value.seconds, value.microseconds * 1000)
            return {"duration": list(map(str, parts))}
        case list():
            return [form(item) for item in value]
        case dict():
            return {"map": {key: form(item) for key, item in value.items()}}
        case mgclient.Node():
            return {"node": [str(value.id), sorted(value.labels), _properties(value)]}
        case mgclient.Relationship():
            ends = [str(value.start_id), str(value.end_id)]
            return {"relationship": [str(value.id), value.type, *ends, _properties(value)]}
        case mgclient.Path():
            entities = [value.nodes[0]]
            for step, node in zip(value.relationships, value.nodes[1:], strict=True):
                entities += [step, node]
            return {"path": [form(entity) for entity in entities]}
    return encode(value)


def _properties(entity: Any) -> Any:
    return {key: form(value) for key, value in entity.properties.items()}


def _rows(rows: Any) -> list[Any]:
    return [[form(value) for value in row] for row in rows]


def _attempt(call: Any, **arguments: Any) -> dict[str, Any]:
    try:
        return dict(call(**arguments))
    except mgclient.Error as error:
        return {"error": "", "message": str(error)}
    except (ApplicationError, ValueError) as error:
        return {"error": type(error).__name__, "message": str(error)}


def main() -> None:
    for line in sys.stdin:
        scenario = json.loads(line)
        runner = Runner(scenario["url"], scenario["auth"])
        seen = [_attempt(getattr(runner, step.pop("do")), **step) for step in scenario["steps"]]
        runner.close()
        print(json.dumps(seen), flush=True)


if __name__ == "__main__":
    main()
