"""What the shell keeps in its history file."""

from pathlib import Path

import pytest

from rayft.cli.shell.prompt import _DiscreetHistory


@pytest.mark.parametrize(
    ("typed", "kept"),
    [
        ("MATCH (n:User) RETURN n;", True),
        ("SHOW USERS;", True),
        ("CREATE USER ada IDENTIFIED BY 'hunter2';", False),
        ("RETURN 1; /* next */ create user ada identified by 'hunter2", False),
        (":param password => 'hunter2'", False),
    ],
)
def test_no_password_is_kept(tmp_path: Path, typed: str, kept: bool) -> None:
    history = _DiscreetHistory(str(tmp_path / "history"))
    history.store_string(typed)
    assert list(history.load_history_strings()) == [typed] * kept
