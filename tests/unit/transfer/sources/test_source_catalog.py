"""Mappings and graph types follow what a real PostgreSQL declares, and what the graph has."""

import re
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml
from neo4j.spatial import WGS84Point

import rayft
from rayft.cli.transfer.import_command import import_files
from rayft.transfer.sources.postgresql import PostgresConnection
from tests.support import sql_servers

pytestmark = pytest.mark.slow

SHOP = """
CREATE TABLE shop_customers (id int PRIMARY KEY, name text NOT NULL, fax text, card text);
CREATE TABLE shop_products (id int PRIMARY KEY, price numeric, stock numeric(9));
CREATE TABLE shop_orders (id int PRIMARY KEY, day date NOT NULL,
    customer_id int REFERENCES shop_customers, gift_id int REFERENCES shop_products);
CREATE TABLE shop_order_products (order_id int REFERENCES shop_orders,
    product_id int REFERENCES shop_products, PRIMARY KEY (order_id, product_id));
CREATE TABLE shop_coupons (code text PRIMARY KEY, order_id int REFERENCES shop_orders, tags text[]);
INSERT INTO shop_customers VALUES (1, 'Ada', NULL, '4111'), (2, 'Bob', NULL, '5500');
INSERT INTO shop_products VALUES (1, 25, 3);
INSERT INTO shop_orders VALUES (7, '2024-01-02', 1, NULL);
INSERT INTO shop_order_products VALUES (7, 1)
"""
TENANTS = """
CREATE TABLE tenants (id int PRIMARY KEY);
CREATE TABLE projects (id int PRIMARY KEY, tenant_id int NOT NULL REFERENCES tenants,
    UNIQUE (tenant_id, id));
CREATE TABLE tasks (id int PRIMARY KEY, tenant_id int NOT NULL, project_id int,
    FOREIGN KEY (tenant_id, project_id) REFERENCES projects (tenant_id, id));
INSERT INTO tenants VALUES (1); INSERT INTO projects VALUES (5, 1);
INSERT INTO tasks VALUES (8, 1, 5), (9, 1, NULL)
"""


@pytest.fixture(scope="module")
def postgresql():
    pytest.importorskip("adbc_driver_postgresql")
    if not sql_servers.program("initdb"):
        pytest.skip("PostgreSQL is not installed")
    with sql_servers.postgresql() as address:
        yield address


@pytest.fixture
def source(postgresql, monkeypatch):
    run = partial(sql_servers.run_in_postgresql, postgresql)
    run("DROP SCHEMA IF EXISTS public, auth CASCADE; CREATE SCHEMA public; CREATE SCHEMA auth")
    monkeypatch.setenv("RAYFT_SOURCE_PASSWORD", sql_servers.PASSWORD)
    return SimpleNamespace(address=re.sub(r"ada:.*@", "ada@", postgresql), run=run)


@pytest.fixture
def db(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with rayft.open() as handle:
        yield handle


@pytest.fixture
def selects(monkeypatch):
    """The queries that the source gets. Each must be in a transaction, as PgBouncer needs."""
    stream, seen = PostgresConnection.stream, []

    def watched(self, query):
        self._cursor.executescript("SAVEPOINT only_in_a_transaction")
        seen.append(query)
        return stream(self, query)

    monkeypatch.setattr(PostgresConnection, "stream", watched)
    return seen


def rows(db, query):
    return sorted(record.values() for record in db.query(query))


def labels(db):
    return dict(rows(db, "MATCH (n) RETURN labels(n)[0], count(*)"))


def is_unchanged(summary):
    return summary.added == summary.changed == summary.removed == 0


def close(db, graph_type):
    db.query(f"ALTER CURRENT GRAPH TYPE SET {graph_type}")
    db.query("ALTER CURRENT GRAPH TYPE CLOSE")


def forget_sources(db):
    """Give the constraints the default names, as release 0.7.0 did."""
    for name, (label,), (key,) in rows(
        db, "SHOW CONSTRAINTS YIELD name, labelsOrTypes, properties"
    ):
        db.query(f"DROP CONSTRAINT `{name}`")
        db.query(f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.{key} IS UNIQUE")


def edit(change):
    document = yaml.safe_load(Path("m.yaml").read_text())
    change({entry["table"]: entry for entry in document["tables"]}, document["tables"])
    Path("m.yaml").write_text(yaml.safe_dump(document))


@pytest.mark.parametrize("comes_first", [True, False])
def test_the_graph_type_allows_what_the_source_allows(db, source, comes_first):
    source.run(SHOP)
    db.query("CREATE CONSTRAINT own FOR (n:Note) REQUIRE n.text IS NOT NULL")
    saved = db.import_files(source.address, save_mapping="m.yaml")
    close(db, saved.graph_type if comes_first else db.import_files(mapping="m.yaml").graph_type)
    assert db.refresh_files(mapping="m.yaml").changed == 0
    source.run("""INSERT INTO shop_customers VALUES (3, 'Cy', '030', NULL);
        INSERT INTO shop_products VALUES (2, 0.5, NULL); UPDATE shop_orders SET gift_id = 2;
        INSERT INTO shop_coupons VALUES ('x', 7, '{a}')""")
    assert db.refresh_files(mapping="m.yaml").added == 5
    assert is_unchanged(db.refresh_files(source.address))
    for mistake in ("(:Customer {id: 9})", "(:Order {id: 9, day: 'x'})", "(:Note)", "(:Other)"):
        with pytest.raises(rayft.QueryError):
            db.query(f"CREATE {mistake}")


def test_an_inferred_graph_type_lacks_only_what_is_empty(db, source):
    source.run(SHOP)
    db.import_files(source.address, save_mapping="m.yaml")
    db.import_files(mapping="m.yaml")
    close(db, db.schema().graph_type)
    assert is_unchanged(db.refresh_files(mapping="m.yaml"))
    assert db.import_files(mapping="m.yaml").rows_skipped == 0
    source.run("UPDATE shop_customers SET fax = '030'")
    with pytest.raises(rayft.FrameError, match="'fax' is not a declared property"):
        db.refresh_files(mapping="m.yaml")


def test_the_command_writes_the_graph_type_as_a_script(db, source):
    source.run(SHOP)
    target = ["-a", db.serve()]
    assert import_files([source.address, "--save-graph-type", "type.cypher", *target]) == 0
    assert not labels(db)
    assert import_files(["type.cypher", *target]) == 0
    assert "`name` :: STRING NOT NULL" in db.query("SHOW CURRENT GRAPH TYPE").single()[0]
    Path("a.csv").write_text("id\n1\n")
    assert import_files([source.address, "--save-graph-type", "a.csv", *target]) == 1
    assert import_files(["a.csv", "--save-graph-type", "type.cypher", *target]) == 1


@pytest.mark.parametrize("way", ["together", "one by one", "mapping of 0.7.0"])
def test_a_composite_foreign_key_may_include_another(db, source, way):
    source.run(TENANTS)
    if way == "one by one":
        for name in ("tenants", "projects", "tasks"):
            db.import_files(source.address, table=name)
    else:
        close(db, db.import_files(source.address, save_mapping="m.yaml").graph_type)
        if way != "together":
            dropped = {"type": "long", "property": ""}
            edit(lambda tables, _: tables["projects"]["columns"].update(tenant_id=dropped))
        db.refresh_files(mapping="m.yaml")
    assert rows(db, "MATCH (t:Task)-->(p)-->(:Tenant) RETURN t.id, p.id") == [[8, 5]]


def test_values_that_are_unique_today_make_no_key(db, source):
    source.run("""CREATE TABLE products (code int PRIMARY KEY, sku text NOT NULL UNIQUE);
        CREATE TABLE views (sku text REFERENCES products (sku), seconds int);
        INSERT INTO products VALUES (1, 'a'), (2, 'b'); INSERT INTO views VALUES ('a', 5)""")
    db.import_files(source.address, save_mapping="m.yaml")
    source.run("INSERT INTO views VALUES ('a', 6)")
    db.refresh_files(mapping="m.yaml")
    assert rows(db, "MATCH (a)-->(b) RETURN a.seconds, b.code") == [[5, 1], [6, 1]]


def test_a_kept_foreign_key_stays_kept(db, source):
    source.run(SHOP)
    assert "keep_column=" in str(db.import_files(source.address, keep_column="customer_id"))
    source.run("INSERT INTO shop_orders VALUES (8, '2024-01-03', 2, 1)")
    db.refresh_files(source.address)
    found = rows(db, "MATCH (o:Order)-->(c:Customer) RETURN o.customer_id, c.id, o.gift_id")
    assert found == [[1, 1, None], [2, 2, None]]


def with_its_words(call, *arguments, **options) -> tuple[list[str], object]:
    """Repeat a call that stops, with the ``leave_out`` that it asks for."""
    with pytest.raises(rayft.FrameError, match="nothing was imported") as stopped:
        call(*arguments, **options)
    names = re.findall(r"add leave_out='(.*)'", str(stopped.value))
    return names, call(*arguments, **options, leave_out=names)


def test_a_table_has_the_rows_of_those_that_inherit_from_it(db, source):
    source.run("""CREATE TABLE customer (id int PRIMARY KEY);
        CREATE TABLE payment (id int PRIMARY KEY, payer int);
        CREATE TABLE payment_2006 (FOREIGN KEY (payer) REFERENCES customer) INHERITS (payment);
        CREATE TABLE payment_2007 (fee int) INHERITS (payment);
        INSERT INTO customer VALUES (1); INSERT INTO payment VALUES (1, 1);
        INSERT INTO payment_2006 VALUES (2, 1); INSERT INTO payment_2007 VALUES (3, 1, 5)""")
    names, _ = with_its_words(db.import_files, source.address, table=["customer", "payment"])
    assert rows(db, "MATCH (p:Payment)-->(:Customer) RETURN p.id") == [[1], [2], [3]]
    assert names == ["payment.fee"]
    db.refresh_files(source.address, table=["payment", "payment_2007"])
    assert labels(db) == {"Customer": 1, "Payment": 2, "Payment2007": 1}
    assert is_unchanged(db.refresh_files(source.address, table="payment"))


def test_a_nullable_foreign_key_makes_no_end_of_a_relationship(db, source):
    source.run("""CREATE TABLE people (id int PRIMARY KEY); CREATE TABLE teams (id int PRIMARY KEY);
        CREATE TABLE coaches (person int PRIMARY KEY REFERENCES people, team int REFERENCES teams);
        CREATE TABLE fans (person int REFERENCES people, team int REFERENCES teams);
        INSERT INTO people VALUES (1), (2); INSERT INTO teams VALUES (1);
        INSERT INTO coaches VALUES (1, 1); INSERT INTO fans VALUES (1, 1)""")
    db.import_files(source.address)
    source.run("INSERT INTO coaches VALUES (2, NULL); INSERT INTO fans VALUES (2, NULL)")
    assert with_its_words(db.refresh_files, source.address)[0] == ["fans:incomplete"]
    assert labels(db) == {"Coach": 2, "Person": 2, "Team": 1}
    assert rows(db, "MATCH (p)-[:FANS]->() RETURN p.id") == [[1]]
    # A graph that has the rows as relationships keeps them so.
    db.query("MATCH (n:Coach) DETACH DELETE n")
    db.query("DROP CONSTRAINT `Coach from public.coaches`")
    db.query("MATCH (p:Person {id: 1}), (t:Team) CREATE (p)-[:COACHES]->(t)")
    assert is_unchanged(db.refresh_files(source.address, leave_out="*"))


@pytest.mark.parametrize("is_older", [False, True])
def test_each_table_keeps_its_name_in_a_refresh_of_its_own(db, source, is_older):
    source.run(SHOP)
    db.import_files(source.address)
    if is_older:
        forget_sources(db)
    for name in ("orders", "customers", "order_products", "coupons"):
        assert is_unchanged(db.refresh_files(source.address, table=f"shop_{name}")), name
    source.run("UPDATE shop_orders SET customer_id = 2")
    db.refresh_files(source.address, table="shop_orders", max_removed=1)
    assert rows(db, "MATCH (:Order)-[:HAS_CUSTOMER]->(c:Customer) RETURN c.id") == [[2]]


@pytest.mark.parametrize("is_older", [False, True])
def test_tables_of_one_name_in_two_schemas_are_not_confused(db, source, is_older):
    source.run("""CREATE TABLE auth.users (id int PRIMARY KEY);
        CREATE TABLE users (id int PRIMARY KEY);
        CREATE TABLE posts (id int PRIMARY KEY, user_id int REFERENCES auth.users);
        INSERT INTO auth.users VALUES (1); INSERT INTO users VALUES (1);
        INSERT INTO posts VALUES (1, 1)""")
    assert with_its_words(db.import_files, source.address)[0] == ["auth.*"]
    if is_older:
        forget_sources(db)
    assert "refers to auth.users" in str(db.refresh_files(source.address, table="posts"))
    assert not rows(db, "MATCH ()-[r]->() RETURN 1")
    db.import_files(source.address, table=["auth.users", "users"] if is_older else "auth.users")
    db.refresh_files(source.address, leave_out="auth.*")
    assert rows(db, "MATCH (:Post)-->(u) RETURN labels(u)") == [[["AuthUser"]]]


def test_saving_again_keeps_edits_and_reads_no_ignored_column(db, source, selects):
    source.run(SHOP)
    db.import_files(source.address, save_mapping="m.yaml", column="fax=:IGNORE")
    assert not any('"fax"' in query for query in selects)

    def change(tables, entries):
        tables["shop_customers"]["columns"] |= {
            "card": "ignore",
            "id": {"type": "long", "property": "nr"},
        }
        tables["shop_customers"]["labels"] = ["Client"]
        tables["shop_orders"]["references"][0] |= {"label": "Client", "key": ["nr"]}
        entries.remove(tables["shop_coupons"])
        entries.append({"table": "q", "labels": ["Q"], "query": "SELECT 1 AS a"})

    edit(change)
    selects.clear()
    source.run("""ALTER TABLE shop_customers ADD city text DEFAULT 'Ulm';
        INSERT INTO shop_coupons VALUES ('x');
        CREATE TABLE shop_visits (id int PRIMARY KEY, customer_id int REFERENCES shop_customers,
            coupon text REFERENCES shop_coupons);
        INSERT INTO shop_visits VALUES (1, 2, 'x')""")
    names, _ = with_its_words(db.refresh_files, mapping="m.yaml")
    assert names == ["shop_customers.city", "shop_visits"]
    assert not any('"city"' in query for query in selects)
    assert "(:Client), key id" in str(db.import_files(source.address, save_mapping="m.yaml"))
    source.run("ALTER TABLE shop_customers DROP fax")
    db.refresh_files(mapping="m.yaml")
    found = rows(db, "MATCH (v:Visit)-->(c:Client) RETURN v.coupon, properties(c)")
    assert found == [["x", {"nr": 2, "name": "Bob", "city": "Ulm"}]]
    assert labels(db) == {"Client": 2, "Order": 1, "Product": 1, "Q": 1, "Visit": 1}
    assert selects and not any('"card"' in query for query in selects)


def test_saving_again_keeps_a_query_in_place_of_its_table(db, source):
    source.run(SHOP)
    entry = {"table": "shop_customers", "query": "SELECT id FROM shop_customers", "labels": ["C"]}
    Path("m.yaml").write_text(yaml.safe_dump({"source": source.address, "tables": [entry]}))
    db.import_files(
        source.address, table=["shop_customers", "shop_products"], save_mapping="m.yaml"
    )
    db.import_files(mapping="m.yaml")
    assert labels(db) == {"C": 2, "ShopProduct": 1}


def test_a_user_needs_no_privilege_on_an_ignored_column(db, source):
    source.run(f"""{SHOP}; CREATE USER clerk PASSWORD '{sql_servers.PASSWORD}';
        GRANT USAGE ON SCHEMA public TO clerk;
        GRANT SELECT (id, name) ON shop_customers TO clerk""")
    address = source.address.replace("ada@", "clerk@")
    names, _ = with_its_words(
        db.import_files, address, table="shop_customers", column="fax=:IGNORE"
    )
    assert names == ["shop_customers.card"] and labels(db) == {"ShopCustomer": 2}


def test_a_new_table_or_column_needs_a_word_in_a_closed_schema(db, source):
    source.run(SHOP)
    close(db, db.import_files(source.address).graph_type)
    source.run("""ALTER TABLE shop_customers ADD city text DEFAULT 'Ulm';
        ALTER TABLE shop_customers ADD product_id int DEFAULT 1 REFERENCES shop_products;
        CREATE TABLE shop_moves (source int, target int); INSERT INTO shop_moves VALUES (1, 2)""")
    names, done = with_its_words(db.refresh_files, source.address)
    assert names == ["shop_customers.city", "shop_customers.product_id", "shop_moves"]
    assert is_unchanged(done)


def test_a_missing_node_is_skipped_in_a_closed_schema(db, source):
    source.run(SHOP)
    db.import_files(source.address, save_mapping="m.yaml")
    close(db, db.import_files(mapping="m.yaml").graph_type)
    edit(lambda tables, entries: entries.remove(tables["shop_customers"]))
    source.run("""INSERT INTO shop_customers VALUES (3, 'Cy');
        INSERT INTO shop_orders VALUES (8, '2024-01-03', 3, 1)""")
    for dry_run in (True, False):
        done = db.refresh_files(mapping="m.yaml", skip_missing_nodes=True, dry_run=dry_run)
        assert (done.added, done.skipped, done.problems) == (2, 1, ())
    with pytest.warns(UserWarning, match="the value is not stored"):
        db.import_files(mapping="m.yaml", bad_tolerance=10)


def test_a_column_has_one_type_unless_the_graph_has_others(db, source):
    source.run("""CREATE TABLE items (id numeric PRIMARY KEY, price numeric, wide numeric(30),
            rates numeric[], stock numeric(9));
        INSERT INTO items VALUES (1, 25, 1, '{1}', 3), (2, 0.5, 1e20, '{0.5}', 4)""")
    values = "MATCH (n:Item) RETURN n.id, n.price, n.wide, n.rates, n.stock"
    db.import_files(source.address)
    expected = [[1, 25.0, "1", [1.0], 3], [2, 0.5, str(10**20), [0.5], 4]]
    assert repr(rows(db, values)) == repr(expected)
    assert is_unchanged(db.refresh_files(source.address))
    db.query("MATCH (n {id: 2}) SET n.price = 7")
    db.refresh_files(source.address)
    assert repr(rows(db, values)) == repr(expected)
    db.query("MATCH (n {id: 1}) SET n += {price: 25, wide: 1, rates: [1]}")  # as 0.7.0 stored them
    assert is_unchanged(db.refresh_files(source.address))


def test_a_geometry_is_a_point_or_well_known_text(db, source):
    # PostGIS is not installed, so a built-in type that holds any text gets the name of its type.
    point = "0101000020E6100000CDCCCCCCCCCC2A400000000000404A40"
    source.run(f"""CREATE TABLE places (id int PRIMARY KEY, spot refcursor);
        INSERT INTO places VALUES (1, '{point}'), (2, '010200000000000000');
        UPDATE pg_type SET typname = 'geometry' WHERE typname = 'refcursor'""")
    db.import_files(source.address, save_mapping="m.yaml")
    db.import_files(mapping="m.yaml")
    found = rows(db, "MATCH (n) RETURN n.id, n.spot")
    assert found == [[1, WGS84Point((13.4, 52.5))], [2, "LINESTRING EMPTY"]]
    edit(lambda tables, _: tables["places"]["columns"].update(spot="native"))  # as 0.7.0 saved it
    db.refresh_files(mapping="m.yaml")
    assert is_unchanged(db.refresh_files(source.address))
    assert rows(db, "MATCH (n {id: 1}) RETURN n.spot") == [[point]]
