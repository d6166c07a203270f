"""A certificate authority, and gateways, for the tests beside this file."""

from collections.abc import Iterator
from pathlib import Path

import pytest
import trustme

from tests.servers.gateway.running import GatewayProcess


class Pair:
    """The files of a certificate and its key, and of who can vouch for it."""

    def __init__(self, directory: Path, authority: trustme.CA) -> None:
        self.certificate, self.key = directory / "certificate.pem", directory / "key.pem"
        self.authority = directory / "authority.pem"
        self.renew(authority)

    def renew(self, authority: trustme.CA) -> None:
        """Write another pair in its place, from ``authority``."""
        issued = authority.issue_cert("127.0.0.1", "localhost")
        issued.private_key_pem.write_to_path(self.key)
        self.certificate.write_bytes(b"".join(blob.bytes() for blob in issued.cert_chain_pems))
        authority.cert_pem.write_to_path(self.authority)


@pytest.fixture
def pair(tmp_path: Path) -> Pair:
    return Pair(tmp_path, trustme.CA())


@pytest.fixture(scope="module")
def gateway(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GatewayProcess]:
    """One with the default settings, for all tests of a module."""
    with GatewayProcess(tmp_path_factory.mktemp("gateway")) as running:
        yield running
