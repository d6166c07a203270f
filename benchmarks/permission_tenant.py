"""The data and the statements of a permission service, with a model that knows the answers.

Users are members of nested teams, and documents lie in nested folders. A user may read a document
if the user, or a team above the user, has a grant on the document or on a folder above it. Staff
are in a team that may read about a tenth of all documents. Guests have grants on three small
folders. Every node has an ``id`` from one common range.
"""

import random
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import batched, pairwise
from typing import Any

# The shares of all nodes. Each level of teams or folders lies below the one before it.
USER_SHARE = 0.15
TEAM_SHARES = (0.00002, 0.0001, 0.0006, 0.002, 0.005, 0.007)
FOLDER_SHARES = (0.00004, 0.0002, 0.001, 0.005, 0.011, 0.02, 0.023, 0.015)
GUESTS_APART = 50  # every such user is a guest
PAGE_ROWS = 50
LOADED_ROWS = 20_000

LOOKUP = "MATCH (d:Doc {id: $doc}) RETURN d.updated"
_USER = "MATCH (u:User {id: $user})"
_PATH = "(u)-[:MEMBER*0..]->()-[:VIEWER]->()-[:CONTAINS*0..]->(d)"
_TEAMS = f"{_USER}-[:MEMBER*0..]->(t) WITH collect(DISTINCT t) AS teams"
_GRANTED = "EXISTS { (d)<-[:CONTAINS*0..]-()<-[:VIEWER]-(t) WHERE t IN teams }"
_EACH = "UNWIND $docs AS id MATCH (d:Doc {id: id})"
_SORTED = "RETURN d.id ORDER BY d.id"
_NEWEST = f"RETURN d.id ORDER BY d.updated DESC LIMIT {PAGE_ROWS}"
CHECK = f"{_USER}, (d:Doc {{id: $doc}}) RETURN EXISTS {{ {_PATH} }}"
# Several spellings of "which of these documents may the user read?".
BATCHES = {
    "EXISTS": f"{_USER} {_EACH} WITH u, d WHERE EXISTS {{ {_PATH} }} {_SORTED}",
    "teams first": f"{_TEAMS} {_EACH} WHERE {_GRANTED} {_SORTED}",
    "one pattern": f"{_USER}, {_PATH} WHERE d:Doc AND d.id IN $docs WITH DISTINCT d {_SORTED}",
}
# Several spellings of "the newest documents that the user may read".
PAGES = {
    "EXISTS": f"{_USER}, (d:Doc) WHERE d.updated IS NOT NULL AND EXISTS {{ {_PATH} }} {_NEWEST}",
    "teams first": f"{_TEAMS} MATCH (d:Doc) WHERE d.updated IS NOT NULL AND {_GRANTED} {_NEWEST}",
    "one pattern": f"{_USER}, {_PATH} WHERE d:Doc WITH DISTINCT d {_NEWEST}",
}
# These writes take turns. They concern a user about whom nobody asks, so no answer changes.
_SPARE = "MATCH (u:User {id: -1})"
WRITES = (
    f"{_SPARE}, (t:Team {{id: $team}}) CREATE (u)-[:MEMBER]->(t)",
    f"{_SPARE}, (d:Doc {{id: $doc}}) CREATE (u)-[:VIEWER]->(d)",
    f"{_SPARE}-[m:MEMBER]->() DELETE m",
    f"{_SPARE}-[v:VIEWER]->() DELETE v",
)

type Pair = tuple[int, int]


class Tenant:
    """One tenant's graph of about ``nodes`` nodes, which is the same in every run."""

    def __init__(self, nodes: int) -> None:
        rng = random.Random(1)
        self.nodes = 0
        self.users = self._new_ids(nodes * USER_SHARE)
        team_levels = [self._new_ids(nodes * share) for share in TEAM_SHARES]
        folder_levels = [self._new_ids(nodes * share) for share in FOLDER_SHARES]
        self.teams = range(team_levels[0].start, team_levels[-1].stop)
        self.folders = range(folder_levels[0].start, folder_levels[-1].stop)
        self.docs = self._new_ids(nodes - self.nodes)
        self.guests = self.users[::GUESTS_APART]
        self.staff = [user for user in self.users if user % GUESTS_APART]
        self.updated = dict(zip(self.docs, rng.sample(self.docs, len(self.docs)), strict=True))

        everyone = self.teams[0]
        lower_teams = range(team_levels[3].start, self.teams.stop)
        self.memberships = _links_upward(rng, team_levels)
        for user in self.staff:
            self.memberships += [(user, team) for team in (everyone, *rng.sample(lower_teams, 3))]
        self.contents = [(above, below) for below, above in _links_upward(rng, folder_levels)]
        self.contents += [(rng.choice(self.folders), doc) for doc in self.docs]
        self.grants = [(everyone, folder) for folder in folder_levels[0][::10]]
        for depth, level in enumerate(folder_levels[1:], 2):
            teams = team_levels[min(depth, len(team_levels) - 1)]
            self.grants += [(rng.choice(teams), folder) for folder in level[::3]]
        self.grants += [(rng.choice(self.staff), doc) for doc in self.docs[::5]]
        small_folders = range(folder_levels[4].start, self.folders.stop)
        for guest in self.guests:
            self.grants += [(guest, folder) for folder in rng.sample(small_folders, 3)]

        self._teams_of = _grouped(self.memberships)
        self._inside = _grouped(self.contents)
        self._around = _grouped((item, folder) for folder, item in self.contents)
        self._granted_to = _grouped(self.grants)

    def _new_ids(self, count: float) -> range:
        start = self.nodes
        self.nodes += max(round(count), 3)
        return range(start, self.nodes)

    def _granted(self, user: int) -> set[int]:
        holders = _reachable([user], self._teams_of)
        return {item for holder in holders for item in self._granted_to.get(holder, ())}

    def readable(self, user: int, docs: Iterable[int]) -> list[int]:
        """Those of ``docs`` that a user may read, in ascending order."""
        granted = self._granted(user)
        return sorted(doc for doc in docs if granted & _reachable([doc], self._around))

    def page(self, user: int) -> list[int]:
        """The newest documents that a user may read."""
        docs = (item for item in _reachable(self._granted(user), self._inside) if item in self.docs)
        return sorted(docs, key=self.updated.__getitem__, reverse=True)[:PAGE_ROWS]

    def loading(self) -> Iterator[tuple[str, dict[str, Any]]]:
        """The statements that create the graph, with their parameters."""
        labels = {"User": self.users, "Team": self.teams, "Folder": self.folders, "Doc": self.docs}
        for label in labels:
            yield f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.id IS UNIQUE", {}
        yield "CREATE (:User {id: -1})", {}
        for label in ("User", "Team", "Folder"):
            yield from _in_batches(f"CREATE (:{label} {{id: row}})", labels[label])
        documents = map(list, self.updated.items())
        yield from _in_batches("CREATE (:Doc {id: row[0], updated: row[1]})", documents)
        label_of = [label for label, ids in labels.items() for _ in ids]
        links = {"MEMBER": self.memberships, "CONTAINS": self.contents, "VIEWER": self.grants}
        for kind, pairs in links.items():
            by_labels = defaultdict(list)
            for start, end in pairs:
                by_labels[label_of[start], label_of[end]].append([start, end])
            for (first, second), rows in by_labels.items():
                ends = f"MATCH (a:{first} {{id: row[0]}}) MATCH (b:{second} {{id: row[1]}})"
                yield from _in_batches(f"{ends} CREATE (a)-[:{kind}]->(b)", rows)
        yield "CREATE INDEX FOR (d:Doc) ON (d.updated)", {}
        yield "CALL db.awaitIndexes(900)", {}


def _links_upward(rng: random.Random, levels: Sequence[range]) -> list[Pair]:
    """Pair each node below the first level with a random one of the level above it."""
    return [(node, rng.choice(above)) for above, level in pairwise(levels) for node in level]


def _grouped(pairs: Iterable[Pair]) -> dict[int, list[int]]:
    found = defaultdict(list)
    for start, end in pairs:
        found[start].append(end)
    return found


def _reachable(starts: Iterable[int], steps: Mapping[int, list[int]]) -> set[int]:
    reached = set(starts)
    frontier = reached
    while frontier:
        frontier = {end for start in frontier for end in steps.get(start, ())} - reached
        reached |= frontier
    return reached


def _in_batches(clauses: str, rows: Iterable[Any]) -> Iterator[tuple[str, dict[str, Any]]]:
    for batch in batched(rows, LOADED_ROWS, strict=False):
        yield f"UNWIND $rows AS row {clauses}", {"rows": list(batch)}
