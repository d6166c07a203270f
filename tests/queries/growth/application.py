"""One graph for a shop, a social network, permissions on folders, and retrieval over documents.

The neighbourhood of an ordinary node is the same at every size. Hubs grow with the graph: the shop
sells every product, everybody follows user 0, and there are always five countries.
"""

from collections.abc import Iterator
from typing import Any

from tests.queries.growth.work import Database

__all__ = ["INDEXES", "PARAMETERS", "data_script", "with_data", "with_indexes"]

_KEYED = (
    "User",
    "Product",
    "Category",
    "Order",
    "Post",
    "Comment",
    "Group",
    "Folder",
    "Document",
    "Chunk",
    "Entity",
    "Shop",
    "Country",
    "Tag",
)
_CONSTRAINTS = [f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.id IS UNIQUE" for label in _KEYED]
INDEXES = [
    "CREATE CONSTRAINT FOR (n:User) REQUIRE n.email IS UNIQUE",
    "CREATE CONSTRAINT FOR (n:Product) REQUIRE n.sku IS UNIQUE",
    "CREATE CONSTRAINT FOR (n:Tag) REQUIRE n.name IS UNIQUE",
    "CREATE INDEX FOR (n:User) ON (n.name)",
    "CREATE INDEX FOR (n:User) ON (n.active)",
    "CREATE INDEX FOR (n:User) ON (n.tenant, n.handle)",
    "CREATE INDEX FOR (n:Product) ON (n.name)",
    "CREATE INDEX FOR (n:Product) ON (n.price)",
    "CREATE INDEX FOR (n:Product) ON (n.colour)",
    "CREATE INDEX FOR (n:Order) ON (n.status)",
    "CREATE INDEX FOR (n:Order) ON (n.placed)",
    "CREATE INDEX FOR (n:Order) ON (n.status, n.placed)",
    "CREATE INDEX FOR (n:Post) ON (n.created)",
    "CREATE INDEX FOR (n:Entity) ON (n.name)",
    "CREATE INDEX FOR (n:Chunk) ON (n.document)",
    "CREATE INDEX FOR ()-[r:PLACED]-() ON (r.receipt)",
    "CREATE INDEX FOR ()-[r:SELLS]-() ON (r.offer)",
    "CREATE INDEX FOR ()-[r:RATED]-() ON (r.stars)",
]

# Label, how many for each ten users, properties of number i.
_NODES = [
    (
        "User",
        10,
        "email: 'u' + i + '@example.com', name: 'user ' + (100000 + i), tenant: i % 4,"
        " handle: 'h' + i, age: 18 + i % 60, active: i % 10 <> 9, phone: 5000 + i",
    ),
    (
        "Product",
        10,
        "sku: 'sku' + i, name: 'product ' + (100000 + i), price: 1.0 + i, stock: i % 7,"
        " colour: ['red', 'green', 'blue'][i % 3], barcode: 7000 + i",
    ),
    (
        "Order",
        20,
        "status: ['new', 'paid', 'sent'][i % 3], placed: i, buyer: i % $n, total: i % 90",
    ),
    ("Post", 20, "created: i, text: 'post ' + i"),
    ("Comment", 10, "created: i, text: 'comment ' + i"),
    ("Category", 1, "name: 'category ' + i"),
    ("Tag", 1, "name: 'tag' + i"),
    ("Group", 1, "name: 'group ' + i"),
    ("Folder", 10, "name: 'folder ' + i, deleted: i % 50 = 49"),
    ("Document", 2, "title: 'document ' + i"),
    ("Chunk", 10, "document: i / 5, position: i % 5, text: 'chunk ' + i"),
    ("Entity", 5, "name: 'entity ' + i"),
]
# Source label, relationship, target label, the targets' ids for a source with the id i.
_RELATIONSHIPS = [
    ("User", "LIVES_IN", "Country", "[i % 5]"),
    ("User", "FOLLOWS", "User", "[0] + [k IN [1, 2, 3] | (i * 7 + k * 31) % $n]"),
    ("User", "FRIEND {since: i % 20}", "User", "[(i + 1) % $n, (i + 2) % $n, (i * 11 + 5) % $n]"),
    ("User", "PLACED {receipt: 'r' + j, channel: j}", "Order", "[i, i + $n]"),
    ("User", "RATED {stars: 1 + (i + j) % 5}", "Product", "[i, (i + 3) % $n]"),
    ("User", "POSTED", "Post", "[2 * i, 2 * i + 1]"),
    ("User", "LIKES", "Post", "[0, i + 1, i + 8]"),
    ("User", "WROTE", "Comment", "[i]"),
    ("User", "MEMBER_OF", "Group", "[0, i / 10]"),
    ("Order", "CONTAINS {quantity: 1 + i % 3}", "Product", "[i % $n, (i + 17) % $n]"),
    ("Product", "IN_CATEGORY", "Category", "[i / 10]"),
    ("Shop", "SELLS {offer: j}", "Product", "range(0, $n - 1)"),
    ("Post", "TAGGED", "Tag", "[0, i / 20]"),
    ("Comment", "ON", "Post", "[i / 2]"),
    ("Category", "CHILD_OF", "Category", "[j IN [(i - 1) / 8] WHERE i > 0]"),
    ("Group", "PART_OF", "Group", "[j IN [(i - 1) / 8] WHERE i > 0]"),
    ("Folder", "INSIDE", "Folder", "[j IN [(i - 1) / 8] WHERE i > 0]"),
    ("Group", "CAN {right: ['read', 'write'][j % 2]}", "Folder", "[i, i + 1]"),
    ("Chunk", "PART", "Document", "[i / 5]"),
    ("Chunk", "NEXT", "Chunk", "[j IN [i + 1] WHERE j % 5 > 0]"),
    ("Chunk", "MENTIONS", "Entity", "[i / 2, (i / 2 + 1) % ($n / 2)]"),
    ("Entity", "RELATED {weight: i % 4}", "Entity", "[k IN [1, 2] | (i * 3 + k) % ($n / 2)]"),
]

PARAMETERS: dict[str, Any] = {
    "id": 21,
    "other": 22,
    "ids": [21, 22, 23, 24, 25],
    "email": "u21@example.com",
    "sku": "sku22",
    "none": None,
    "rows": [{"id": i, "to": i + 1, "sku": f"sku{i}", "name": f"new {i}"} for i in range(20, 30)],
    "fresh": [{"id": -i, "name": f"new {i}"} for i in range(1, 11)],
}


def data_script(users: int) -> Iterator[tuple[str, dict[str, Any]]]:
    """The statements, with their parameters, that make the graph for a number of users."""
    for text in _CONSTRAINTS:
        yield text, {}
    yield "CREATE (:Shop {id: 0}) FOREACH (i IN range(0, 4) | CREATE (:Country {id: i}))", {}
    for label, share, properties in _NODES:
        text = f"UNWIND range(0, $count - 1) AS i CREATE (:{label} {{id: i, {properties}}})"
        yield text, {"count": users * share // 10, "n": users}
    for source, relationship, target, ids in _RELATIONSHIPS:
        text = (
            f"MATCH (a:{source}) WITH a, a.id AS i UNWIND {ids} AS j WITH DISTINCT a, i, j"
            f" MATCH (b:{target} {{id: j}}) CREATE (a)-[:{relationship}]->(b)"
        )
        yield text, {"n": users}


def with_data(users: int) -> Database:
    """The graph for the given number of users, with no indexes but those on ids."""
    database = Database()
    for text, parameters in data_script(users):
        database.load(text, parameters)
    return database


def with_indexes(database: Database) -> Database:
    """A copy with the indexes that the applications would have."""
    indexed = database.copy()
    for text in INDEXES:
        indexed.load(text, {})
    return indexed
