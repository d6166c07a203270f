"""Whether clients must log on, and who the first one is: from flags, files and the environment."""

from pathlib import Path

import pytest

from rayft.actors.base.config import ConfigurationError
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.auth.passwords import matches
from rayft.actors.database.gateway.bolt_settings import BoltSettings
from rayft.actors.launch.authentication_options import (
    access_warnings,
    check_access,
    read_authentication_options,
)
from rayft.actors.launch.options import parse

OPEN = BoltSettings()
CLOSED = BoltSettings(authentication=AuthenticationSettings(enabled=True))
ENCRYPTED = BoltSettings(
    certificate_file="a.pem", key_file="a.key", plain=False, authentication=CLOSED.authentication
)


@pytest.mark.parametrize(
    ("file", "environment", "name", "password"),
    [
        ("ada:a:b/c\n", {"NEO4J_AUTH": "eve/x"}, "ada", "a:b/c"),
        ("ada/secret", {}, "ada", "secret"),
        (None, {"NEO4J_AUTH": "neo4j/a/b"}, "neo4j", "a/b"),
        (None, {"NEO4J_AUTH": "none", "MEMGRAPH_USER": "m", "MEMGRAPH_PASSWORD": "x"}, "m", "x"),
    ],
)
def test_the_first_administrator(
    tmp_path: Path, file: str | None, environment: dict[str, str], name: str, password: str
) -> None:
    path = tmp_path / "file"
    path.write_text(file or "")
    found = read_authentication_options(
        auth_enabled=True,
        auth_administrator_file=None if file is None else str(path),
        environment=environment,
    )
    assert found.enabled and found.administrator is not None
    assert found.administrator[0] == name and matches(password, found.administrator[1])
    assert "scrypt" not in repr(found)


@pytest.mark.parametrize("text", ["", "ada", "ada:", ":x", "a b:x", "ada:x\nbob:y"])
def test_a_wrong_file_is_not_quoted(tmp_path: Path, text: str) -> None:
    path = tmp_path / "file"
    path.write_text(text)
    with pytest.raises(ConfigurationError) as caught:
        read_authentication_options(
            auth_enabled=True, auth_administrator_file=str(path), environment={}
        )
    assert caught.value.file == str(path) and (not text or text not in str(caught.value))


def test_without_the_flag_nothing_is_read() -> None:
    settings = read_authentication_options(
        auth_enabled=False, auth_administrator_file=None, environment={"NEO4J_AUTH": "a/b"}
    )
    assert settings == AuthenticationSettings()
    (warning,) = access_warnings("127.0.0.1", OPEN, {"NEO4J_AUTH": "a/b"})
    assert "--auth_enabled" in warning
    with pytest.raises(ConfigurationError, match="add --auth_enabled"):
        read_authentication_options(auth_enabled=False, auth_administrator_file="x")


@pytest.mark.parametrize(
    ("address", "bolt", "insecure", "allowed", "warning"),
    [
        ("127.0.0.1", OPEN, False, True, ""),
        ("0.0.0.0", OPEN, False, False, ""),
        ("0.0.0.0", OPEN, True, True, "everybody who can reach"),
        ("0.0.0.0", CLOSED, False, True, "without encryption"),
        ("0.0.0.0", ENCRYPTED, False, True, ""),
        ("127.0.0.1", CLOSED, False, True, ""),
    ],
)
def test_public_addresses(
    address: str, bolt: BoltSettings, insecure: bool, allowed: bool, warning: str
) -> None:
    if not allowed:
        with pytest.raises(ConfigurationError, match="add --auth_enabled"):
            check_access(address, bolt, insecure=insecure)
        return
    check_access(address, bolt, insecure=insecure)
    found = access_warnings(address, bolt, {})
    assert len(found) == bool(warning) and warning in "".join(found)


def test_the_flags_of_the_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NEO4J_AUTH", "ada/secret")
    options = parse(["--auth_enabled", "--bolt_address=0.0.0.0"])
    assert options.bolt.authentication.administrator is not None
    assert options.bolt.authentication.administrator[0] == "ada"
