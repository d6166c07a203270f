"""A seeded schema of PostgreSQL, random transactions on it, and the comparison of two graphs."""

import random
import time
import warnings
from collections import Counter
from contextlib import suppress

import rayft

SLOT = "rayft_postgres_neo4j"
SHOP = """
CREATE TABLE customers (id int PRIMARY KEY, name text, bio text);
ALTER TABLE customers ALTER bio SET STORAGE EXTERNAL;
CREATE TABLE orders (id int PRIMARY KEY,
    buyer int REFERENCES customers ON UPDATE CASCADE ON DELETE CASCADE);
INSERT INTO customers VALUES (1, 'Ada', repeat('a', 9000)), (2, 'Bob', NULL);
INSERT INTO orders VALUES (7, 1), (8, 2);
"""
ACCOUNTS, BALANCE = 20, 100
TOTAL = "MATCH (a:Account) RETURN sum(a.balance)"
# What the graph adds by itself, and no import knows.
OWN_PROPERTY, OWN_TYPE = "mine", "MINE"
NODES = "MATCH (n) WHERE NOT n:RayftImport RETURN id(n), labels(n), properties(n)"
RELATIONSHIPS = f"""
MATCH (a)-[r]->(b) WHERE type(r) <> '{OWN_TYPE}' RETURN id(a), type(r), properties(r), id(b)
"""
LARGE_TEXT = "repeat(md5('{}'), 200)"  # is stored out of line, so an update may omit it
VALUES = {
    "jsonb": ["""'{"a": [1, 2.50]}'""", "'null'"],
    "int[]": ["'{1,2}'", "'{}'", "'{{1},{2}}'"],
    "text[]": [r"""'{"a,b","\"ü"}'"""],
    "timestamptz": ["'2024-02-29 23:59:59.5+05:30'", "'infinity'"],
    "date": ["'1815-12-10'"],
    "interval": ["'1 mon -2 days 3.5 sec'"],
    "bytea": [r"'\x00ff'"],
    "real": ["0.1", "'NaN'"],
    "numeric": ["25", "0.125"],
    "char(5)": ["'ab'"],
    "boolean": ["true", "false"],
    "mood": ["'glad'"],
    "positive": ["7"],
}
# For each kind of key: its columns with their types, and the SQL for its values from a number.
CUSTOMER_KEYS = {
    "integer": ({"id": "int"}, "{}"),
    "text": ({"id": "text"}, "'c ' || {}"),
    "uuid": ({"id": "uuid"}, "md5('{}')::uuid"),
    "composite": ({"tenant": "int", "id": "int"}, "{0} % 2, {0}"),
}
LINE_KEYS = ["order_id, product", "order_id, line", "line", ""]


def until(probe):
    deadline = time.monotonic() + 120
    while not probe():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def rows(db, query):
    return sorted(record.values() for record in db.query(query))


def dump(db):
    """The graph without ids, and without what it has added by itself."""

    def shown(properties):
        return sorted((k, repr(v)) for k, v in properties.items() if k != OWN_PROPERTY)

    nodes = {id: (sorted(labels), shown(values)) for id, labels, values in db.query(NODES)}
    found = [(nodes[a], kind, shown(r), nodes[b]) for a, kind, r, b in db.query(RELATIONSHIPS)]
    return Counter(map(str, [*nodes.values(), *found]))


def fresh_import(address, **options):
    with rayft.open() as fresh, warnings.catch_warnings():
        warnings.simplefilter("ignore")  # of the rows that it leaves out
        fresh.import_files(address, bad_tolerance=1_000, leave_out="*", **options)
        return dump(fresh)


class Workload:
    """Draws a schema from a seed, and then transactions.

    With ``partial_nulls``, a foreign key may be partly null, and its node keeps it as a property.
    """

    def __init__(self, seed, *, partial_nulls=True):
        self._rng = rng = random.Random(seed)
        self._key, self._key_of = CUSTOMER_KEYS[[*CUSTOMER_KEYS][seed % len(CUSTOMER_KEYS)]]
        self._line_key = LINE_KEYS[(seed + seed // len(LINE_KEYS)) % len(LINE_KEYS)]
        self._types = rng.sample(sorted(VALUES), 6)
        self._partitioned = {name: rng.random() < 0.5 for name in ("accounts", "orders")}
        self._added = 0
        self._nulled = ["id"] if partial_nulls else self._key
        # A join table may as well be read as nodes.
        self.options = {"start": "lines.order_id", "end": "lines.product"}
        if rng.random() < 0.25:
            self.options = {}

    def schema(self):
        rng, key = self._rng, ", ".join(self._key)
        own = ", ".join(f"{name} {kind}" for name, kind in self._key.items())
        buyer = ", ".join(f"buyer_{name} {kind}" for name, kind in self._key.items())
        typed = ", ".join(f"v{n} {kind}" for n, kind in enumerate(self._types))
        on_delete = rng.choice(["CASCADE", "SET NULL"])
        cascades = "ON UPDATE CASCADE ON DELETE CASCADE"
        ranges = {n: "PARTITION BY RANGE (id)" * is_so for n, is_so in self._partitioned.items()}
        statements = [
            "CREATE TYPE mood AS ENUM ('glad', 'sad')",
            "CREATE DOMAIN positive AS int CHECK (VALUE > 0)",
            f"CREATE TABLE accounts (id int PRIMARY KEY, balance int) {ranges['accounts']}",
            f"CREATE TABLE customers ({own}, bio text, {typed}, PRIMARY KEY ({key}))",
            "CREATE TABLE products (code int PRIMARY KEY, sku text NOT NULL UNIQUE, "
            "successor int REFERENCES products ON UPDATE CASCADE ON DELETE SET NULL)",
            f"CREATE TABLE orders (id int PRIMARY KEY, {buyer}, net numeric(9, 2), "
            "gross numeric(9, 2) GENERATED ALWAYS AS (net * 1.19) STORED, "
            f"FOREIGN KEY ({self._buyer}) REFERENCES customers ON UPDATE CASCADE "
            f"ON DELETE {on_delete}) {ranges['orders']}",
            f"CREATE TABLE lines (order_id int NOT NULL REFERENCES orders {cascades}, "
            f"product int NOT NULL REFERENCES products {cascades}, line int, quantity int"
            f"{self._line_key and f', PRIMARY KEY ({self._line_key})'})",
            f"CREATE TABLE views (item text REFERENCES products (sku) {cascades}, seconds int)",
            "ALTER TABLE customers ALTER bio SET STORAGE EXTERNAL",
        ]
        for name in filter(self._partitioned.get, self._partitioned):
            statements += [
                f"CREATE TABLE {name}_low PARTITION OF {name} FOR VALUES FROM (0) TO (10)",
                f"CREATE TABLE {name}_high PARTITION OF {name} FOR VALUES FROM (10) TO (100)",
            ]
        full = ["views", *["lines"] * (not self._line_key)]
        full += [name for name in ("customers", "products") if rng.random() < 0.25]
        statements += [f"ALTER TABLE {name} REPLICA IDENTITY FULL" for name in full]
        rows = f"SELECT n, {BALANCE} FROM generate_series(0, {ACCOUNTS - 1}) AS n"
        return [*statements, f"INSERT INTO accounts {rows}"]

    @property
    def _buyer(self):
        return ", ".join(f"buyer_{name}" for name in self._key)

    def _statement(self):
        rng, key = self._rng, ", ".join(self._key)
        a, b, c = (rng.randrange(20) for _ in range(3))
        first, second = (f"ROW({self._key_of.format(n)})" for n in (a, b))
        column = rng.randrange(len(self._types))
        value = rng.choice(["NULL", *VALUES[self._types[column]]])

        def some(table, column):
            return f"(SELECT {column} FROM {table} ORDER BY md5({column} || '{c}') LIMIT 1)"

        order, product = some("orders", "id"), some("products", "code")
        line = f"ctid = (SELECT ctid FROM lines ORDER BY md5(lines::text || '{a}') LIMIT 1)"
        no_buyer = ", ".join(f"buyer_{name} = NULL" for name in self._nulled)
        inserts = [
            f"INSERT INTO customers ({key}, bio) VALUES ({first[4:-1]}, {LARGE_TEXT.format(b)})",
            f"INSERT INTO products VALUES ({a}, 's{b}', {product})",
            f"INSERT INTO orders (id, {self._buyer}, net) VALUES ({a}, {second[4:-1]}, {c}.5)",
            f"INSERT INTO orders (id, net) VALUES ({a}, {c})",
            f"INSERT INTO lines VALUES ({order}, {product}, {a}, {b % 2})",
            f"INSERT INTO lines VALUES ({order}, {a}, {b}, 1), ({order}, {b}, {c}, 1)",
            f"INSERT INTO views VALUES ({some('products', 'sku')}, {a % 2})",
        ]
        others = [
            f"UPDATE customers SET v{column} = {value} WHERE ROW({key}) >= {first}",
            f"UPDATE customers SET ({key}) = {second} WHERE ROW({key}) = {first}",
            f"UPDATE customers SET bio = {LARGE_TEXT.format(c)} WHERE ROW({key}) = {first}",
            f"UPDATE orders SET ({self._buyer}) = {second} WHERE id = {order}",
            f"UPDATE orders SET {no_buyer}, net = net + 1 WHERE id = {order}",
            f"UPDATE orders SET id = {a} WHERE id = {order}",
            f"UPDATE products SET code = {a} WHERE code = {product}",
            f"UPDATE products SET sku = 's{a}', successor = {b} WHERE code = {product}",
            "UPDATE products SET code = -code - 1; UPDATE products SET code = 20 + code",
            f"UPDATE lines SET quantity = {b} WHERE {line}",
            f"UPDATE lines SET product = {product}, line = {b} WHERE {line}",
            f"UPDATE views SET seconds = {a % 3} WHERE item = 's{b}'",
            f"DELETE FROM customers WHERE ROW({key}) = {first}",
            f"DELETE FROM orders WHERE id = {a}",
            f"DELETE FROM products WHERE code = {a}",
            f"DELETE FROM lines WHERE {line}",
            "DELETE FROM views WHERE ctid = (SELECT min(ctid) FROM views)",
        ]
        rare = ["TRUNCATE views", "TRUNCATE lines", "TRUNCATE orders CASCADE"]
        rare.append(
            "CREATE TEMPORARY TABLE kept AS TABLE lines; TRUNCATE lines; "
            "INSERT INTO lines TABLE kept; DROP TABLE kept"
        )
        return rng.choice(rng.choices([inserts, others, rare], [50, 48, 2])[0])

    def _change_of_schema(self):
        self._added += 1
        number = self._added
        if self._partitioned["orders"] and number % 2:
            return (
                f"CREATE TABLE orders_{number} PARTITION OF orders FOR VALUES FROM ({number}00) "
                f"TO ({number + 1}00); INSERT INTO orders (id) VALUES ({number}00)"
            )
        return f"ALTER TABLE products ADD added{number} int DEFAULT {number}"

    def transact(self, connection, *, changes_schema=False):
        """Run one transaction, which is also a transfer between two accounts."""
        rng = self._rng
        statements = [self._statement() for _ in range(rng.randint(1, 6))]
        statements += [self._change_of_schema()] if changes_schema else []
        giver, taker, amount = *rng.sample(range(ACCOUNTS), 2), rng.randint(1, 9)
        with connection.transaction(force_rollback=rng.random() < 0.05):
            connection.execute(
                f"UPDATE accounts SET balance = balance - {amount} WHERE id = {giver}"
            )
            for statement in statements:
                with suppress(connection.IntegrityError), connection.transaction():
                    connection.execute(statement)
            connection.execute(
                f"UPDATE accounts SET balance = balance + {amount} WHERE id = {taker}"
            )
