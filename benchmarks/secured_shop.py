"""The servers of ``application.py --secured``: TLS, a restricted role and the change capture.

The role's denials hide data that exists, and that the plain shop lacks. So the restriction has work
to do, and the statements get the same answers as on the plain servers.
"""

import secrets
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from bolt_client import TLS_SCHEME, Connection, Statement, split_address
from local_cluster import LocalCluster

_CERTIFY = (
    "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 90 "
    "-subj /CN=localhost -addext subjectAltName=IP:127.0.0.1 -keyout server.key -out server.pem"
)
_RESTRICT = (
    "MATCH (c:Customer) SET c.card = 'card ' + c.id",
    "UNWIND range(1, 100) AS id CREATE (:Audit {id: id})",
    "CREATE ROLE shop",
    "GRANT ACCESS ON DATABASE neo4j TO shop",
    "GRANT MATCH {*} ON GRAPH neo4j TO shop",
    "GRANT WRITE ON GRAPH neo4j TO shop",
    "GRANT NAME MANAGEMENT ON DATABASE neo4j TO shop",
    "DENY READ {card} ON GRAPH neo4j NODES Customer TO shop",
    "DENY TRAVERSE ON GRAPH neo4j NODES Audit TO shop",
    "GRANT ROLE shop TO shop",
    "ALTER DATABASE neo4j SET OPTION txLogEnrichment 'FULL'",
)


@contextmanager
def cluster() -> Iterator[LocalCluster]:
    """Run three servers that require TLS and a password. The addresses log on an administrator."""
    login = f"owner:{secrets.token_hex()}"
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        subprocess.run(_CERTIFY.split(), cwd=folder, check=True, capture_output=True)
        (folder / "administrator").write_text(login)
        flags = [
            "--auth_enabled",
            f"--auth_administrator_file={folder / 'administrator'}",
            f"--bolt_cert_file={folder / 'server.pem'}",
            f"--bolt_key_file={folder / 'server.key'}",
        ]
        with LocalCluster(flags=flags, prefix=f"{TLS_SCHEME}{login}@") as servers:
            yield servers


async def restrict(address: str) -> str:
    """Add the hidden data, the role and the capture. Returns the restricted user's address."""
    password = secrets.token_hex()
    create_user = f"CREATE USER shop SET PASSWORD '{password}' CHANGE NOT REQUIRED"
    connection = await Connection.connect(address)
    try:
        for query in (create_user, *_RESTRICT):
            await connection.run(Statement(query))
    finally:
        connection.close()
    host, port = split_address(address)
    return f"{TLS_SCHEME}shop:{password}@{host}:{port}"
