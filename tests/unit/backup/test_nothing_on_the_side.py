"""A restore discards no work in branches, lets nothing expire in a copy, and opens no data."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import rayft
from rayft.backup import upload
from rayft.cli.backup_commands import backup
from tests.servers.life.site import ADMINISTRATOR, PASSWORD, Site

pytestmark = pytest.mark.extended(needs="whole servers")

NEW_USER = f"CREATE USER {{}} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED"
DISCARDS = "would discard the branches"


def run(site: Site, *statements: str, on: str = "system") -> list[list[Any]]:
    return [site.run(statement, on) for statement in statements][-1]


def back_up(site: Site, path: Path | str, **options: Any) -> None:
    with rayft.connect(site.address(), auth=(ADMINISTRATOR, PASSWORD)) as db:
        db.backup(path, **options)


def restore(site: Site, path: Path | str, name: str = "", **options: Any) -> None:
    with rayft.connect(site.address(), auth=(ADMINISTRATOR, PASSWORD)) as db:
        if name:
            db.use(name).restore(path, source="shop", **options)
        else:
            db.restore(path, **options)


def values(site: Site, name: str) -> list[int]:
    return [value for (value,) in site.run("MATCH (n) RETURN n.v ORDER BY n.v", name)]


def branches(site: Site, name: str) -> list[str]:
    return [branch for (branch,) in site.run(f"SHOW BRANCHES FROM {name} YIELD branch")]


@pytest.fixture
def site() -> Iterator[Site]:
    with Site(1) as one:
        run(one, "CREATE DATABASE shop")
        run(one, "CREATE ({v: 1})", on="shop")
        run(one, "CREATE BRANCH trial FROM shop")
        run(one, "CREATE ({v: 2})", on="shop@trial")
        yield one


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "work",
    [
        "CREATE ({v: 3})",
        "MATCH (n {v: 2}) SET n.w = 1",
        "CREATE INDEX FOR (n:N) ON (n.v)",
        "CREATE TRIGGER t BEFORE COMMIT EXECUTE RETURN 1",
    ],
)
def test_newer_work_in_a_branch_refuses_the_restore_before_any_change(
    site: Site, tmp_path: Path, work: str
) -> None:
    back_up(site, file := tmp_path / "all.backup")
    run(site, "CREATE ({v: 7})", on="neo4j")
    run(site, work, on="shop@trial")
    with pytest.raises(rayft.RayftError, match=f"{DISCARDS} shop@trial"):
        restore(site, file, replace=True)
    assert values(site, "neo4j") == [7]
    run(site, "DROP BRANCH trial FROM shop")
    restore(site, file, replace=True)
    assert values(site, "shop@trial") == [1, 2]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("place", ["all.backup", "folder/"])
@pytest.mark.parametrize("since", ["SHOW BRANCHES", "MERGE BRANCH trial INTO shop"])
def test_a_branch_without_newer_work_is_replaced(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, place: str, since: str
) -> None:
    monkeypatch.setenv("NEO4J_USERNAME", ADMINISTRATOR)
    monkeypatch.setenv("NEO4J_PASSWORD", PASSWORD)
    assert backup([f"{tmp_path}/{place}", f"--address={site.address()}"]) == 0
    run(site, since, "CREATE ({v: 7})", on="shop")
    restore(site, next(tmp_path.rglob("*.backup")), replace=True)
    assert (values(site, "shop"), values(site, "shop@trial")) == ([1], [1, 2])


def test_a_write_during_the_upload_keeps_its_branch(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    back_up(site, file := tmp_path / "all.backup")
    parts = upload._parts

    def after_a_write(blocks: Any) -> Iterator[bytes]:
        run(site, "CREATE ({v: 3})", on="shop@trial")
        yield from parts(blocks)

    monkeypatch.setattr(upload, "_parts", after_a_write)
    with pytest.raises(rayft.RayftError, match=DISCARDS):
        restore(site, file, "shop", replace=True)
    assert values(site, "shop@trial") == [1, 2, 3]


def test_a_nightly_copy_follows_the_branches_of_its_source(site: Site, tmp_path: Path) -> None:
    def night(number: int) -> list[str]:
        back_up(site, file := tmp_path / f"{number}.backup")
        restore(site, file, "staging", replace=True)
        site.checkpoint(1)
        site.kill(1)
        site.start(1)
        return branches(site, "staging")

    run(site, "CREATE BRANCH other FROM shop")
    assert sorted(night(1)) == ["other", "trial"]
    run(site, "DROP BRANCH other FROM shop")
    run(site, "CREATE ({v: 3})", on="shop@trial")
    assert night(2) == ["trial"] and values(site, "staging@trial") == [1, 2, 3]
    run(site, "DROP BRANCH trial FROM shop")
    assert night(3) == []
    run(site, "CREATE BRANCH own FROM staging")
    with pytest.raises(rayft.RayftError, match=f"{DISCARDS} staging@own"):
        night(4)


def test_work_in_a_restored_branch_is_kept(site: Site, tmp_path: Path) -> None:
    back_up(site, first := tmp_path / "first.backup")
    run(site, "DROP BRANCH trial FROM shop")
    back_up(site, second := tmp_path / "second.backup")
    restore(site, first, "staging")
    run(site, "CREATE ({v: 3})", on="staging@trial")
    for file in (first, second):
        with pytest.raises(rayft.RayftError, match=f"{DISCARDS} staging@trial"):
            restore(site, file, "staging", replace=True)


def test_nothing_expires_in_a_copy_or_where_expiry_was_disabled(tmp_path: Path) -> None:
    def state(name: str) -> str:
        return site.run("SHOW TTL YIELD state", name)[0][0]

    with Site(3) as site:
        run(site, "CREATE DATABASE shop")
        run(site, "ENABLE TTL", "CREATE ({v: 1})", on="shop")
        run(site, "CREATE BRANCH trial FROM shop")
        run(site, "ENABLE TTL", on="shop@trial")
        back_up(site, file := tmp_path / "all.backup")
        restore(site, file, "copy")
        run(site, "DROP BRANCH trial FROM shop")
        run(site, "DISABLE TTL", on="shop")
        restore(site, file, "shop", replace=True)
        for name in ("copy", "copy@trial", "shop"):
            assert state(name) == "stopped"
        site.settle()
        for server in site.servers:
            assert not server.machine.replica.databases.directory.expiring
        run(site, "DROP BRANCH trial FROM shop", "DROP DATABASE shop")
        restore(site, file, "shop")
        assert state("shop") == "enabled"


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("place", "options", "state"),
    [
        ("all.backup", {"ttl": False}, "stopped"),
        ("all.backup", {"ttl": True}, "enabled"),
        ("folder/", {}, "enabled"),
    ],
)
def test_expired_data_in_a_new_cluster_needs_a_choice_unless_all_is_recovered(
    site: Site, tmp_path: Path, place: str, options: dict[str, bool], state: str
) -> None:
    expired = "CREATE (:TTL {v: 3, ttl: timestamp() - 1000})"
    run(site, "ENABLE TTL EVERY '1000d'", "SHOW TTL", on="shop")
    site.skip(2)
    run(site, expired, on="shop")
    back_up(site, path := f"{tmp_path}/{place}")
    with Site(1) as other:
        for name in ("shop", "")[: 1 + bool(options)]:
            with pytest.raises(
                rayft.RayftError, match=r"shop has data that has expired.*ttl=False"
            ):
                restore(other, path, name)
        assert run(other, "SHOW DATABASE shop") == []
        restore(other, path, users=False, **options)
        assert other.run("SHOW TTL YIELD state", "shop") == [[state]]
        assert state == "enabled" or values(other, "shop") == [1, 3]


@pytest.mark.parametrize("has_users", [True, False])
def test_a_user_of_another_cluster_does_not_lose_a_denial_unasked(
    site: Site, tmp_path: Path, has_users: bool
) -> None:
    run(site, "CREATE ROLE clerk", NEW_USER.format("bob"), "GRANT ROLE reader, clerk TO bob")
    run(site, "DENY READ {v} ON GRAPH shop TO clerk", "GRANT WRITE ON GRAPH shop TO clerk")
    back_up(site, file := tmp_path / "all.backup", users=has_users)
    with Site(1) as other:
        run(other, NEW_USER.format("bob"))
        with pytest.warns(UserWarning, match="for clerk were left out"):
            restore(other, file, "unread")
        run(other, "GRANT ROLE reader TO bob")
        for name in ("", "copy"):
            with pytest.raises(rayft.RayftError, match="bob could read data in"):
                restore(other, file, name)
        assert sorted(run(other, "SHOW DATABASES YIELD name")) == [
            ["neo4j"],
            ["system"],
            ["unread"],
        ]
        run(other, "CREATE ROLE clerk", "GRANT ROLE clerk TO bob")
        restore(other, file, "copy")
        with other.driver_of("bob").session(database="copy") as session:
            assert session.run("MATCH (n) RETURN n.v").values() == [[None]]
