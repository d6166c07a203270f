"""Imports from the web, S3, Delta Lake and Iceberg. All servers are started here, on loopback."""

import json
import os
import sqlite3
import ssl
import struct
import sys
import tempfile
import threading
import zlib
from contextlib import closing
from datetime import UTC, datetime
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import trustme

import rayft
from rayft.transfer.entities import FileProblem
from rayft.transfer.files import find_files
from rayft.transfer.mapping.options import MappingOptions
from rayft.transfer.sources.address import SourceAddress

pytestmark = pytest.mark.extended(needs="other programs")

ITEMS = b"id,name\n1,a\n2,b\n3,c\n"
MOMENT = datetime(2024, 1, 2, tzinfo=UTC)
ROW = {"name": "x" * 20, "price": Decimal("1.50"), "at": MOMENT, "tags": ["a"], "size": {"w": 2}}
LAKE_ROWS = pa.Table.from_pylist([{"id": n, "shelf": n % 2, **ROW} for n in (1, 2, 3)])


@pytest.fixture(autouse=True)
def no_real_logins(monkeypatch, tmp_path):
    for name in list(os.environ):
        if name.startswith(("AWS_", "PYICEBERG_")) or name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "dummy")
    for name in ("AWS_REGION", "AWS_DEFAULT_REGION"):
        monkeypatch.setenv(name, "us-east-1")


@pytest.fixture(scope="module")
def opened():
    with rayft.open() as handle:
        yield handle


@pytest.fixture
def db(opened, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    opened.query("CREATE OR REPLACE DATABASE neo4j")
    yield opened
    assert not list(tmp_path.glob("rayft-import-*"))


def ids(db, label="Item"):
    return sorted(row[0] for row in db.query(f"MATCH (n:{label}) RETURN n.id"))


class Pages(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.logins.append(self.headers["Authorization"])
        status, headers, body = self.server.pages.get(self.path, (404, {}, b""))
        self.send_response(status)
        for name, value in ({"Content-Length": len(body)} | headers).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture
def web(tmp_path, monkeypatch):
    authority, context = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    with HTTPServer(("127.0.0.1", 0), Pages) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        server.pages, server.logins, server.url = {}, [], f"https://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def s3(monkeypatch):
    """A client of a server that has the bucket ``lake``."""
    s3fs = pytest.importorskip("s3fs")
    server = pytest.importorskip("moto.server").ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    server.start()
    endpoint = "http://{}:{}".format(*server.get_host_and_port())
    for name in ("AWS_ENDPOINT_URL", "AWS_METADATA_ENDPOINT", "AWS_EC2_METADATA_SERVICE_ENDPOINT"):
        monkeypatch.setenv(name, endpoint)
    s3fs.S3FileSystem.clear_instance_cache()
    files = s3fs.S3FileSystem(endpoint_url=endpoint, use_listings_cache=False)
    files.call_s3("create_bucket", Bucket="lake")
    yield files
    files.rm("lake", recursive=True)
    server.stop()


@pytest.fixture(params=["local", pytest.param("s3", marks=pytest.mark.slow)])
def lake(request, tmp_path):
    if request.param == "local":
        return str(tmp_path / "lake")
    request.getfixturevalue("s3")
    return "s3://lake"


@pytest.mark.parametrize(
    ("text", "shown", "password"),
    [
        ("postgres://ada:p%40ss@host/db", "postgresql://ada@host/db", "p@ss"),
        ("postgresql://ada:a@b/c?d#e@host:1/db", "postgresql://ada@host:1/db", "a@b/c?d#e"),
        ("postgresql://ada:12/3@[::1]:1,b:2/db", "postgresql://ada@[::1]:1,b:2/db", "12/3"),
        ("postgresql:///db?host=/run&password=a@b", "postgresql:///db?host=/run", ""),
        ("mysql+pymysql://ada@x:pw@host/db", "mysql://ada%40x@host/db", "pw"),
        ("https://token@host/a@1/b.csv?sig=x#y", "https://***@host/a@1/b.csv?***", ""),
        ("s3://bucket/a b/c@d?.csv", "s3://bucket/a b/c@d?.csv", ""),
    ],
)
def test_an_address_shows_no_secret(text, shown, password):
    address = SourceAddress.parse(text)
    assert (str(address), address.password) == (shown, password)


@pytest.mark.parametrize(
    "text",
    [
        "oracle://a:secret@h",
        "s3://a:secret@b/c",
        "mysql://a:secret",
        Path("mysql://a:secret@h"),
        "dbname=shop password=secret",
    ],
)
def test_a_wrong_address_is_not_repeated(db, text):
    with pytest.raises(rayft.FrameError) as raised:
        db.import_files(text)
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize(
    ("source", "module", "package"),
    [
        ("postgresql://{}/db", "adbc_driver_postgresql.dbapi", "adbc-driver-postgresql"),
        ("mysql://{}/db", "pymysql", "pymysql"),
        ("s3://lake/a.csv", "s3fs", "s3fs"),
        ("delta", "deltalake", "deltalake"),
        ("iceberg://main/a.b", "pyiceberg.catalog", "pyiceberg"),
    ],
)
def test_a_missing_library_is_named(db, web, monkeypatch, source, module, package):
    Path("delta/_delta_log").mkdir(parents=True)
    monkeypatch.setenv("AWS_ENDPOINT_URL", web.url)
    monkeypatch.setitem(sys.modules, module, None)
    with pytest.raises(rayft.FrameError, match=f"pip install {package}"):
        db.import_files(source.format(f"127.0.0.1:{web.server_port}"))


@pytest.mark.parametrize("rest", ["&password=secret", ";pwd=secret", "?user=a?password=secret"])
def test_a_misplaced_password_is_refused(rest):
    with pytest.raises(FileProblem, match="before its first parameter"):
        SourceAddress.parse(f"postgresql://host/db{rest}")


def test_an_upload_does_not_follow_the_metadata_of_a_lake(tmp_path):
    (tmp_path / "items/_delta_log").mkdir(parents=True)
    with pytest.raises(FileProblem, match="Give that folder to rayft import"):
        find_files([tmp_path], [], [], MappingOptions())


def test_a_mapping_may_query_sqlite(db):
    with closing(sqlite3.connect("a.db")) as connection:
        connection.executescript("CREATE TABLE items (id, x); INSERT INTO items VALUES (1, 2)")
    entry = "{table: items, labels: [Item], query: SELECT x AS id FROM items}"
    Path("m.yaml").write_text(f"source: a.db\ntables: [{entry}]")
    db.import_files(mapping="m.yaml")
    assert ids(db) == [2]
    Path("items.csv").write_bytes(ITEMS)
    with pytest.raises(rayft.FrameError, match="needs PostgreSQL, MySQL or SQLite"):
        db.import_files("items.csv", mapping="m.yaml")


def test_a_file_on_the_web_keeps_its_secrets(db, web):
    web.pages["/items?sig=secret,1"] = 302, {"Location": "/moved"}, b""
    web.pages["/moved"] = 200, {"Content-Type": "text/csv"}, ITEMS
    url = web.url.replace("//", "//ada:secret@") + "/items?sig=secret,1"
    said = str(db.import_files(nodes={"Thing": url}, save_mapping="m.yaml"))
    assert web.logins == ["Basic YWRhOnNlY3JldA==", None]
    assert "secret" not in said + Path("m.yaml").read_text()
    with pytest.raises(rayft.FrameError, match="Pass the whole address"):
        db.import_files(mapping="m.yaml")
    db.import_files(url, mapping="m.yaml")
    assert ids(db, "Thing") == [1, 2, 3]


def test_a_failed_download_deletes_nothing(db, web):
    web.pages["/items.csv"] = 200, {}, ITEMS
    db.import_files(url := f"{web.url}/items.csv", save_mapping="m.yaml")
    db.import_files(mapping="m.yaml")
    for message, page in {
        "ended before the file": (200, {"Content-Length": len(ITEMS)}, ITEMS[:-4]),
        "damaged": (200, {"Transfer-Encoding": "chunked"}, b"10\r\n%b\r\n" % ITEMS[:16]),
        "403": (403, {}, b""),
        "a web page": (200, {}, b"<!DOCTYPE html>"),
        "without encryption": (302, {"Location": url.replace("https", "http")}, b""),
        ":2: column 'id'": (200, {}, ITEMS.replace(b"1", b"x")),
        "cannot be read": (200, {}, b"\x1f\x8b\x08" + ITEMS),
    }.items():
        web.pages["/items.csv"] = page
        with pytest.raises(rayft.FrameError, match=f"{url}.*{message}"):
            db.refresh_files(mapping="m.yaml")
    trustme.CA().cert_pem.write_to_path("ca.pem")
    with pytest.raises(rayft.FrameError, match="CERTIFICATE_VERIFY_FAILED"):
        db.refresh_files(url)
    assert ids(db) == [1, 2, 3]


@pytest.mark.slow
def test_files_and_folders_in_s3(db, s3):
    def write_sale(number):
        with s3.open(f"lake/shop/sales/day={number}/part-0.parquet", "wb") as file:
            pq.write_table(pa.table({"id": [number], "item_id": [1]}), file)

    s3.pipe({"lake/shop/items.csv": ITEMS, "lake/shop/logo.png": b"x", "lake/shop2/a.csv": ITEMS})
    s3.call_s3("put_object", Bucket="lake", Key="shop/")
    write_sale(7)
    db.import_files("s3://lake/shop", save_mapping="m.yaml")
    write_sale(8)
    db.refresh_files(mapping="m.yaml")
    assert db.query("MATCH (s:Sale)-->(:Item) RETURN sum(s.day)").single()[0] == 15
    for missing in ("s3://lake/none.csv", "s3://mistyped/shop/"):
        with pytest.raises(rayft.FrameError, match=f"{missing} cannot be read"):
            db.refresh_files(missing)


def check_lake(db, folder, delete):
    delete("id = 1")
    db.import_files(folder.rpartition("/")[0], save_mapping="m.yaml")
    db.import_files(folder)
    assert ids(db) == [2, 3]
    found = db.query("MATCH (n {id: 3}) RETURN n.shelf, n.price, n.at, n.tags, n.`size.w`").single()
    assert found.values() == [1, 1.5, MOMENT, ["a"], 2]
    delete("id = 2")
    done = db.refresh_files(mapping="m.yaml")
    assert (ids(db), done.unchanged) == ([3], 1)
    delete("id = 3")
    assert db.refresh_files(nodes={"Item": folder}, max_removed=1).removed == 1


def test_a_delta_table_gives_its_current_rows(db, lake):
    deltalake = pytest.importorskip("deltalake")
    folder, options = f"{lake}/items", {"storage_options": {"AWS_ALLOW_HTTP": "true"}}
    deltalake.write_deltalake(folder, LAKE_ROWS, partition_by="shelf", **options)
    check_lake(db, folder, deltalake.DeltaTable(folder, **options).delete)
    with pytest.raises(rayft.FrameError, match="items is a table of Delta Lake"):
        db.import_files(f"{folder}/shelf=1")


def test_a_delta_table_that_lacks_a_file_deletes_nothing(db):
    pytest.importorskip("deltalake").write_deltalake("items", LAKE_ROWS, partition_by="shelf")
    db.import_files("items")
    next(Path("items/shelf=0").iterdir()).unlink()
    with pytest.raises(rayft.FrameError, match="Nothing was written"):
        db.refresh_files("items")
    assert ids(db) == [1, 2, 3]


def test_a_deletion_vector_hides_its_rows(db):
    features = {"delta.enableDeletionVectors": "true"}
    pytest.importorskip("deltalake").write_deltalake("items", LAKE_ROWS, configuration=features)
    actions = map(json.loads, Path(f"items/_delta_log/{0:020}.json").read_text().splitlines())
    added = next(action["add"] for action in actions if "add" in action)
    # Delta's magic number, and a 64-bit Roaring bitmap whose only member is row 1.
    bitmap = struct.pack("<IQIIIHHIH", 1681511377, 1, 0, 12346, 1, 0, 0, 16, 1)
    file = Path("items/deleted.bin").absolute()
    file.write_bytes(b"\1" + len(bitmap).to_bytes(4) + bitmap + zlib.crc32(bitmap).to_bytes(4))
    vector = {"storageType": "p", "pathOrInlineDv": file.as_uri(), "offset": 1}
    vector |= {"sizeInBytes": len(bitmap), "cardinality": 1}
    commit = [{"remove": {"path": added["path"], "dataChange": True}}]
    commit += [{"add": added | {"deletionVector": vector}}]
    Path(f"items/_delta_log/{1:020}.json").write_text("\n".join(map(json.dumps, commit)))
    db.import_files("items")
    assert ids(db) == [1, 3]


def test_an_iceberg_table_gives_its_current_rows(db, lake, monkeypatch):
    catalogs = pytest.importorskip("pyiceberg.catalog")
    Path(".pyiceberg.yaml").write_text(f"""
catalog:
  main:
    uri: sqlite:///catalog.db
    warehouse: {lake}
    py-io-impl: pyiceberg.io.fsspec.FsspecFileIO
""")
    monkeypatch.setattr(catalogs, "_ENV_CONFIG", catalogs.Config())
    catalog = catalogs.load_catalog("main")
    catalog.create_namespace("shop")
    table = catalog.create_table("shop.items", LAKE_ROWS.schema)
    table.append(LAKE_ROWS)
    first = table.metadata_location
    check_lake(db, table.location(), table.delete)
    assert db.import_files(first).nodes_created == 3
    catalog.drop_table("shop.items")
    catalog.create_table("shop.items", LAKE_ROWS.schema).append(LAKE_ROWS.slice(1))
    with pytest.raises(rayft.FrameError, match="only its catalog knows"):
        db.refresh_files(table.location())
    db.refresh_files("iceberg://main/shop.items")
    assert ids(db) == [2, 3]


def test_parts_on_the_web_have_the_name_of_their_folder(db, web):
    rows = {"items/data_0_0_0.csv": 1, "items/data_0_0_1.csv": 2, "shops/7/data_0_0_0.csv": 1}
    for path, number in rows.items():
        web.pages[f"/{path}"] = (200, {}, f"id,name\n{number},a\n".encode())
    db.import_files(*(f"{web.url}/{path}" for path in rows))
    assert [ids(db), ids(db, "Shop")] == [[1, 2], [1]]


def test_the_query_of_a_url_tells_tables_with_other_columns_apart(db, web):
    web.pages["/export.csv?sheet=1"] = 200, {}, b"id,name,age\n1,Ada,36\n"
    web.pages["/export.csv?sheet=2"] = 200, {}, b"id,name,price\n1,Tea,4\n"
    db.import_files(f"{web.url}/export.csv?sheet=1")
    with pytest.raises(rayft.FrameError, match="Is it the same table"):
        db.import_files(f"{web.url}/export.csv?sheet=2")
    web.pages["/export.csv?sheet=1"] = 200, {}, b"id,name,years\n1,Ava,37\n"
    db.import_files(f"{web.url}/export.csv?sheet=1")
    assert db.query("MATCH (n) RETURN n.name").single()[0] == "Ava"
