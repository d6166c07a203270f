"""What branches cost: nothing of their parent's quota, and one index for all of one moment."""

from tests.servers.life.life import Life, require, step
from tests.servers.life.steps.data import QUOTA_BYTES, new_text, note_state
from tests.servers.life.steps.servers import cut_power

_SIBLINGS = "first", "second", "third"
_SEARCH = "CALL db.index.fulltext.queryNodes('words', 'w7') YIELD node RETURN node.text"


@step(1)
def fill_parent_and_branches(life: Life) -> None:
    """A parent and each of its branches hold more than half of the quota at the same time."""
    databases = life.model.databases.items()
    name, database = life.choose(pair for pair in databases if pair[1].has_quota)
    graphs = {f"{name}@{branch}": one.graph for branch, one in database.branches.items()}
    require(graphs and all(graphs.values()) and database.graph)
    graphs[name] = database.graph
    for size in (QUOTA_BYTES * 3 // 5, 0):  # all of them write to one heap of texts
        for place, graph in graphs.items():
            key, text = min(graph), new_text(life) + "x" * size
            life.run("MATCH (n {key: $key}) SET n.text = $text", place, key=key, text=text)
            graph[key] = graph[key]._replace(text=text)
    note_state(life, name)


def _segments(root) -> frozenset:
    return frozenset(part.segment for part in root.search_segments(root.schema.indexes["near"]))


@step(0.5)
def search_branches_of_the_past(life: Life) -> None:
    """After a restart, branches of one moment share the stored segments of a vector index."""
    site = life.site
    life.run("CREATE DATABASE library OPTIONS {pastRetention: '1 day'}")
    life.run("CREATE FULLTEXT INDEX words FOR (n:Book) ON EACH [n.text]", "library")
    life.run("CREATE VECTOR INDEX near FOR (n:Book) ON n.vector", "library")
    life.run("UNWIND range(1, 2500) AS i CREATE (:Book {text: 'w' + i, vector: [1, i]})", "library")
    moment = site.bookmark
    life.run("MATCH (n) DELETE n", "library")
    for branch in _SIBLINGS:
        life.run(f"CREATE BRANCH {branch} FROM library AS OF '{moment}'")
    site.checkpoint(*site.running)
    cut_power(life)
    for branch in _SIBLINGS:
        assert life.run(_SEARCH, f"library@{branch}") == [["w7"]]
    for server in site.servers:
        branches = [server.machine.replica.databases.named(f"library@{b}") for b in _SIBLINGS]
        held = site.do(lambda found=branches: {_segments(one.head) for one in found})
        assert len(held) == 1 and all(held), "each branch has built its own index"
    for branch in _SIBLINGS:
        life.run(f"DROP BRANCH {branch} FROM library")
    life.run("DROP DATABASE library")
