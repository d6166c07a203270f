"""The cluster's token stays the cluster's, whatever others put where Ray reads it."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from rayft.actors.base.errors import RayftError
from rayft.actors.launch import ray_token
from rayft.actors.launch.ray_token import choose_token, keep_token, put_token_back


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in ("RAY_AUTH_TOKEN", "RAY_AUTH_TOKEN_PATH"):
        monkeypatch.setenv(name, "")
    monkeypatch.setenv("RAY_AUTH_MODE", "token")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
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


@pytest.mark.parametrize(
    "given", [{"RAY_AUTH_TOKEN": "own"}, {"RAY_AUTH_TOKEN_PATH": "file"}, {"RAY_AUTH_MODE": "k8s"}]
)
def test_what_the_operator_sets_goes_first(
    home: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, given: dict[str, str]
) -> None:
    (tmp_path / "auth_token").write_text("kept")
    for name, value in given.items():
        monkeypatch.setenv(name, value)
    choose_token(tmp_path)
    assert os.environ["RAY_AUTH_TOKEN"] == given.get("RAY_AUTH_TOKEN", "")
    assert not home.exists()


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
