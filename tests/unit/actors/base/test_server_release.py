"""Tools refuse a server that is older than the last release, and no other."""

import json

import pytest

import rayft
from rayft.actors.base.server_release import ServerTooOld, check_release
from rayft.actors.database.gateway.commands import servers
from rayft.actors.launch.in_process.directory_sharing import announcement
from rayft.cli.administration_commands import status
from rayft.cli.backup_commands import backup, restore


@pytest.mark.parametrize("release", ["0.13.0", "0.14.0.dev1", "0.100.0", "1.0", "(not installed)"])
def test_the_last_release_and_later_ones_are_accepted(release):
    check_release(release, "The server")


def test_a_shared_directorys_server_that_announces_no_release_is_too_old(tmp_path):
    file = tmp_path / "rayft.shared"
    file.touch()
    file.write_text(json.dumps({"inode": file.stat().st_ino, "process": 1, "socket": "bolt"}))
    with pytest.raises(ServerTooOld):
        check_release(announcement(tmp_path).release, "The server")


@pytest.mark.parametrize("release", ["0.9.0", "0.10.0"])
def test_tools_refuse_an_older_server(release, tmp_path, monkeypatch, capsys):
    file = tmp_path / "a.backup"
    with rayft.open(tmp_path / "graph") as db:
        db.backup(file)
        db.query("CREATE ()")
        address = f"--address={db.serve()}"
        monkeypatch.setattr(servers, "installed_version", lambda: release)
        for command, arguments in (
            (status, []),
            (backup, [str(tmp_path / "b.backup")]),
            (restore, [str(file), "--replace"]),
        ):
            assert command([*arguments, address]) == 1
            assert f"runs Rayft {release}" in capsys.readouterr().err
        for call in (
            lambda: db.backup(tmp_path / "b.backup"),
            lambda: db.restore(file, replace=True),
        ):
            with pytest.raises(ServerTooOld, match="Restart it with this version"):
                call()
        assert db.query("MATCH (n) RETURN count(n)").all()[0][0] == 1
    assert not (tmp_path / "b.backup").exists()
