"""What a cluster should hold, in plain values. ``copy.deepcopy`` keeps a moment of it."""

from dataclasses import dataclass, field
from typing import NamedTuple

LABELS = ("Open", "Secret")


class Node(NamedTuple):
    label: str
    text: str | None
    linked: bool  # it has a relationship to itself


Graph = dict[int, Node]  # by the property ``key``, which no two nodes ever share


@dataclass
class Branch:
    base: Graph
    graph: Graph

    def merged_into(self, parent: Graph) -> Graph | None:
        """The parent after a merge; None if there is a conflict."""
        merged = dict(parent)
        for key in self.base.keys() | self.graph.keys():
            base, ours, theirs = self.base.get(key), self.graph.get(key), parent.get(key)
            if ours in (base, theirs):
                continue
            if theirs != base:
                return None
            if ours is None:
                del merged[key]
            else:
                merged[key] = ours
        return merged


@dataclass
class Database:
    graph: Graph = field(default_factory=dict)
    branches: dict[str, Branch] = field(default_factory=dict)
    keeps_past: bool = False
    past: dict[str, Graph] = field(default_factory=dict)  # by bookmark
    has_quota: bool = False
    has_triggers: bool = False
    # The users who may read it, each with what is denied: "Secret" nodes, or the property "text".
    readers: dict[str, set[str]] = field(default_factory=dict)

    def seen_by(self, user: str, graph: Graph) -> Graph | None:
        """What a user sees of this database's graph, or of a branch's; None without access."""
        if (denied := self.readers.get(user)) is None:
            return None
        return {
            key: node._replace(text=None) if "text" in denied else node
            for key, node in graph.items()
            if node.label not in denied
        }


@dataclass
class Model:
    databases: dict[str, Database] = field(default_factory=lambda: {"neo4j": Database()})
    users: list[str] = field(default_factory=list)  # each has the role ``<user>_role``

    def graphs(self) -> dict[str, tuple[Database, Graph]]:
        """The graphs of all databases and branches, by the names that sessions use."""
        found = {}
        for name, database in self.databases.items():
            found[name] = database, database.graph
            for branch_name, branch in database.branches.items():
                found[f"{name}@{branch_name}"] = database, branch.graph
        return found
