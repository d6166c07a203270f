"""The data and the statements of a web shop, for ``application.py``.

The statements named "GraphQL" are as Neo4j's GraphQL library 7.6 generates them, and those named
"neomodel" as neomodel 7.0 does. The others are what a programmer writes for ``execute_query``.
At size N there are N customers, about 5.5 N nodes and 15.5 N relationships.
"""

import itertools
import time
from collections.abc import Callable, Iterable, Iterator
from random import Random
from typing import Any

# A statement, and a function that draws its parameters for a shop of some size.
Work = tuple[str, Callable[[Random, int], dict[str, Any]]]

LABELS = ("Customer", "Product", "Category", "Order", "Review")
CATEGORIES = 100
WORDS = ("blue", "steel", "garden", "pocket", "linen", "travel", "cedar", "quiet", "mini", "solar")
_new_ids = itertools.count(time.time_ns() // 1000)  # none was used by an earlier run

SCHEMA = [
    *(f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.id IS UNIQUE" for label in LABELS),
    "CREATE CONSTRAINT FOR (n:Customer) REQUIRE n.email IS UNIQUE",
    "CREATE INDEX FOR (n:Product) ON (n.price)",
    "CREATE INDEX FOR (n:Product) ON (n.name)",
    "CREATE INDEX FOR (n:Order) ON (n.status, n.placed)",
    "CALL db.awaitIndexes()",
]


def _text(rng: Random, words: int) -> str:
    return " ".join(rng.choices(WORDS, k=words))


def _product(rng: Random, size: int) -> int:
    """Some products are far more popular than others."""
    return int(size // 2 * rng.random() ** 1.5)


def data(rng: Random, size: int) -> Iterator[tuple[str, Iterable[Any]]]:
    """Statements that load a row ``x``, each with its rows."""
    yield "CREATE (:Category {id: x, name: 'category ' + x})", range(CATEGORIES)
    yield (
        "CREATE (:Customer {id: x[0], email: x[0] + '@example.com', name: x[1]})",
        ([number, _text(rng, 2)] for number in range(size)),
    )
    yield (
        "MATCH (c:Category {id: x[3]}) "
        "CREATE (:Product {id: x[0], name: x[1], price: x[2], stock: 1000})-[:IN_CATEGORY]->(c)",
        (
            [number, _text(rng, 4), rng.randrange(100, 50_000) / 100, rng.randrange(CATEGORIES)]
            for number in range(size // 2)
        ),
    )
    yield (
        "MATCH (c:Customer {id: x[1]}) "
        "CREATE (c)-[:PLACED]->(:Order {id: x[0], status: x[2], placed: x[3]})",
        (
            [number, rng.randrange(size), rng.choice(("new", "paid")), rng.randrange(10**9)]
            for number in range(3 * size)
        ),
    )
    yield (
        "MATCH (o:Order {id: x[0]}), (p:Product {id: x[1]}) "
        "CREATE (o)-[:CONTAINS {quantity: x[2]}]->(p)",
        ([line // 3, _product(rng, size), rng.randint(1, 4)] for line in range(9 * size)),
    )
    yield (
        "MATCH (c:Customer {id: x[1]}), (p:Product {id: x[2]}) "
        "CREATE (c)-[:WROTE]->(:Review {id: x[0], stars: x[3], text: x[4]})-[:REVIEWS]->(p)",
        (
            [number, rng.randrange(size), _product(rng, size), rng.randint(1, 5), _text(rng, 12)]
            for number in range(size)
        ),
    )
    yield (
        "MATCH (c:Customer {id: x[0]}), (p:Product {id: x[1]}) CREATE (c)-[:LIKES]->(p)",
        ([rng.randrange(size), _product(rng, size)] for _ in range(size)),
    )


READS: dict[str, Work] = {
    "customer by email (neomodel)": (
        "MATCH (customer:Customer) WHERE customer.email = $customer_email_1 "
        "RETURN customer LIMIT 2",
        lambda rng, size: {"customer_email_1": f"{rng.randrange(size)}@example.com"},
    ),
    "product page (GraphQL)": (
        "CYPHER 5 MATCH (this:Product) WHERE this.id = $param0 "
        "CALL (this) { MATCH (this)-[this0:IN_CATEGORY]->(this1:Category) WITH DISTINCT this1 "
        "WITH this1 { .name } AS this1 RETURN collect(this1) AS var2 } "
        "CALL (this) { MATCH (this)<-[this3:REVIEWS]-(this4:Review) WITH DISTINCT this4 "
        "CALL (this4) { MATCH (this4)<-[this5:WROTE]-(this6:Customer) WITH DISTINCT this6 "
        "WITH this6 { .name } AS this6 RETURN collect(this6) AS var7 } "
        "WITH this4 { .stars, .text, authors: var7 } AS this4 ORDER BY this4.stars DESC "
        "LIMIT $param1 RETURN collect(this4) AS var8 } "
        "RETURN this { .name, .price, categories: var2, reviews: var8 } AS this",
        lambda rng, size: {"param0": _product(rng, size), "param1": 5},
    ),
    "a customer's orders (GraphQL)": (
        "CYPHER 5 MATCH (this:Customer) WHERE this.id = $param0 "
        "CALL (this) { MATCH (this)-[this0:PLACED]->(this1:Order) WITH DISTINCT this1 "
        "CALL (this1) { MATCH (this1)-[this2:CONTAINS]->(this3:Product) WITH DISTINCT this3 "
        "WITH this3 { .name, .price } AS this3 RETURN collect(this3) AS var4 } "
        "WITH this1 { .id, .status, .placed, products: var4 } AS this1 "
        "ORDER BY this1.placed DESC LIMIT $param1 RETURN collect(this1) AS var5 } "
        "RETURN this { .name, orders: var5 } AS this",
        lambda rng, size: {"param0": rng.randrange(size), "param1": 5},
    ),
    "20 products by price (GraphQL)": (
        "CYPHER 5 MATCH (this:Product) WHERE this.price >= $param0 WITH * "
        "ORDER BY this.price ASC LIMIT $param1 RETURN this { .id, .name, .price } AS this",
        lambda rng, size: {"param0": rng.randrange(1, 490), "param1": 20},
    ),
    "names that begin so": (
        "MATCH (p:Product) WHERE p.name STARTS WITH $text "
        "RETURN p.id, p.name ORDER BY p.name LIMIT 10",
        lambda rng, size: {"text": _text(rng, 2)},
    ),
    "next orders to ship": (
        "MATCH (o:Order {status: 'paid'}) WHERE o.placed > $after WITH o ORDER BY o.placed "
        "LIMIT 10 MATCH (c)-[:PLACED]->(o) RETURN o.id, o.placed, c.name",
        lambda rng, size: {"after": rng.randrange(10**9)},
    ),
    "an order's total": (
        "MATCH (o:Order {id: $id})-[line:CONTAINS]->(p) "
        "RETURN o.status, sum(line.quantity * p.price) AS total, collect(p.name) AS items",
        lambda rng, size: {"id": rng.randrange(3 * size)},
    ),
    "bought together": (
        "MATCH (p:Product {id: $id})<-[:CONTAINS]-(:Order)-[:CONTAINS]->(other) "
        "RETURN other.id, other.name, count(*) AS times ORDER BY times DESC, other.id LIMIT 5",
        lambda rng, size: {"id": _product(rng, size)},
    ),
}

WRITES: dict[str, Work] = {
    "get or create a customer (neomodel)": (
        "UNWIND $merge_params as params MERGE (n:`Customer` {`email`: params.create.`email`}) "
        "ON CREATE SET n = params.create RETURN n",
        lambda rng, size: {
            "merge_params": [{"create": {"email": f"{next(_new_ids)}@example.org", "name": "new"}}]
        },
    ),
    "set an order's status (GraphQL)": (
        "CYPHER 5 MATCH (this:Order) WITH * WHERE this.id = $param0 SET this.status = $param1 "
        "WITH this RETURN this { .id, .status } AS this",
        lambda rng, size: {
            "param0": rng.randrange(3 * size),
            "param1": rng.choice(("new", "paid")),
        },
    ),
    "write a review (GraphQL)": (
        "CYPHER 5 CALL { CREATE (this0:Review) "
        "SET this0.id = $param0, this0.stars = $param1, this0.text = $param2 WITH * "
        "CALL (this0) { MATCH (this1:Customer) WHERE this1.id = $param3 "
        "CREATE (this0)<-[this2:WROTE]-(this1) } WITH * "
        "CALL (this0) { MATCH (this3:Product) WHERE this3.id = $param4 "
        "CREATE (this0)-[this4:REVIEWS]->(this3) } RETURN this0 AS this } WITH this "
        "CALL (this) { RETURN this { .id } AS var5 } RETURN collect(var5) AS data",
        lambda rng, size: {
            "param0": next(_new_ids),
            "param1": rng.randint(1, 5),
            "param2": _text(rng, 12),
            "param3": rng.randrange(size),
            "param4": rng.randrange(size // 2),
        },
    ),
    "like a product": (
        "MATCH (c:Customer {id: $customer}), (p:Product {id: $product}) MERGE (c)-[:LIKES]->(p)",
        lambda rng, size: {"customer": rng.randrange(size), "product": _product(rng, size)},
    ),
    "place an order": (
        "MATCH (c:Customer {id: $customer}) "
        "CREATE (c)-[:PLACED]->(o:Order {id: $id, status: 'new', placed: $now}) WITH o "
        "UNWIND $lines AS line MATCH (p:Product {id: line.product}) "
        "CREATE (o)-[:CONTAINS {quantity: line.quantity}]->(p) "
        "SET p.stock = p.stock - line.quantity RETURN o.id, count(p) AS lines",
        lambda rng, size: {
            "customer": rng.randrange(size),
            "id": next(_new_ids),
            "now": rng.randrange(10**9),
            "lines": [
                {"product": product, "quantity": 1}
                for product in sorted(rng.sample(range(size // 2), 3))
            ],
        },
    ),
}
