"""The one database of a run: three servers of one command, in a place of their own.

Clients must log on, and may encrypt their connections, so that one database does for all scenarios.
"""

from collections.abc import Iterator
from contextlib import contextmanager

import trustme

from tests.system.cluster.running import Cluster, Place, eventually
from tests.system.conformance.suite import Suite

__all__ = ["ADMINISTRATOR", "database"]

ADMINISTRATOR = ("neo4j", "a-good-password")


@contextmanager
def database(port: int | None = None, auth: tuple[str, str] | None = None) -> Iterator[Suite]:
    """Start the servers; yields the suite that knows them, and ends everything afterwards.

    ``port``: of a server of a database that runs already, and goes on; ``auth``: its administrator.
    """
    with Place() as place:
        if port is None:
            port, auth = _start(place), ADMINISTRATOR
        suite = Suite(port, auth)
        try:
            eventually(suite.answers, "the database answers its administrator")
            yield suite
        finally:
            suite.close()


def _start(place: Place) -> int:
    """The port of the first server."""
    certificate = trustme.CA().issue_cert("127.0.0.1")
    certificate.private_key_pem.write_to_path(place.path / "key.pem")
    for position, part in enumerate(certificate.cert_chain_pems):
        part.write_to_path(place.path / "cert.pem", append=position > 0)
    administrator = place.path / "administrator"
    administrator.write_text(":".join(ADMINISTRATOR))
    cluster = Cluster(place)
    command = place.run(
        f"--port={cluster.first_port}",
        "--auth_enabled",
        f"--auth_administrator_file={administrator}",
        f"--bolt_cert_file={place.path / 'cert.pem'}",
        f"--bolt_key_file={place.path / 'key.pem'}",
        "--bolt_tls_level=optional",
    )
    command.wait_for(r"^ready: ")
    return cluster.first_port
