"""Backups on an SFTP server and in S3, both served on the loopback interface by this process."""

import os
import stat
from collections.abc import Iterator
from contextlib import nullcontext
from datetime import UTC, datetime
from math import inf
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest
from bolt_cluster import BoltCluster

from rayft.actors.database.storage.log_file import LogHead, write_log_file
from rayft.backup import incremental, remote
from rayft.backup.file_names import log_name_at
from rayft.backup.files import BackupRefused
from rayft.backup.listing import log_heads
from rayft.backup.locations import location_of
from rayft.backup.point_in_time import chains_of
from rayft.cli.backup_commands import backup, restore

pytestmark = pytest.mark.extended(needs="other programs")

Capture = pytest.CaptureFixture[str]
LOG = log_name_at(datetime(2026, 12, 24, tzinfo=UTC), 1)


@pytest.fixture(scope="module")
def cluster() -> Iterator[list[str]]:
    """The flags that name a cluster."""
    with BoltCluster(1) as running:
        running.leader()
        yield ["-a", running.address()]


@pytest.fixture(autouse=True)
def no_real_logins(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in [name for name in os.environ if name.startswith(("AWS_", "SSH_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "dummy")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "dummy")


@pytest.fixture
def known_hosts(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Path:
    home = tmp_path_factory.mktemp("home")
    monkeypatch.setenv("HOME", str(home))
    (home / ".ssh").mkdir()
    return home / ".ssh" / "known_hosts"


@pytest.fixture
def server(tmp_path: Path, known_hosts: Path) -> Iterator[Any]:
    pytest.importorskip("paramiko")
    from sftp_server import SftpServer

    running = SftpServer(tmp_path)
    key = running.key
    known_hosts.write_text(f"[127.0.0.1]:{running.port} {key.get_name()} {key.get_base64()}\n")
    yield running
    running.close()


@pytest.fixture
def sftp(server: Any) -> str:
    from sftp_server import PASSWORD

    return f"sftp://ada:{quote(PASSWORD, safe='')}@127.0.0.1:{server.port}/backups"


@pytest.fixture
def s3(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """The URL of the only bucket."""
    s3fs = pytest.importorskip("s3fs")
    moto = pytest.importorskip("moto.server").ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    moto.start()
    monkeypatch.setenv("AWS_ENDPOINT_URL", "http://{}:{}".format(*moto.get_host_and_port()))
    files = s3fs.S3FileSystem(skip_instance_cache=True)
    files.mkdir("bucket")
    yield "s3://bucket"
    files.invalidate_cache()
    assert files.ls("") == ["bucket"]
    files.rm("bucket", recursive=True)
    moto.stop()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("storage", ["sftp", "s3"])
def test_what_is_written_at_a_url_is_read_there(
    storage: str, request: pytest.FixtureRequest, cluster: list[str], capsys: Capture
) -> None:
    url = request.getfixturevalue(storage)
    file = f"{url}/friday.backup"
    assert backup([file, *cluster]) == 0
    assert backup([file, *cluster]) == 1
    assert "exists already" in capsys.readouterr().err
    assert backup([file, "--force", *cluster]) == 0
    for folder in (f"{url}/folder", f"{url}/folder.backup"):
        assert backup([folder, "--keep=1", *cluster]) == backup([folder, "--keep=1", *cluster]) == 0
        assert len(location_of(folder).names()) == 1
    for target in (file, f"{url}/folder", f"{url}/folder.backup"):
        assert backup([target, "--verify"]) == restore([target, *cluster]) == 0
    assert restore([f"{url}/missing.backup", *cluster]) == restore([f"{url}/no", *cluster]) == 1
    assert "word" not in "".join(capsys.readouterr())


def test_a_bucket_without_the_right_to_delete(s3: str, cluster: list[str], capsys: Capture) -> None:
    from moto.s3.exceptions import S3AccessDeniedError
    from moto.s3.models import S3Backend

    def deny(*_: Any, **__: Any) -> None:
        raise S3AccessDeniedError

    folder = f"{s3}/folder"
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(S3Backend, "delete_object", deny)
        for target in (f"{s3}/friday.backup", folder, folder):
            assert backup([target, *cluster]) == backup([target, "--verify"]) == 0
        assert backup([folder, "--keep=1", *cluster]) == 0
    said = capsys.readouterr().err
    assert "could not be deleted" in said and "Nothing was done" not in said
    location = location_of(folder)
    assert len(location.names()) == 3
    empty = ["rayft-20200101T000000Z.backup", "upload.backup", LOG]
    for name in (*empty, "rayft-0123456789abcdef.lease"):
        location.write(name, b"")
    assert backup([folder, "--keep=1", "--self_contained", *cluster]) == 0
    assert len(location.sizes().keys() - empty) == 1 and not location.sizes("blocks")


def test_nothing_is_renamed_in_an_object_store(
    cluster: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def deny(*_: Any, **__: Any) -> None:
        raise PermissionError

    folder = f"memory://{tmp_path}/"
    monkeypatch.setattr(remote, "_is_object_store", lambda _: True)
    with monkeypatch.context() as patch:
        for method in ("rm", "rm_file", "mv"):
            patch.setattr(f"fsspec.implementations.memory.MemoryFileSystem.{method}", deny)
        assert backup([folder, *cluster]) == backup([folder, "--keep=1", *cluster]) == 0
    location_of(folder).write("rayft-20200101T000000Z.backup", b"")
    assert backup([folder, "--keep=1", "--self_contained", *cluster]) == 0
    assert not location_of(folder).sizes("blocks")


def test_a_failed_upload_leaves_the_old_object(
    cluster: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def deny(*_: Any, **__: Any) -> None:
        raise PermissionError

    store, name = "fsspec.implementations.memory.MemoryFileSystem", "friday.backup"
    monkeypatch.setattr(remote, "_is_object_store", lambda _: True)
    folder, url = location_of(f"memory://{tmp_path}/"), f"memory://{tmp_path}/{name}"
    folder.write(name, b"old")
    with monkeypatch.context() as patch:
        patch.setattr(f"{store}.put_file", lambda files, _, path: files.pipe_file(path, b"torn"))
        assert backup([url, "--force", *cluster]) == 1
    assert list(folder.sizes()) == [name] and folder.read(name) == b"old"
    for method in ("rm", "rm_file", "mv"):
        monkeypatch.setattr(f"{store}.{method}", deny)
    assert backup([url, "--force", *cluster]) == backup([url, "--verify"]) == 0


def test_no_bucket_is_created(s3: str, cluster: list[str], capsys: Capture) -> None:
    for flags in (
        ["s3://mistyped/rayft", "--every=1h"],
        ["s3://mistyped"],
        ["s3://mistyped/a.backup"],
    ):
        assert backup([*flags, *cluster]) == 1
        assert "bucket does not exist" in capsys.readouterr().err
    with pytest.raises(BackupRefused, match="bucket does not exist"):
        location_of("s3://mistyped/rayft").write(LOG, b"")


def test_many_log_files_are_read_at_once(sftp: str, tmp_path: Path) -> None:
    (tmp_path / "backups").mkdir()
    for index in range(40):
        name = log_name_at(datetime(2026, 12, 24, tzinfo=UTC), index + 1)
        (tmp_path / "backups" / name).write_bytes(
            write_log_file(LogHead("ab", index, index + 1), [])
        )
    (chain,) = chains_of(log_heads(location_of(sftp)).readable.items())
    assert len(chain.files) == 40


@pytest.mark.parametrize(
    ("lines", "refusal"),
    [
        ("{host} {other}", "is not the one in known_hosts"),
        ("{hashed} {other}", "is not the one in known_hosts"),
        ("", "has no valid key"),
        ("127.0.0.1 {own}\n# {host} {own}", "has no valid key"),
        ("@revoked * {own}\n{host} {own}", "has no valid key"),
        ("@cert-authority *.example {other}\r\nbroken ssh-rsa A\r\n{hashed}  {own} note\r\n", ""),
    ],
)
def test_only_a_known_host_gets_the_password(server, sftp, known_hosts, lines, refusal):
    import paramiko

    host = f"[127.0.0.1]:{server.port}"
    keys = {"own": server.key, "other": paramiko.ECDSAKey.generate()}
    texts = {name: f"{key.get_name()} {key.get_base64()}" for name, key in keys.items()}
    known_hosts.write_text(
        lines.format(host=host, hashed=paramiko.HostKeys.hash_host(host), **texts)
    )
    with pytest.raises(BackupRefused, match=refusal) if refusal else nullcontext():
        location_of(sftp).names()
    assert server.logins == ([] if refusal else ["ada"])


def test_a_log_file_is_replaced_whole(server: Any, sftp: str, tmp_path: Path) -> None:
    location, file = location_of(sftp), tmp_path / "backups" / LOG
    location.write(LOG, b"first")
    location.write(LOG, b"second")
    server.full = True
    with pytest.raises(BackupRefused):
        location.write(LOG, b"third")
    assert file.read_bytes() == b"second" and list(file.parent.iterdir()) == [file]
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert f"/backups/{LOG}" not in server.opened


def test_a_server_without_openssh_s_rename(server: Any, sftp: str, cluster: list[str]) -> None:
    server.renames = inf
    for target in ([f"{sftp}/friday.backup", "--force"], [f"{sftp}/folder", "--keep=1"]):
        assert backup([*target, *cluster]) == backup([*target, *cluster]) == 0
        assert backup([target[0], "--verify"]) == 0
    assert not [*server.root.rglob("*.replaced"), *server.root.rglob("*.part")]


def test_a_replacement_that_stops_halfway_leaves_the_old_file(server: Any, sftp: str) -> None:
    location, server.renames = location_of(sftp), 2
    location.write(LOG, b"first")
    with pytest.raises(BackupRefused):
        location.write(LOG, b"second")
    assert location.sizes() == {LOG: 5} and location.exists(LOG)
    assert location.read(LOG) == b"first"
    server.renames = inf
    location.write(LOG, b"third")
    assert [path.read_bytes() for path in (server.root / "backups").iterdir()] == [b"third"]


@pytest.mark.parametrize(
    ("written", "user"),
    [
        *((quote(user, safe=""), user) for user in ("ada@example.com", "a:b/c?d#e%f g")),
        *((user, user) for user in ("ada@example.com", "OFFICE\\zoë", "[ada]", "a#b?")),
    ],
)
def test_a_login_may_have_any_character(server: Any, sftp: str, written: str, user: str) -> None:
    location = location_of(sftp.replace("ada", written, 1))
    location.write(LOG, b"first")
    assert set(server.logins) == {user} and (server.root / "backups" / LOG).exists()


@pytest.mark.parametrize("suffixes", [(".pack",), (".pack", ".index", ".backup")])
def test_blocks_in_cold_storage_are_stored_again(
    suffixes: tuple[str, ...],
    cluster: list[str],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: Capture,
) -> None:
    from fsspec.implementations.memory import MemoryFileSystem

    folder, cat_file = f"memory://{tmp_path}/", MemoryFileSystem.cat_file
    monkeypatch.setattr(remote, "_is_object_store", lambda _: True)
    monkeypatch.setattr(incremental.random, "sample", lambda *_: [])  # as in a folder with many
    assert backup([folder, *cluster]) == 0
    (old,) = location_of(folder).names()
    cold = tuple(
        name for name in (old, *location_of(folder).sizes("blocks")) if name.endswith(suffixes)
    )

    def read(files: Any, path: str, **limits: Any) -> bytes:
        if path.endswith(cold):  # as s3fs does
            raise PermissionError("not valid for the object's storage class") from Exception(
                "An error occurred (InvalidObjectState) when calling the GetObject operation"
            )
        return cat_file(files, path, **limits)

    monkeypatch.setattr(MemoryFileSystem, "cat_file", read)
    assert backup([folder, *cluster]) == 0
    assert "1 of the block files" in capsys.readouterr().err
    assert restore([folder + location_of(folder).names()[-1], *cluster]) == 0
    assert backup([folder, "--keep=5", *cluster]) == 0


def test_a_pack_in_glacier(s3: str, cluster: list[str], capsys: Capture) -> None:
    from moto.s3.models import s3_backends

    folder = f"{s3}/folder"
    assert backup([folder, *cluster]) == 0
    for key in s3_backends["123456789012"]["aws"].buckets["bucket"].keys.values():
        if key.name.endswith(".pack"):
            key.set_storage_class("GLACIER")
    assert restore([folder, *cluster]) == 1
    assert "have the bucket restore it" in capsys.readouterr().err
    assert backup([folder, "--keep=1", *cluster]) == restore([folder, *cluster]) == 0


def test_parts_of_a_large_file_are_read(sftp: str) -> None:
    location, data = location_of(sftp), os.urandom(200_000)
    location.write("blocks/large", data)
    assert location.sizes("blocks") == {"blocks/large": len(data)} and location.sizes() == {}
    assert location.read("blocks/large") == data
    for size, offset in [(100_000, 7), (100_000, 150_000), (10, 300_000)]:
        assert location.read("blocks/large", size, offset) == data[offset : offset + size]


def test_a_lost_connection_is_made_again(
    server: Any, sftp: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    location = location_of(sftp)
    location.write(LOG, b"")
    server.drop_connections()
    assert location.log_names() == [LOG]
    server.drop_connections()
    server.answering.clear()
    with monkeypatch.context() as patch, pytest.raises(BackupRefused, match="request timed out"):
        patch.setattr(remote, "SFTP_ANSWER_SECONDS_MAX", 0.1)
        location.log_names()
    server.answering.set()
    assert location.log_names() == [LOG]


@pytest.mark.parametrize(
    "rest", ["secret@{}/a", "se@cret@{}/a.backup", "se/cret@{}", "secret@{}x/"]
)
def test_no_password_is_printed(
    server: Any, rest: str, cluster: list[str], capsys: Capture
) -> None:
    url = "sftp://ada:" + rest.format(f"127.0.0.1:{server.port}")
    assert backup([url, *cluster]) == backup([url, "--verify"]) == restore([url, *cluster]) == 1
    said = "".join(capsys.readouterr())
    assert said.count("Error: ") == 3 and "cret" not in said
