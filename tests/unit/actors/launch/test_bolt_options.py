"""Flags about connections: what is wrong is said before anything starts, with what to do."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import trustme
from cryptography.hazmat.primitives import serialization

from rayft.actors.base import limits
from rayft.actors.base.config import ConfigurationError
from rayft.actors.database.gateway.bolt_settings import DEFAULT_BOLT
from rayft.actors.launch import bolt_options
from rayft.actors.launch.options import parse
from rayft.actors.launch.planning import plan_launch


@pytest.fixture
def files(tmp_path: Path) -> dict[str, Path]:
    """Good ones and bad ones."""
    authority = trustme.CA()
    yesterday = datetime.now(UTC) - timedelta(days=1)
    good, other = authority.issue_cert("localhost"), authority.issue_cert("localhost")
    old = authority.issue_cert("localhost", not_before=yesterday, not_after=yesterday)
    key = serialization.load_pem_private_key(good.private_key_pem.bytes(), None)
    locked = key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.BestAvailableEncryption(b"secret"),
    )
    contents = {
        "good": good.cert_chain_pems[0].bytes(),
        "key": good.private_key_pem.bytes(),
        "other key": other.private_key_pem.bytes(),
        "locked key": locked,
        "old": old.cert_chain_pems[0].bytes(),
        "old key": old.private_key_pem.bytes(),
        "text": b"Hello.",
        "cut": good.cert_chain_pems[0].bytes()[:200],
    }
    for name, content in contents.items():
        (tmp_path / name).write_bytes(content)
    return {name: tmp_path / name for name in (*contents, "missing")}


@pytest.mark.parametrize(
    ("certificate", "key", "message"),
    [
        ("missing", "key", "--bolt_cert_file.*No such file"),
        ("good", "missing", "--bolt_key_file.*No such file"),
        ("text", "key", "--bolt_cert_file.*not a PEM file"),
        ("cut", "key", "--bolt_cert_file.*holds no certificate"),
        ("key", "key", "--bolt_cert_file.*holds no certificate"),
        ("good", "other key", "--bolt_key_file.*is not the key of the certificate"),
        ("good", "good", "cannot be used"),
        ("good", "locked key", "--bolt_key_file.*is encrypted"),
        ("old", "old key", "--bolt_cert_file.*expired on.*\n.*renew it"),
    ],
)
def test_files_that_cannot_be_used(
    tmp_path: Path, files: dict[str, Path], certificate: str, key: str, message: str
) -> None:
    options = parse(
        [
            f"--bolt_cert_file={files[certificate]}",
            f"--bolt_key_file={files[key]}",
            f"--durability_directory={tmp_path}/data",
        ]
    )
    with pytest.raises(ConfigurationError, match=message):
        plan_launch(options)
    assert not (tmp_path / "data").exists()


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--bolt_cert_file=c"], "needs --bolt_key_file"),
        (["--bolt_key_file=k"], "needs --bolt_cert_file"),
        (["--bolt_advertised_address=0.0.0.0"], "other servers cannot connect to it"),
        (["--bolt_advertised_address=a:b"], "neither an address nor a name"),
        (["--bolt_tls_level=required"], "needs a certificate"),
        (["--bolt_connections_max=0"], "is not a number from 1"),
        (["--bolt_connections_per_address_max=many"], "is not a number from 1"),
        (["--bolt_session_inactivity_timeout=-1"], "is not a number from 1"),
        (["--bolt_routing_table_ttl=0"], "is not a number from 1"),
        (["--bolt_allowed_origins=example.org"], "is not the origin of a page"),
    ],
)
def test_flags_that_are_refused(
    flags: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit):
        parse(flags)
    assert message in capsys.readouterr().err


def test_flags_reach_the_plan(tmp_path: Path, files: dict[str, Path]) -> None:
    directory = f"--durability_directory={tmp_path}/data"
    assert plan_launch(parse([directory])).bolt == DEFAULT_BOLT
    pair = [f"--bolt-cert-file={files['good']}", f"--bolt-key-file={files['key']}"]
    others = ["--bolt_connections_max=7", "--bolt_allowed_origins=https://a.org/, https://b.org"]
    bolt = plan_launch(parse([directory, *pair, *others])).bolt
    assert (bolt.certificate_file, bolt.key_file) == (str(files["good"]), str(files["key"]))
    assert (bolt.plain, bolt.connections_max) == (False, 7)
    assert bolt.origins == ("https://a.org", "https://b.org")
    assert plan_launch(parse([directory, *pair, "--bolt_tls_level=optional"])).bolt.plain


@pytest.mark.parametrize(
    ("text", "host", "port"),
    [
        ("db.example.org", "db.example.org", 0),
        ("db.example.org:1234", "db.example.org", 1234),
        ("[fd00::1]:1234", "fd00::1", 1234),
        ("fd00::1", "fd00::1", 0),
    ],
)
def test_where_clients_find_a_server(text: str, host: str, port: int) -> None:
    bolt = parse([f"--bolt_advertised_address={text}"]).bolt
    assert (bolt.advertised_host, bolt.advertised_port) == (host, port)


def test_an_operator_is_warned(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bolt_options, "hard_limit", lambda: 1_024)
    (warning,) = bolt_options.bolt_warnings(DEFAULT_BOLT)
    assert "ulimit -Hn" in warning
    monkeypatch.setattr(bolt_options, "hard_limit", lambda: limits.CONNECTIONS_MAX * 10)
    assert bolt_options.bolt_warnings(DEFAULT_BOLT) == []
