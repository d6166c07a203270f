"""Several databases at once, some of which are created, replaced and dropped all the time.

Three lasting databases each run one of the other workloads, with its own checker. In the
short-lived ones, clients add elements and read all of them. Each such transaction also asks for the
id of its database, which is new after each CREATE. Then:

* the elements of each id must be a correct set (``checkers/set.py``);
* an element must show up only under the name that it was sent to, and under one id;
* a transaction must see one id from its first statement to its last;
* nobody may see an id again once a later DROP or REPLACE of it has been acknowledged.
"""

import itertools
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from neo4j.exceptions import Neo4jError

from tests.support.checkers.history import Operation, Outcome, Verdict, combined, shown, verdict
from tests.support.checkers.set import check_set

from .clients import Client, NotDone, Refused
from .workloads import Append, Ask, Bank, Register, Transaction, Workload

NOT_FOUND = "Neo.ClientError.Database.DatabaseNotFound"
TENANTS = ("tenant-a", "tenant-b", "tenant-c")
# The statements that change a short-lived database, and whether they end the one that is there.
CHANGES = {
    "CREATE DATABASE $name IF NOT EXISTS": False,
    "CREATE OR REPLACE DATABASE $name": True,
    "DROP DATABASE $name IF EXISTS": True,
}
_ID = "CALL db.info() YIELD id RETURN id"
_ADD = "CALL db.info() YIELD id CREATE (:Element {value: $value}) RETURN id"
# It reads all nodes, so that one of another workload would be seen, too.
_READ = "CALL db.info() YIELD id RETURN id, COLLECT { MATCH (n) RETURN coalesce(n.value, -1) }"


class Databases(Workload):
    """See the module's text. An action is recorded as ``database:action``."""

    name = "databases"

    def __init__(self) -> None:
        self._lasting = {"neo4j": Register(), "bank": Bank(), "lists": Append()}
        self._elements = itertools.count()

    def setup(self, run: Ask) -> None:
        for name in (*self._lasting, *TENANTS):
            run("CREATE DATABASE $name IF NOT EXISTS", name=name)
        for name, workload in self._lasting.items():
            workload.setup(within(name, run))

    def step(self, client: Client) -> None:
        client.database = name = client.rng.choice((*self._lasting, *TENANTS))
        kind = client.rng.random()
        if name in self._lasting:
            self._lasting[name].step(client)
        elif kind < 0.1:
            (statement,) = client.rng.choices(list(CHANGES), (3, 2, 1))
            client.write("change", statement, partial(_change, client, statement))
        elif kind < 0.45:
            client.read("read", None, partial(_if_there, lambda: _found(client.run(_READ))))
        else:
            element = next(self._elements)
            client.write("add", element, partial(_if_there, partial(_add, client, element)))

    def final(self, client: Client, ask: Ask) -> None:
        for name, workload in self._lasting.items():
            client.database = name
            workload.final(client, within(name, ask))
        for name in set(TENANTS) & {name for (name,) in ask("SHOW DATABASES YIELD name")}:
            client.database = name
            client.read("read", None, lambda name=name: _found(within(name, ask)(_READ)))

    def check(self, history: Sequence[Operation]) -> Verdict:
        histories: dict[str, list[Operation]] = defaultdict(list)
        for operation in history:
            name, _, action = operation.action.partition(":")
            histories[name].append(replace(operation, action=action))
        verdicts = [workload.check(histories[name]) for name, workload in self._lasting.items()]
        return combined([*verdicts, check_tenants({name: histories[name] for name in TENANTS})])


def within(database: str, ask: Ask) -> Ask:
    """An ``Ask`` for one database."""
    return lambda query, **named: ask(f"USE `{database}` {query}", **named)


def _change(client: Client, statement: str) -> None:
    name = client.database
    with client.door().session(database="system") as session:
        session.run(statement, name=name).consume()  # type: ignore[arg-type]


def _add(client: Client, element: int) -> tuple[str, ...]:
    """Add an element, and return the ids that its transaction has seen."""
    if client.rng.random() < 0.5:
        return (client.run(_ADD, value=element)[0][0],)

    def work(tx: Transaction) -> tuple[str, ...]:
        return tuple(tx.run(text, value=element).single(strict=True)[0] for text in (_ID, _ADD))

    return client.transactionally(work)


def _found(rows: list[list[Any]]) -> tuple[str, tuple[int, ...]]:
    ((identity, elements),) = rows
    return identity, tuple(elements)


def _if_there(work: Callable[[], Any]) -> Any:
    """Do the work. That its database does not exist is no finding here."""
    try:
        return work()
    except (Neo4jError, NotDone) as error:
        if NOT_FOUND in (getattr(each, "code", "") for each in (error, error.__cause__)):
            raise Refused from None
        raise


def check_tenants(histories: dict[str, list[Operation]]) -> Verdict:
    """Judge the histories of the short-lived databases, by their names."""
    findings: list[str] = []
    homes: dict[Any, set[tuple[str, str]]] = defaultdict(set)  # of elements and ids: (name, id)
    for name, history in histories.items():
        by_id: dict[str, list[Operation]] = defaultdict(list)
        for operation in history:
            if operation.outcome is not Outcome.OK or operation.action == "change":
                continue
            identity, *rest = operation.result
            if operation.action == "add" and set(rest) - {identity}:
                findings.append(f"a transaction saw two databases: {shown(operation)}")
            elements = rest[0] if operation.action == "read" else None
            by_id[identity].append(replace(operation, result=elements))
            for thing in (identity, *((operation.value,) if elements is None else elements)):
                homes[thing].add((name, identity))
        unsure = [op for op in history if op.action == "add" and op.outcome is not Outcome.OK]
        # A database that was dropped has no last read, so that the set may have no verdict.
        for seen in by_id.values():
            if (found := check_set([*seen, *unsure])).valid is False:
                findings += found.findings
        findings += _outlived(name, history, by_id)
    findings += [f"{it} is in {sorted(places)}" for it, places in homes.items() if len(places) > 1]
    return verdict(findings, len(homes))


def _outlived(
    name: str, history: list[Operation], by_id: dict[str, list[Operation]]
) -> Iterator[str]:
    """Find the operations that have seen a database after its end was acknowledged."""
    changes = (op for op in history if op.action == "change" and op.outcome is Outcome.OK)
    ends = [change for change in changes if CHANGES[change.value]]
    for identity, seen in by_id.items():
        first, last = min(op.completed for op in seen), max(seen, key=lambda op: op.invoked)
        if any(first < end.invoked and end.completed < last.invoked for end in ends):
            yield f"{name} was still {identity} after it was dropped or replaced: {shown(last)}"
