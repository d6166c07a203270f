"""Draws interleavings of two or three transactions, and records what Neo4j makes of them.

``python interleavings.py bolt://127.0.0.1:7687 COUNT FILE`` deletes all data of that Neo4j.

A client sends its next statement when the schedule names it. If it still waits for a lock then, it
sends the statement as soon as it is answered. ``$seen`` is the last value that it has fetched.
"""

import json
import sys
from collections import deque
from concurrent.futures import ThreadPoolExecutor, wait
from itertools import combinations
from pathlib import Path
from random import Random
from typing import NamedTuple

import neo4j

RECORDED = Path(__file__).with_name("neo4j_interleavings.jsonl")
WAITS = "waits"
FAILED = "failed"
COMMIT = "COMMIT"

CLEAR = "MATCH (n) DETACH DELETE n"
SET_UP = (
    "CREATE (:Show {name: 's', open: true, n: 0})<-[:KNOWS]-(:User {name: 'u', n: 0}), "
    "(:User {name: 'v', n: 0}), (:Other {name: 'o', n: 0})"
)
STATE = (
    "MATCH (a) RETURN a.name + ' ' + coalesce(toString(a.n), '-') + ' ' + "
    "coalesce(toString(a.open), '-') AS fact UNION ALL "
    "MATCH (a)-[r]->(b) RETURN a.name + ' ' + type(r) + ' ' + b.name AS fact"
)
LOCK = "MATCH (s:Show) SET s._lock = true"
BOOKINGS = "MATCH (s:Show) RETURN COUNT { (s)<-[:BOOKED]-() }"
CLOSE = "MATCH (s:Show) WHERE NOT (s)<-[:BOOKED]-() SET s.open = false"
CLOSE_AS_SEEN = "MATCH (s:Show) WHERE $seen = 0 SET s.open = false"
BOOK = "MATCH (s:Show {open: true}), (u:User {name: 'v'}) CREATE (u)-[:BOOKED]->(s)"
BOOK_ONCE = "MATCH (s:Show {open: true}), (u:User {name: 'v'}) MERGE (u)-[:BOOKED]->(s)"
USERS = "MATCH (a:User {name: 'u'}), (b:User {name: 'v'})"
TAG = "MERGE (:Tag {name: 'a'})"

FIRST_READS = [
    "RETURN 1",
    "MATCH (o:Other) RETURN o.n",
    "MATCH (t:Tag) RETURN count(t)",
    BOOKINGS,
]
# The tasks of one case come from one subject, so that they meet.
SUBJECTS = [
    [
        [TAG],
        ["CREATE (:Tag {name: 'a'})"],
        ["MATCH (t:Tag) DETACH DELETE t"],
        ["MATCH (t:Tag) WITH count(t) AS tags MATCH (o:Other) SET o.n = tags"],
        ["MATCH (u:User {name: 'u'}) MERGE (t:Tag {name: 'a'}) MERGE (u)-[:LIKES]->(t)"],
    ],
    [
        [f"{USERS} CREATE (a)-[:K]->(b)"],
        [f"{USERS} MERGE (a)-[:K]->(b)"],
        [f"{USERS} MERGE (b)-[:K]-(a)"],
        ["MATCH ()-[r:K]->() DELETE r"],
        ["MATCH (u:User {name: 'u'}) SET u.n = COUNT { (u)--() }"],
    ],
    [
        [BOOK],
        [BOOK_ONCE],
        [LOCK, CLOSE],
        [LOCK, BOOKINGS, CLOSE_AS_SEEN],
        [LOCK, BOOK],
        ["MATCH ()-[r:BOOKED]->() DELETE r"],
    ],
    [
        ["MATCH (o:Other) SET o.n = o.n + 1"],
        ["MATCH (s:Show) SET s.n = s.n + 2 RETURN s.n"],
        ["MATCH (o:Other), (s:Show) SET s.n = o.n + 4"],
        ["MATCH (o:Other), (s:Show) WHERE s.n = 0 SET o.n = 8"],
        ["MATCH (s:Show) SET s._lock = true RETURN s.n", "MATCH (s:Show) SET s.n = $seen + 16"],
        ["MATCH (u:User {name: 'u'}) DETACH DELETE u"],
        ["MATCH (u)-[:KNOWS]->(s) SET s.n = s.n + 32"],
    ],
]


class Case(NamedTuple):
    programs: dict[int, list[str]]  # the statements of each client, which end with COMMIT
    schedule: list[int]

    def only(self, clients):
        programs = {client: self.programs[client] for client in clients}
        return Case(programs, [client for client in self.schedule if client in programs])

    def in_order(self, clients):
        schedule = [client for client in clients for _ in self.programs[client]]
        return Case(self.only(clients).programs, schedule)


def draw(seed):
    random = Random(seed)
    tasks = random.choice(SUBJECTS)
    programs = {}
    for client in range(random.choice([2, 2, 3])):
        first = random.sample(FIRST_READS, random.choice([0, 1, 1]))
        chosen = random.choices(tasks, k=random.choice([1, 1, 2]))
        programs[client] = [*first, *(query for task in chosen for query in task), COMMIT]
    schedule = [client for client, program in programs.items() for _ in program]
    random.shuffle(schedule)
    return Case(programs, schedule)


def play(case, database):
    """Return the clients that have committed, and the sorted facts of the graph."""
    database.do(CLEAR)
    database.do(SET_UP)
    programs = {client: deque(program) for client, program in case.programs.items()}
    due = dict.fromkeys(programs, 0)
    seen = dict.fromkeys(programs, 0)
    sent = {}
    committed = []

    def advance(client):
        if client in sent:
            query, request = sent[client]
            if (rows := database.outcome(client, request)) == WAITS:
                return False
            del sent[client]
            if rows == FAILED:
                programs[client].clear()
            elif query == COMMIT:
                committed.append(client)
            elif rows:
                seen[client] = rows[0][0]
            return True
        if not (due[client] and programs[client]):
            return False
        due[client] -= 1
        query = programs[client].popleft()
        sent[client] = query, database.start(client, query.replace("$seen", str(seen[client])))
        return True

    # The clients have further turns, in case the last waits end slowly.
    for client in case.schedule + [*programs] * 20:
        due[client] += 1
        while any([advance(one) for one in programs]):  # noqa: C419  # each client has its turn
            pass
    assert not sent, "all waits have ended"
    return [sorted(committed), sorted(fact for (fact,) in database.do(STATE))]


class Neo4j:
    def __init__(self, driver):
        self.driver = driver
        self.threads = ThreadPoolExecutor(3)
        self.open = {}

    def do(self, query):
        return [record.values() for record in self.driver.execute_query(query).records]

    def start(self, client, query):
        return self.threads.submit(self._run, client, query)

    def _run(self, client, query):
        if client not in self.open:
            session = self.driver.session()
            self.open[client] = session, session.begin_transaction(metadata={"client": client})
        transaction = self.open[client][1]
        try:
            rows = transaction.commit() if query == COMMIT else transaction.run(query).values()
        except neo4j.exceptions.Neo4jError:
            rows = FAILED
        if query == COMMIT or rows == FAILED:
            self.open.pop(client)[0].close()
        return rows

    def outcome(self, client, request):
        # A COMMIT that waits shows as "Closing", like one that works.
        blocked = (
            f"SHOW TRANSACTIONS YIELD metaData, status WHERE metaData.client = {client} "
            "AND (status STARTS WITH 'Blocked' OR status = 'Closing')"
        )
        times = 0
        while times < 3:  # a waiter needs a moment to notice its lock, or a deadlock
            if wait([request], 0.04).done:
                return request.result()
            times += len(self.do(blocked))
        return WAITS


def record(address, count, path):
    """Write a line for each seed: the outcome of all its clients, and that of each two of three."""
    with (
        neo4j.GraphDatabase.driver(address, notifications_min_severity="OFF") as driver,
        Path(path).open("w") as file,
    ):
        database = Neo4j(driver)
        for seed in range(int(count)):
            case = draw(seed)
            groups = dict.fromkeys([tuple(case.programs), *combinations(case.programs, 2)])
            outcomes = [play(case.only(group), database) for group in groups]
            print(json.dumps(outcomes, separators=(",", ":")), file=file, flush=True)


if __name__ == "__main__":
    record(*sys.argv[1:])
