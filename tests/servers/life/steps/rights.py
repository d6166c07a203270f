"""Renamed users, merges that one side wins, and what a quota must not count."""

from tests.servers.life.life import Life, step
from tests.servers.life.model import Branch
from tests.servers.life.steps.data import QUOTA_BYTES, create_in, new_text, note_state


@step(0.5)
def rename_user_and_role(life: Life) -> None:
    users = life.model.users
    old, new = life.choose(users), f"user{next(life.numbers)}"
    life.run(f"RENAME USER {old} TO {new}")
    life.run(f"RENAME ROLE {old}_role TO {new}_role")
    users[users.index(old)] = new
    for database in life.model.databases.values():
        if old in database.readers:
            database.readers[new] = database.readers.pop(old)


@step(1.5)
def merge_with_a_winner(life: Life) -> None:
    name, database = life.choose(pair for pair in life.model.databases.items() if pair[1].branches)
    branch_name, branch = life.choose(database.branches.items())
    key = life.choose(key for key in branch.graph if key in database.graph)
    for place, graph in ((name, database.graph), (f"{name}@{branch_name}", branch.graph)):
        graph[key] = graph[key]._replace(text=new_text(life))
        life.run("MATCH (n {key: $key}) SET n.text = $text", place, key=key, text=graph[key].text)
    sides = {"PARENT": database.graph, "BRANCH": branch.graph}
    keep = life.choose(sides)
    winner, (loser,) = sides.pop(keep), sides.values()
    life.run(f"MERGE BRANCH {branch_name} INTO {name} ON CONFLICT KEEP {keep}")
    chosen = {
        key: (loser if winner.get(key) == branch.base.get(key) else winner).get(key)
        for key in winner | loser
    }
    database.graph = {key: node for key, node in chosen.items() if node is not None}
    database.branches[branch_name] = Branch(dict(database.graph), dict(database.graph))
    note_state(life, name)


@step(1)
def churn_under_quota(life: Life) -> None:
    """Write more than the quota in all, in a database and its branches, and keep none of it."""
    name, database = life.choose(pair for pair in life.model.databases.items() if pair[1].has_quota)
    life.run(f"ALTER DATABASE {name} SET OPTION txLogEnrichment 'FULL'")
    places = [*(f"{name}@{branch}" for branch in database.branches), name, name]
    for place in places:
        create_in(life, place)
        large = new_text(life) + "x" * (QUOTA_BYTES * 3 // 5)
        life.run("MATCH (n) WITH n LIMIT 1 SET n.large = $large", place, large=large)
        life.run("MATCH (n) REMOVE n.large", place)
