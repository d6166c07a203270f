"""Writes, databases, quotas, branches and the past."""

import pytest
from neo4j.exceptions import ClientError

from tests.servers.life.life import Life, check, require, step
from tests.servers.life.model import LABELS, Branch, Database, Node

DATABASES_MAX = 4
BRANCHES_MAX = 2
QUOTA_BYTES = 2_000_000
_CREATE = (
    "UNWIND $rows AS row CREATE (n:$(row[1]) {key: row[0], text: row[2]}) "
    "WITH n, row WHERE row[3] CREATE (n)-[:LINK]->(n)"
)


def new_text(life: Life) -> str:
    """A text that no other value contains, so that files can be searched for it."""
    return f"<text {next(life.numbers)}>"


def note_state(life: Life, name: str) -> None:
    """Record the state that the last statement has left, if its database keeps a past."""
    database = life.model.databases.get(name)
    if database is not None and database.keeps_past and life.site.bookmark:
        database.past[life.site.bookmark] = dict(database.graph)


@check
def data_equals_the_model(life: Life) -> None:
    site, model = life.site, life.model
    shown = site.run("SHOW DATABASES YIELD name RETURN DISTINCT name")
    shown += site.run("SHOW BRANCHES YIELD name")
    assert {name for (name,) in shown} == {"system", *model.graphs()}, shown
    for name, (_, graph) in model.graphs().items():
        for server in site.running:
            assert site.graph(name, server=server) == graph, f"{name} differs on server {server}"
    for name, database in model.databases.items():
        if database.past:
            bookmark, graph = life.choose(database.past.items())
            found = site.graph(f"{name}@{bookmark}", server=life.choose(site.running))
            assert found == graph, f"{name} differs at {bookmark}"


# --------------------------------------------------------------------- writes


def create_in(life: Life, name: str) -> None:
    nodes = {
        next(life.numbers): Node(life.choose(LABELS), new_text(life), life.rng.random() < 0.5)
        for _ in range(life.rng.randint(2, 8))
    }
    life.run(_CREATE, name, rows=[[key, *node] for key, node in nodes.items()])
    life.model.graphs()[name][1].update(nodes)
    note_state(life, name)


@step(8)
def create_nodes(life: Life) -> None:
    create_in(life, life.choose(life.model.graphs()))


@step(5)
def update_node(life: Life) -> None:
    name, graph = life.choose((n, g) for n, (_, g) in life.model.graphs().items() if g)
    key, text = life.choose(graph), new_text(life)
    life.run("MATCH (n {key: $key}) SET n.text = $text", name, key=key, text=text)
    graph[key] = graph[key]._replace(text=text)
    note_state(life, name)


@step(3)
def delete_node(life: Life) -> None:
    name, graph = life.choose((n, g) for n, (_, g) in life.model.graphs().items() if g)
    key = life.choose(graph)
    life.run("MATCH (n {key: $key}) DETACH DELETE n", name, key=key)
    del graph[key]
    note_state(life, name)


# --------------------------------------------------------------------- databases


def _free_name(life: Life) -> str:
    """One of a few names, so that a database often gets the name that another one had."""
    names = (f"tenant{number}" for number in range(DATABASES_MAX))
    return life.choose(name for name in names if name not in life.model.databases)


@step(3)
def create_database(life: Life) -> None:
    require(len(life.model.databases) < DATABASES_MAX)
    name = _free_name(life)
    life.run(f"CREATE DATABASE {name}")
    life.model.databases[name] = Database()
    if life.rng.random() < 0.5:
        life.run("CREATE INDEX FOR (n:Open) ON (n.text)", name)
    create_in(life, name)


@step(1)
def drop_database(life: Life) -> None:
    databases = life.model.databases
    name = life.choose(n for n, one in databases.items() if n != "neo4j" and not one.branches)
    life.run(f"DROP DATABASE {name}")
    del databases[name]


@step(1.5)
def rename_database(life: Life) -> None:
    databases = life.model.databases
    old, new = life.choose(name for name in databases if name != "neo4j"), _free_name(life)
    life.run(f"RENAME DATABASE {old} TO {new}")
    databases[new] = databases.pop(old)


@step(1)
def set_quota(life: Life) -> None:
    name = life.choose(n for n, one in life.model.databases.items() if not one.has_quota)
    life.run(f"ALTER DATABASE {name} SET OPTION memoryLimit {QUOTA_BYTES}")
    life.model.databases[name].has_quota = True


@step(1)
def exceed_quota(life: Life) -> None:
    name = life.choose(n for n, one in life.model.databases.items() if one.has_quota)
    with pytest.raises(ClientError, match="memoryLimit"):
        life.run("UNWIND range(1, 40) AS i CREATE ({large: $text + i})", name, text="x" * 100_000)


# --------------------------------------------------------------------- branches


def _some_branch(life: Life) -> tuple[str, Database, str]:
    databases = life.model.databases.items()
    return life.choose((name, one, branch) for name, one in databases for branch in one.branches)


@step(2)
def create_branch(life: Life) -> None:
    name, database = life.choose(life.model.databases.items())
    require(len(database.branches) < BRANCHES_MAX)
    branch, graph, moment = f"b{next(life.numbers)}", database.graph, ""
    if database.past and life.rng.random() < 0.5:
        bookmark, graph = life.choose(database.past.items())
        moment = f" AS OF '{bookmark}'"
    life.run(f"CREATE BRANCH {branch} FROM {name}{moment}")
    database.branches[branch] = Branch(dict(graph), dict(graph))


@step(2)
def merge_branch(life: Life) -> None:
    name, database, branch = _some_branch(life)
    merged = database.branches[branch].merged_into(database.graph)
    if merged is None:
        with pytest.raises(ClientError, match="MergeConflict"):
            life.run(f"MERGE BRANCH {branch} INTO {name}")
        return
    life.run(f"MERGE BRANCH {branch} INTO {name}")
    database.graph, database.branches[branch] = merged, Branch(dict(merged), dict(merged))


@step(0.5)
def reset_branch(life: Life) -> None:
    name, database, branch = _some_branch(life)
    life.run(f"RESET BRANCH {branch} FROM {name}")
    database.branches[branch] = Branch(dict(database.graph), dict(database.graph))


@step(1)
def drop_branch(life: Life) -> None:
    name, database, branch = _some_branch(life)
    life.run(f"DROP BRANCH {branch} FROM {name}")
    del database.branches[branch]


# --------------------------------------------------------------------- the past


@step(1.5)
def keep_past(life: Life) -> None:
    name = life.choose(n for n, one in life.model.databases.items() if not one.keeps_past)
    life.run(f"ALTER DATABASE {name} SET OPTION pastRetention '1 day'")
    life.model.databases[name].keeps_past = True
    create_in(life, name)


@step(2)
def reset_database(life: Life) -> None:
    name, database = life.choose(pair for pair in life.model.databases.items() if pair[1].past)
    bookmark, graph = life.choose(database.past.items())
    life.run(f"RESET DATABASE {name} TO '{bookmark}'")
    database.graph = dict(graph)


@step(0.5)
def erase_past(life: Life) -> None:
    name = life.choose(n for n, one in life.model.databases.items() if one.keeps_past)
    life.run(f"ERASE PAST OF {name}")
    life.model.databases[name].past.clear()
