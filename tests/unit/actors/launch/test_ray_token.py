"""The cluster's token stays the cluster's, whatever others put where Ray reads it."""

import os
from pathlib import Path

import pytest

from rayft.actors.base.errors import RayftError
from rayft.actors.database.rpc import host_secrets, ray_registry
from rayft.actors.launch import ray_token
from rayft.actors.launch.ray_token import choose_token, keep_token, put_token_back


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    given = {"RAY_AUTH_TOKEN": "", "RAY_AUTH_MODE": "token", "HOME": str(tmp_path / "home")}
    monkeypatch.setattr(os, "environ", given)
    return tmp_path / "home" / ".ray" / "auth_token"


def chosen(directory: Path) -> str:
    """What a command that starts anew gives Ray."""
    os.environ["RAY_AUTH_TOKEN"] = ""
    choose_token(directory)
    return os.environ["RAY_AUTH_TOKEN"]


def test_a_token_is_kept_once_the_host_has_joined(home: Path, tmp_path: Path) -> None:
    data = tmp_path / "data"
    first = chosen(data)
    assert first == home.read_text() and len(first) == 64
    assert home.stat().st_mode & 0o777 == 0o600

    home.write_text("the right one, copied from the first host\n")
    right = chosen(data)
    assert right.startswith("the right one") and not right.endswith("\n")
    keep_token(data)
    assert (data / "auth_token").stat().st_mode & 0o777 == 0o600

    home.write_text("of another machine, by ray up")
    assert chosen(data) == right
    os.environ["RAY_AUTH_TOKEN"] = ""
    assert put_token_back(data)
    assert home.read_text() == right
    assert home.with_name("auth_token.replaced").read_text() == "of another machine, by ray up"
    assert not put_token_back(data)


@pytest.mark.parametrize("given", [{"RAY_AUTH_TOKEN": "own"}, {"RAY_AUTH_MODE": "k8s"}])
def test_what_the_operator_sets_goes_first(
    home: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, given: dict[str, str]
) -> None:
    (tmp_path / "auth_token").write_text("kept")
    for name, value in given.items():
        monkeypatch.setenv(name, value)
    choose_token(tmp_path)
    assert os.environ["RAY_AUTH_TOKEN"] == given.get("RAY_AUTH_TOKEN", "")
    assert not home.exists()


@pytest.mark.parametrize("change", ["second", ""])
def test_a_changed_file_affects_neither_new_processes_nor_a_repair(
    home: Path, tmp_path: Path, change: str
) -> None:
    file = tmp_path / "mounted"
    file.write_text("first\n")
    (tmp_path / "auth_token").write_text("of an earlier start")
    os.environ["RAY_AUTH_TOKEN_PATH"] = str(file)
    host_secrets.use_host_secrets(tmp_path)
    assert chosen(tmp_path) == "first"
    keep_token(tmp_path)
    assert not (host_secrets.token_lockout() or ray_token.held_token())

    file.write_text(change)
    assert ray_registry.ray_token() == "first"
    assert "would lock it out" in host_secrets.token_lockout()
    os.environ.update(ray_token.held_token())
    assert chosen(tmp_path) == "first"
    del os.environ[ray_token.HELD_TOKEN]
    if change:
        (tmp_path / "auth_token.old").write_text((tmp_path / "auth_token").read_text())
        assert not host_secrets.token_lockout()
        assert host_secrets.accepted_tokens() == ["first", "second"]
        assert chosen(tmp_path) == "second"
    else:
        with pytest.raises(RayftError, match="mounted cannot be read"):
            chosen(tmp_path)


def test_a_lost_copy_is_noticed_if_the_home_has_another_token(home: Path, tmp_path: Path) -> None:
    host_secrets.use_host_secrets(tmp_path)
    chosen(tmp_path)
    keep_token(tmp_path)
    home.write_text("of another machine, by ray up")
    assert not host_secrets.token_lockout()
    (tmp_path / "auth_token").unlink()
    assert "would lock it out" in host_secrets.token_lockout()


def test_a_private_ray_keeps_its_token_too(home: Path) -> None:
    ray_token.choose_token_for_embedded()
    first = home.read_text()
    home.write_text("of another machine, by ray up")
    assert ray_registry.ray_token() == first


def test_a_user_without_a_home(home: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", "/dev/null")
    token = chosen(tmp_path)
    keep_token(tmp_path)
    assert token and chosen(tmp_path) == token
    os.environ["RAY_AUTH_TOKEN"] = ""
    with pytest.raises(RayftError, match="RAY_AUTH_TOKEN_PATH"):
        choose_token()
    ray_token.choose_token_for_embedded()
    assert os.environ["RAY_AUTH_TOKEN"] not in ("", token)
