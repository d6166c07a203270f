"""The order of backups that have no rank, and of those whose rank contradicts the log."""

from datetime import UTC, datetime

import pytest

from rayft.actors.database.databases.directory import DatabaseDirectory, DatabaseRecord
from rayft.actors.database.storage.backup_file import BackupContents, DatabasesHead
from rayft.actors.database.storage.backup_manifest import BackupRequest, GroupState, Manifest
from rayft.backup.file_names import name_at
from rayft.backup.order import in_order, warnings_about_newest, with_unreadable


def named(second: int) -> str:
    return name_at(datetime.fromtimestamp(second, UTC))


def saved(index: int, cluster="x", rank=0, further=None, moves=None) -> BackupContents:
    """``further`` is the index of group 1. With ``moves``, one database was chosen."""
    indexes = () if further is None else (index, further)
    groups = tuple(GroupState(n, f"log {n}", at, 1, "") for n, at in enumerate(indexes))
    manifest = Manifest(cluster, BackupRequest(rank=rank), "", groups=groups) if cluster else None
    record = DatabaseRecord(1, "one", "", group=moves or 0, move_count=moves or 0)
    head = DatabasesHead("ab", index, 1, "", 0, 0, "", only="" if moves is None else "one")
    return BackupContents(head, DatabaseDirectory([record]), {}, manifest=manifest)


@pytest.mark.parametrize(
    ("made", "doubt"),
    [
        pytest.param({9: saved(1), 2: saved(5), 3: saved(7)}, "later name", id="a clock ahead"),
        pytest.param({1: saved(5), 2: saved(5)}, "", id="no write"),
        pytest.param({9: saved(1, further=3), 2: saved(1, further=4)}, "later name", id="groups"),
        pytest.param({9: saved(8, moves=0), 2: saved(3, moves=1)}, "later name", id="a move"),
        pytest.param({1: saved(8), 2: saved(3, "y")}, "", id="a restored cluster"),
        pytest.param({9: saved(7), 2: saved(8), 3: saved(1, "y")}, "later name", id="both"),
        pytest.param({1: saved(8, ""), 2: saved(3, "")}, "further in the log", id="no manifests"),
        pytest.param({9: saved(7), 2: saved(1, "y", rank=10)}, "", id="after an upgrade"),
        pytest.param({1: saved(8), 2: saved(3, rank=2)}, "further in the log", id="a rollback"),
    ],
)
def test_backups_are_ordered_as_they_were_made(made: dict, doubt: str) -> None:
    backups = {named(second): backup for second, backup in made.items()}
    assert in_order(dict(sorted(backups.items()))) == list(backups)
    said = "".join(warnings_about_newest(list(backups), backups))
    assert doubt in said and said.count("rayft:v1:") == 2 * bool(doubt)


def test_an_unreadable_backup_follows_all_earlier_names() -> None:
    assert with_unreadable(["9", "2", "4"], ["3", "5"]) == ["9", "2", "3", "4", "5"]
