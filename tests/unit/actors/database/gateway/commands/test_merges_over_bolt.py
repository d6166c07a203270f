"""Conflicts of a merge: how they are listed and resolved, and that they reveal nothing hidden."""

import asyncio
from collections.abc import Iterator
from datetime import date
from itertools import count
from typing import Any

import pytest
from neo4j.exceptions import ClientError

import rayft
from tests.unit.actors.database.gateway.commands.test_roles_over_bolt import (
    FORBIDDEN,
    Site,
    started_site,
)

pytestmark = [
    pytest.mark.extended(needs="whole servers"),
    pytest.mark.randomized,
    pytest.mark.fixed_ids,
]

UNIQUE = "CREATE CONSTRAINT one FOR (p:P) REQUIRE p.k IS UNIQUE"
CONFLICT = "Database.MergeConflict"
NUMBERS = count()


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with started_site() as site:
        for name, writes in (("clerk", "SET PROPERTY {k}"), ("blind", "WRITE")):
            on_databases = (f"{p} ON DATABASE *" for p in ("ACCESS", "BRANCH", "NAME MANAGEMENT"))
            site.user(name, *on_databases, "MATCH {*} ON GRAPH *", f"{writes} ON GRAPH *")
            site.ask("ada", f"DENY READ {{pay}} ON GRAPH * TO {name}")
            site.ask("ada", f"DENY TRAVERSE ON GRAPH * NODES Secret TO {name}")
        yield site


def diverged(site: Site, base: str, parent: str, branch: str, owner: str = "ada") -> str:
    """Make a database with a branch ``b`` from the statements for each side; return its name."""
    name = f"db{next(NUMBERS)}"
    for user, script, database in (
        ("ada", f"CREATE DATABASE {name}", "system"),
        ("ada", base, name),
        (owner, "CREATE BRANCH b", name),
        ("ada", parent, name),
        ("ada", branch, f"{name}@b"),
    ):
        for statement in filter(None, script.split(";")):
            site.ask(user, statement, database)
    return name


def listed(site: Site, name: str, columns: str, user: str = "ada") -> list[list[Any]]:
    return site.ask(user, f"SHOW BRANCH CONFLICTS b YIELD {columns}", name)


def test_all_conflicts_are_listed_with_labels_keys_and_values(site: Site) -> None:
    name = diverged(
        site,
        f"{UNIQUE}; CREATE (:P {{x: 0, k: 1}}), (:Q {{name: 'q'}})",
        "MATCH (p:P), (q:Q) SET p.x = date('2026-01-02') DELETE q;"
        "CREATE (:P {k: 2}), (:P {k: 3});"
        "CREATE CONSTRAINT named FOR (r:R) REQUIRE r.name IS NOT NULL",
        "MATCH (p:P), (q:Q) SET p.x = [1], q.y = 1; CREATE (:P {k: 2, y: 1}), (:P {k: 3}), (:R)",
    )
    assert sorted(listed(site, name, "kind, name, labels, key, base, parent, branch"), key=str) == [
        ["constraint", "named", ["R"], {}, None, None, {}],
        ["deletedInParent", None, ["Q"], {"name": "q"}, {"name": "q"}, None, {"name": "q", "y": 1}],
        ["duplicate", "one", ["P"], {"k": 2}, None, {"k": 2}, {"k": 2, "y": 1}],
        ["duplicate", "one", ["P"], {"k": 3}, None, {"k": 3}, {"k": 3}],
        ["property", "x", ["P"], {"k": 1}, 0, date(2026, 1, 2), [1]],
    ]
    with pytest.raises(ClientError, match=r"(?s)5 conflicts.*node 0 \(:P {k: 1}\) `x`.*base 0"):
        site.ask("ada", "MERGE BRANCH b", name)
    with pytest.raises(ClientError, match=r"(?s)1 conflict .*ON CONFLICT cannot resolve.*`named`"):
        site.ask("ada", "MERGE BRANCH b ON CONFLICT KEEP BRANCH", name)
    site.ask("ada", "MATCH (r:R) SET r.name = 'r'", f"{name}@b")
    site.ask("ada", "MERGE BRANCH b ON CONFLICT KEEP BRANCH", name)
    assert listed(site, name, "kind") == []


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("side", "later"),
    [
        ("", "MATCH (p {k: 2}) SET p.x = 'parent'"),
        ("@b", "MATCH (p {k: 1}) SET p.x = 'better'"),
        ("", "CREATE (:P {k: 3})"),
    ],
)
def test_an_update_at_a_state_resolves_only_listed_conflicts(
    site: Site, side: str, later: str
) -> None:
    name = diverged(
        site,
        f"{UNIQUE}; CREATE (:P {{k: 1}}), (:P {{k: 2}})",
        "MATCH (p {k: 1}) SET p.x = 'parent'",
        "MATCH (p) SET p.x = 'branch'; CREATE (:P {k: 3})",
    )
    update = "UPDATE BRANCH b AT STATE '{}' ON CONFLICT KEEP PARENT"
    [[state]] = listed(site, name, "state")
    site.ask("ada", later, name + side)
    conflicts = listed(site, name, "state")
    with pytest.raises(ClientError, match="not those that were reviewed"):
        site.ask("ada", update.format(state), name)
    assert listed(site, name, "state") == conflicts

    site.ask("ada", "CREATE (:Unrelated)", name)
    site.ask("ada", update.format(conflicts[0][0]), name)
    assert site.ask("ada", "MATCH (p {k: 1}) RETURN p.x", f"{name}@b") == [["parent"]]


def test_an_update_at_a_state_needs_a_complete_list(site: Site) -> None:
    name = diverged(
        site,
        "UNWIND range(0, 10000) AS i CREATE (:P)",
        "MATCH (p) SET p.x = 1",
        "MATCH (p) SET p.x = 2",
    )
    [[state]] = listed(site, name, "state LIMIT 1")
    with pytest.raises(ClientError, match="more conflicts than SHOW BRANCH CONFLICTS lists"):
        site.ask("ada", f"UPDATE BRANCH b AT STATE '{state}' ON CONFLICT KEEP PARENT", name)


PAIR = f"{UNIQUE}; CREATE (:P {{k: 1}})-[:R {{w: 1}}]->(:P {{k: 2}})"
WEIGHTS = "COLLECT { MATCH (p)-[r]->() RETURN r.w ORDER BY r.w }"
GRAPH = f"MATCH (p:P) RETURN p.k, p.x, {WEIGHTS} ORDER BY p.k"
ONE, TWO = "MATCH (p {k: 1})", "MATCH (p {k: 2})"
# The changes of the winner and of the loser, and the merged graph.
RESOLUTIONS = {
    "property": (f"{ONE} SET p.x = 1", "MATCH (p) SET p.x = 2", [[1, 1, [1]], [2, 2, []]]),
    "change": (f"{ONE} SET p.x = 1", f"{ONE} DETACH DELETE p", [[1, 1, [1]], [2, None, []]]),
    "deletion": (
        f"{ONE} DETACH DELETE p",
        "MATCH (p) CREATE (p)-[:R {w: 2}]->(p)",
        [[2, None, [2]]],
    ),
    "ends": (
        "MATCH ()-[r]->() SET r.w = 5",
        "MATCH (p) DETACH DELETE p",
        [[1, None, [5]], [2, None, []]],
    ),
    "new nodes": (
        f"{ONE} CREATE (:P {{k: 3, x: 1}})-[:R {{w: 2}}]->(p)",
        "CREATE (p:P {k: 3, x: 2})-[:R {w: 3}]->(p)",
        [[1, None, [1]], [2, None, []], [3, 1, [2, 3]]],
    ),
    "new keys": (f"{ONE} SET p.k = 3", f"{TWO} SET p.k = 3, p.x = 2", [[2, 2, []], [3, None, [1]]]),
}


@pytest.mark.sampled(3)
@pytest.mark.not_randomized
@pytest.mark.parametrize("side", ["PARENT", "BRANCH"])
@pytest.mark.parametrize("case", RESOLUTIONS)
def test_either_side_can_win(site: Site, side: str, case: str) -> None:
    *scripts, merged = RESOLUTIONS[case]
    name = diverged(site, PAIR, *(scripts if side == "PARENT" else reversed(scripts)))
    if side == "BRANCH":
        site.ask("ada", f"ALTER DATABASE {name} SET OPTION txLogEnrichment 'FULL'")
    assert site.code("ada", "MERGE BRANCH b", name) == CONFLICT
    site.ask("ada", f"MERGE BRANCH b ON CONFLICT KEEP {side}", name)
    assert site.ask("ada", GRAPH, name) == site.ask("ada", GRAPH, f"{name}@b") == merged


@pytest.mark.parametrize("names", [("a", "a"), ("a", "b")])
@pytest.mark.parametrize(("side", "kept"), [("PARENT", "STRING"), ("BRANCH", "FLOAT")])
def test_constraints_that_exclude_each_other(
    site: Site, names: tuple[str, str], side: str, kept: str
) -> None:
    create = "CREATE CONSTRAINT {} FOR (p:P) REQUIRE p.k IS :: {}"
    name = diverged(site, "", *map(create.format, names, ("STRING", "FLOAT")))
    ((parent, branch),) = listed(site, name, "parent, branch")
    assert (parent["name"], branch["name"]) == names
    assert listed(site, name, "name", "clerk") == []
    site.ask("ada", f"MERGE BRANCH b ON CONFLICT KEEP {side}", name)
    assert site.ask("ada", "SHOW CONSTRAINTS YIELD propertyType", name) == [[kept]]


@pytest.mark.parametrize(
    ("parent", "kept"),
    [("CREATE INDEX FOR (p:P) ON (p.k)", "one"), (UNIQUE.replace("one", "two"), "two")],
)
def test_a_new_constraint_holds_after_the_merge(site: Site, parent: str, kept: str) -> None:
    name = diverged(site, "", parent, UNIQUE)
    site.ask("ada", "MERGE BRANCH b", name)
    assert site.ask("ada", "SHOW CONSTRAINTS YIELD name", name) == [[kept]]


def test_the_handle_lists_and_resolves_conflicts(site: Site) -> None:
    address = f"bolt://{site.cluster.address()}"
    with rayft.connect(address, auth=("ada", "secret")) as db:
        db.query("CREATE (:P {name: 'tea', price: 1})")
        with db.branch() as branch:
            for price, handle in enumerate((db, branch), 2):
                handle.query("MATCH (p) SET p.price = $price", price=price)
            with pytest.raises(rayft.MergeConflictError) as error:
                branch.merge()
            for (row,) in (
                error.value.conflicts,
                branch.conflicts(),
                asyncio.run(branch.aconflicts()),
            ):
                assert [row[c] for c in ("key", "parent", "branch")] == [{"name": "tea"}, 2, 3]
            with pytest.raises(ValueError, match="'branch', 'parent'"):
                branch.merge(keep="ours")
            branch.merge(keep="branch")
        assert db.query("MATCH (p) RETURN p.price AS price").single()["price"] == 3


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("user", "by_others", "in_parent", "in_branch"),
    [
        ("clerk", "", "RETURN p", "SET p.pay = GUESS"),
        ("blind", "", "SET p.pay = 0", "SET p.pay = GUESS"),
        ("blind", "", "DELETE p", "SET p.pay = GUESS"),
        ("blind", "", "SET p.pay = GUESS", "DELETE p"),
        ("blind", f"{ONE} SET p.pay = 9", "SET p.pay = GUESS", "RETURN p"),
    ],
)
def test_a_merge_confirms_no_guess(
    site: Site, user: str, by_others: str, in_parent: str, in_branch: str
) -> None:
    def seen(guess: str) -> list[Any]:
        name = diverged(site, "CREATE (:P {k: 1, pay: 7})", "", by_others, user)
        writes = (in_parent, name), (in_branch, f"{name}@b")
        return [
            *(site.code(user, f"{ONE} {w.replace('GUESS', guess)}", place) for w, place in writes),
            listed(site, name, "*", user),
            site.code(user, "MERGE BRANCH b", name),
        ]

    assert seen("7") == seen("8")


def test_a_state_and_a_status_reveal_nothing_hidden(site: Site) -> None:
    def seen(pay: int) -> list[Any]:
        name = diverged(site, f"CREATE (:P {{k: 1, pay: {pay}}})", "", "", "blind")
        site.ask("ada", f"UNWIND range(1, {pay}) AS i CREATE (:Secret)", name)
        site.ask("blind", f"{ONE} SET p.x = 1", f"{name}@b")
        status = site.ask("blind", "SHOW BRANCH STATUS b", name)
        assert site.code("clerk", "UPDATE BRANCH b", name) == FORBIDDEN
        site.ask("blind", "UPDATE BRANCH b", name)
        ((state,),) = site.ask("blind", "CALL rayft.branch.diff() YIELD state", f"{name}@b")
        site.ask("blind", f"MERGE BRANCH b AT STATE '{state}'", name)
        return [state, status]

    assert seen(7) == seen(8)


def test_a_merge_at_a_state_takes_no_schema_that_its_user_cannot_see(site: Site) -> None:
    on_databases = (f"{p} ON DATABASE *" for p in ("ACCESS", "BRANCH", "DROP CONSTRAINT"))
    site.user("dropper", *on_databases, "MATCH {*} ON GRAPH *", "WRITE ON GRAPH *")
    site.ask("ada", "DENY SHOW CONSTRAINT ON DATABASE * TO dropper")
    name = diverged(site, UNIQUE, "", "DROP CONSTRAINT one", "dropper")
    assert site.ask("dropper", "CALL rayft.branch.diff()", f"{name}@b") == []
    assert site.code("dropper", "MERGE BRANCH b AT STATE 'unchanged'", name) == FORBIDDEN
    assert site.ask("ada", "SHOW CONSTRAINTS YIELD name", name) == [["one"]]


@pytest.mark.not_randomized
def test_conflicts_show_only_what_their_user_sees(site: Site) -> None:
    name = diverged(
        site,
        f"{UNIQUE}; UNWIND [1, 2] AS k CREATE (:P {{pay: 7, k: k}})",
        "MATCH (p) DELETE p; CREATE (:P:Secret {k: 3})",
        f"{ONE} SET p.x = 1; {TWO} SET p.pay = 8; CREATE (:P {{k: 3}})",
        "blind",
    )
    assert listed(site, name, "id", "blind") == [[0]] and len(listed(site, name, "id")) == 3
    assert listed(site, name, "base, branch", "blind") == [[{"k": 1}, {"k": 1, "x": 1}]]
    assert site.code("blind", "MERGE BRANCH b ON CONFLICT KEEP BRANCH", name) == FORBIDDEN
