"""Runs scenarios with the official Python driver: one a line in, its observations a line out.

``README.md`` beside this file says what each step does. The driver is the one found first on
PYTHONPATH, of any line from 4.4 on.
"""

import json
import sys
import time
import warnings
from itertools import islice
from pathlib import Path
from typing import Any

import neo4j
from neo4j.exceptions import DriverError, Neo4jError
from wire import decode, encode

COUNTERS = (
    "nodes_created",
    "nodes_deleted",
    "relationships_created",
    "relationships_deleted",
    "properties_set",
    "labels_added",
    "labels_removed",
    "indexes_added",
    "indexes_removed",
    "constraints_added",
    "constraints_removed",
    "system_updates",
)


class ApplicationError(Exception):
    """What the function of a managed transaction raises when the scenario asks for it."""


class Runner:
    """One scenario: its driver, and its sessions, transactions and results by name."""

    def __init__(self, url: str, auth: list[str] | None, options: dict[str, Any]) -> None:
        self._url = url
        credentials = auth and neo4j.basic_auth(*auth)
        settings: dict[str, Any] = {"connection_timeout": 10.0, "max_transaction_retry_time": 15.0}
        if "user_agent" in options:
            settings["user_agent"] = options["user_agent"]
        if "pool_size" in options:
            settings["max_connection_pool_size"] = options["pool_size"]
        self._driver = neo4j.GraphDatabase.driver(url, auth=credentials, **settings)
        self._sessions: dict[str, Any] = {}
        self._transactions: dict[str, Any] = {}
        self._results: dict[str, Any] = {}

    def close(self) -> None:
        for session in self._sessions.values():
            try:
                session.close()
            except Neo4jError:  # what a result met that nobody read to its end
                pass
        self._driver.close()

    def _session(self, name: str) -> Any:
        if name not in self._sessions:
            self.session(name)
        return self._sessions[name]

    def session(
        self,
        session: str,
        database: str | None = None,
        access: str = "WRITE",
        fetch: int | None = None,
        after: str | None = None,
        bookmarks: list[str] | None = None,
        auth: list[str] | None = None,
        impersonate: str | None = None,
    ) -> dict[str, Any]:
        options: dict[str, Any] = {"default_access_mode": access}
        if database is not None:
            options["database"] = database
        if fetch is not None:
            options["fetch_size"] = fetch
        if after is not None:
            options["bookmarks"] = _bookmarks(self._sessions[after])
        if bookmarks is not None:
            kind = getattr(neo4j, "Bookmarks", None)  # since line 5
            options["bookmarks"] = kind.from_raw_values(bookmarks) if kind else bookmarks
        if auth is not None:
            options["auth"] = neo4j.basic_auth(*auth)
        if impersonate is not None:
            options["impersonated_user"] = impersonate
        if session in self._sessions:
            self._sessions[session].close()
        self._sessions[session] = self._driver.session(**options)
        return {}

    def connect(self) -> dict[str, Any]:
        self._driver.verify_connectivity()
        return {}

    def bookmarks(self, session: str) -> dict[str, Any]:
        raw = getattr(_bookmarks(self._session(session)), "raw_values", None)
        return {"count": len(_bookmarks(self._session(session)) if raw is None else raw)}

    def close_session(self, session: str) -> dict[str, Any]:
        self._sessions.pop(session).close()
        return {}

    def open(
        self,
        query: str,
        parameters: Any,
        session: str,
        result: str,
        timeout_ms: int | None = None,
        metadata: Any = None,
    ) -> dict[str, Any]:
        values = decode(parameters)
        if session in self._transactions:
            opened = self._transactions[session].run(query, values)
        else:
            extra = _extra(timeout_ms, metadata)
            text = neo4j.Query(query, **extra) if extra else query
            opened = self._session(session).run(text, values)
        opened.keys()  # the answer to RUN is here
        self._results[result] = opened
        return {}

    def take(self, result: str, count: int) -> dict[str, Any]:
        return {"rows": _rows(islice(self._results[result], count))}

    def consume(self, result: str) -> dict[str, Any]:
        return _summary(self._results.pop(result).consume())

    def run(self, query: str, parameters: Any, session: str, **options: Any) -> dict[str, Any]:
        self.open(query, parameters, session, "", **options)
        keys = list(self._results[""].keys())
        return {"keys": keys, "rows": _rows(self._results[""]), **self.consume("")}

    def execute(
        self, query: str, parameters: Any, access: str = "WRITE", database: str | None = None
    ) -> dict[str, Any]:
        routing = neo4j.RoutingControl.READ if access == "READ" else neo4j.RoutingControl.WRITE
        found = self._driver.execute_query(
            query, decode(parameters), routing_=routing, database_=database
        )
        return {"rows": _rows(found.records)}

    def count(self, query: str, parameters: Any, session: str) -> dict[str, Any]:
        self.open(query, parameters, session, "")
        records = total = 0
        for record in self._results.pop(""):
            records, total = records + 1, total + record[0]
        return {"records": records, "sum": encode(total)}

    def begin(
        self, session: str, timeout_ms: int | None = None, metadata: Any = None
    ) -> dict[str, Any]:
        extra = _extra(timeout_ms, metadata)
        self._transactions[session] = self._session(session).begin_transaction(**extra)
        return {}

    def commit(self, session: str) -> dict[str, Any]:
        self._transactions.pop(session).commit()
        return {}

    def rollback(self, session: str) -> dict[str, Any]:
        self._transactions.pop(session).rollback()
        return {}

    def pause(self, file: str) -> dict[str, Any]:
        Path(file + ".here").touch()
        while not Path(file + ".go").exists():
            time.sleep(0.005)
        return {}

    def managed(
        self,
        queries: list[Any],
        session: str,
        access: str,
        interfere: str | None = None,
        pause: str | None = None,
        metadata: Any = None,
        fail: bool = False,
    ) -> dict[str, Any]:
        attempts = 0

        def work(transaction: Any) -> Any:
            nonlocal attempts
            attempts += 1
            rows: list[Any] = []
            for query, parameters in queries:
                rows = _rows(transaction.run(query, decode(parameters)))
            if interfere is not None and attempts == 1:
                self._session("interfering").run(interfere).consume()
            if pause is not None and attempts == 1:
                self.pause(pause)
            if fail:
                raise ApplicationError
            return rows

        if metadata is not None:
            work = neo4j.unit_of_work(metadata=decode(metadata))(work)
        opened = self._session(session)
        newer, older = ("execute_read", "read_transaction")
        if access == "WRITE":
            newer, older = ("execute_write", "write_transaction")
        rows = getattr(opened, newer, None) or getattr(opened, older)
        return {"rows": rows(work), "attempts": attempts}


def _extra(timeout_ms: int | None, metadata: Any) -> dict[str, Any]:
    extra: dict[str, Any] = {}
    if timeout_ms is not None:
        extra["timeout"] = timeout_ms / 1000
    if metadata is not None:
        extra["metadata"] = decode(metadata)
    return extra


def _bookmarks(session: Any) -> Any:
    if hasattr(session, "last_bookmarks"):
        return session.last_bookmarks()
    return [bookmark for bookmark in [session.last_bookmark()] if bookmark]


def _rows(records: Any) -> list[Any]:
    return [[encode(value) for value in record.values()] for record in records]


def _summary(summary: Any) -> dict[str, Any]:
    counters = {name: getattr(summary.counters, name, 0) for name in COUNTERS}
    protocol = summary.server.protocol_version
    return {
        "counters": {name: count for name, count in counters.items() if count},
        "type": summary.query_type,
        "database": summary.database,
        "agent": summary.server.agent,
        "protocol": ".".join(map(str, protocol)),
        "timed": None not in (summary.result_available_after, summary.result_consumed_after),
        "plan": _operator(summary.plan),
        "profile": _operator(summary.profile),
        "notifications": [each["code"] for each in summary.notifications or ()],
    }


def _operator(plan: dict[str, Any] | None) -> str | None:
    return plan and plan["operatorType"]


def _attempt(call: Any, **arguments: Any) -> dict[str, Any]:
    """What a step gave; an error of the driver is an observation like any other."""
    try:
        return dict(call(**arguments))
    except Neo4jError as error:
        return {"error": error.code, "message": error.message}
    except (DriverError, ApplicationError, ValueError, OSError) as error:
        return {"error": type(error).__name__, "message": str(error)}


def run_scenario(scenario: dict[str, Any]) -> list[dict[str, Any]]:
    runner = Runner(scenario["url"], scenario["auth"], scenario["options"])
    try:
        return [_attempt(getattr(runner, step.pop("do")), **step) for step in scenario["steps"]]
    finally:
        runner.close()


def main() -> None:
    warnings.simplefilter("ignore")  # of what one line of the driver calls old and another lacks
    for line in sys.stdin:
        print(json.dumps(run_scenario(json.loads(line))), flush=True)


if __name__ == "__main__":
    main()
