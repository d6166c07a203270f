"""Backups that share their blocks in a folder: crashes, others at work, pruning, and damage."""

import shutil
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from little_cluster import LittleCluster
from machines import Machines

from rayft.actors.database.databases.directory import DatabaseDirectory
from rayft.actors.database.storage.backup_file import LogPlace, in_pieces, write_blocks, write_graph
from rayft.actors.database.storage.packed_blocks import BlockPacker, split_names
from rayft.backup import incremental, leases, packs, pruning, scratch
from rayft.backup.files import BackupRefused
from rayft.backup.incremental import IncrementalBackup
from rayft.backup.leases import Lease
from rayft.backup.locations import location_of
from rayft.backup.packs import Packs
from rayft.backup.pruning import prune
from rayft.backup.saved import SavedBackup
from rayft.backup.scratch import Scratch
from rayft.graph.storage.digest import digest
from rayft.graph.storage.store import Root

pytestmark = pytest.mark.extended(needs="whole servers")

MOMENT = datetime(2026, 12, 24, 6, tzinfo=UTC)
PLACE = LogPlace(9, 2, "ab" * 16)


@pytest.fixture(scope="module")
def graphs() -> list[Root]:
    """A graph, the same after a small change, and one that has little in common with them."""
    machines, found = Machines(1), []
    machines.lead(1)
    machines.done(machines.write("CREATE INDEX FOR (n:A) ON (n.x)"))
    for query in (
        "UNWIND range(1, 4500) AS x CREATE (:A {x: x, id: randomUUID()})-[:R]->()",
        "MATCH (n:A {x: 7}) SET n.y = 1",
        "MATCH (n:A) SET n.x = -n.x REMOVE n.id",
    ):
        machines.done(machines.write(query))
        found.append(machines.leader.database.view())
    return found


@pytest.fixture(autouse=True)
def small_packs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(packs, "PACK_BYTES", 30_000)
    monkeypatch.setattr(pruning, "SMALL_BYTES", 10_000)
    monkeypatch.setattr(incremental, "VERIFIED_PARTS", 1)
    for module in ("files", "locations"):
        monkeypatch.setattr(f"rayft.backup.{module}.sync", lambda descriptor: None)


class Crash(BaseException):
    pass


class Folder:
    """A folder of backups. ``before`` is called ahead of each write or removal."""

    def __init__(self, path: Path) -> None:
        self.path, self._location = path, location_of(str(path))
        self.before: Callable[[str], None] = lambda name: None
        self.said: list[str] = []
        self.sent_bytes = 0

    def __getattr__(self, method: str) -> Any:
        def call(*arguments: Any) -> Any:
            if method in ("write", "remove", "receive"):
                self.before(arguments[0])
            return getattr(self._location, method)(*arguments)

        return call

    def back_up(self, root: Root, meanwhile: Callable[[], Any] = lambda: None) -> Path:
        with Lease(self) as lease:
            name, backup = lease.claim_name(MOMENT), IncrementalBackup(lease, self.said.append)
            known = set(split_names(backup.known))
            meanwhile()
            file = write_blocks(DatabaseDirectory(), lambda _: root.fork(), PLACE, "now", "", known)
            rows = list(in_pieces(file, 10_000))
            self.sent_bytes = sum(map(len, rows))
            backup.receive(name, rows, lambda *_: None)
        return self.path / name

    def prune(self, later_seconds: float = 0.0) -> bool:
        with Lease(self, lambda: datetime.now(UTC).timestamp() + later_seconds) as lease:
            return prune(lease)

    def packs(self) -> list[Path]:
        return sorted(self.path.glob("blocks/*.pack"))

    def size(self) -> int:
        return sum(path.stat().st_size for path in self.packs())


@pytest.fixture
def folder(tmp_path: Path) -> Folder:
    return Folder(tmp_path / "backups")


def holds(file: Path, root: Root) -> bool:
    with Scratch() as files:
        return digest(SavedBackup(file).load(files)[0]) == digest(root)


def crashes(folder: Folder, work: Callable[[], Any]) -> Iterator[None]:
    """Let ``work`` crash before each of its steps in turn, each time from the present files."""
    start = shutil.copytree(folder.path, folder.path.with_name("start"))
    for last in count():
        steps = count()

        def step(name: str, steps: Iterator[int] = steps, last: int = last) -> None:
            if next(steps) >= last:
                raise Crash

        folder.before = step
        try:
            work()
        except Crash:
            folder.before = lambda name: None
            yield
            shutil.rmtree(folder.path)
            shutil.copytree(start, folder.path)
        else:
            assert last > 4
            return


def test_only_what_has_changed_is_sent_and_stored(folder: Folder, graphs: list[Root]) -> None:
    first = folder.back_up(graphs[0])
    size = folder.size()
    same = folder.back_up(graphs[0])
    assert folder.size() == size
    changed = folder.back_up(graphs[1])
    assert folder.sent_bytes < size / 20 and size < folder.size() < 1.05 * size
    first.unlink()
    assert folder.prune() and holds(same, graphs[0]) and holds(changed, graphs[1])
    assert sorted(folder.path.iterdir()) == [folder.path / "blocks", same, changed]


def test_blocks_that_only_another_folder_has(folder: Folder, tmp_path: Path) -> None:
    machines = Machines(1)
    machines.lead(1)
    for size in (9_000, 3_000):  # the strings are divided into other blocks than in one go
        machines.done(machines.write(f"UNWIND range(1, {size}) AS x CREATE ({{x: randomUUID()}})"))
        Folder(tmp_path / "other").back_up(machines.leader.database.view())
    root = machines.leader.database.view()
    assert holds(folder.back_up(root), root)


def test_space_comes_back_but_not_that_of_a_renamed_backup(
    folder: Folder, graphs: list[Root], tmp_path: Path
) -> None:
    kept = folder.back_up(graphs[0]).rename(folder.path / "before the upgrade.backup.kept")
    new = folder.back_up(graphs[2])
    assert folder.prune() and holds(kept, graphs[0])
    kept.unlink()
    (folder.path / "blocks" / "notes.txt").write_text("of somebody else")
    alone = Folder(tmp_path / "alone")
    alone.back_up(graphs[2])
    assert folder.size() > 1.5 * alone.size()
    assert folder.prune() and holds(new, graphs[2])
    assert folder.size() <= alone.size() / pruning.NEEDED_FRACTION_MIN
    assert (folder.path / "blocks" / "notes.txt").exists()


def test_small_packs_are_merged(
    folder: Folder, graphs: list[Root], monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(packs, "PACK_BYTES", 1)
        file = folder.back_up(graphs[0])
    before = len(folder.packs())
    assert folder.prune() and holds(file, graphs[0])
    assert len(folder.packs()) <= before - pruning.SMALL_PACKS_MAX


def test_a_crash_at_any_step_of_a_backup(folder: Folder, graphs: list[Root]) -> None:
    old = folder.back_up(graphs[2])
    for _ in crashes(folder, lambda: folder.back_up(graphs[0])):
        assert holds(folder.back_up(graphs[0]), graphs[0])
        places = [place.name for pack in Packs(folder).places.values() for place in pack]
        assert len(places) == len(set(places)), "what the crash has left is used"
        assert folder.prune(leases.LIFE_SECONDS + 60) and holds(old, graphs[2])
        assert not list(folder.path.glob("*.lease")) and not folder.said


def test_a_crash_at_any_step_of_pruning(folder: Folder, graphs: list[Root]) -> None:
    old, new = folder.back_up(graphs[0]), folder.back_up(graphs[2])
    old.unlink()
    size = folder.size()
    for _ in crashes(folder, folder.prune):
        again = folder.back_up(graphs[0])
        assert holds(again, graphs[0])
        again.unlink()
        assert folder.prune(leases.LIFE_SECONDS + 60) and holds(new, graphs[2])
        assert folder.size() < 0.8 * size and not folder.said


def test_nothing_is_pruned_under_a_backup(folder: Folder, graphs: list[Root]) -> None:
    folder.back_up(graphs[0]).unlink()
    pruned = []
    assert holds(folder.back_up(graphs[0], lambda: pruned.append(folder.prune())), graphs[0])
    assert pruned == [False]


@pytest.mark.parametrize("hours", [-100_000, 2])
def test_a_wrong_clock_leaves_no_backup_without_its_blocks(
    folder: Folder, graphs: list[Root], hours: int
) -> None:
    folder.back_up(graphs[0]).unlink()
    with pytest.raises(BackupRefused, match="Check the clocks"):
        folder.back_up(graphs[0], lambda: folder.prune(3_600 * hours))
    assert not list(folder.path.glob("*.backup"))
    assert holds(folder.back_up(graphs[0]), graphs[0])


@pytest.mark.sampled(1)
@pytest.mark.parametrize("step", range(1, 5))
def test_a_backup_amid_pruning(folder: Folder, graphs: list[Root], step: int) -> None:
    folder.back_up(graphs[0]).unlink()
    other, steps, made = Folder(folder.path), count(), []
    folder.before = lambda name: next(steps) == step and made.append(other.back_up(graphs[0]))
    folder.prune()
    assert holds(made[0], graphs[0])


def test_two_backups_of_one_second(folder: Folder, graphs: list[Root]) -> None:
    made: list[Path] = []
    first = folder.back_up(graphs[0], lambda: made.append(folder.back_up(graphs[1])))
    size = folder.size()
    assert folder.prune() and holds(first, graphs[0]) and holds(made[0], graphs[1])
    assert folder.size() < 0.7 * size


def test_who_stood_still_for_long_gives_up(folder: Folder) -> None:
    now = [0.0]
    with Lease(folder, clock=lambda: now[0]) as lease:
        for _ in range(5):
            now[0] += leases.LIFE_SECONDS / 3
            lease.renew()
        now[0] += leases.LIFE_SECONDS
        with pytest.raises(BackupRefused, match="was stalled"):
            lease.renew()


def test_a_restore_finds_the_blocks_that_pruning_moves(folder: Folder, graphs: list[Root]) -> None:
    old, new = folder.back_up(graphs[0]), folder.back_up(graphs[2])
    ((_, graph),) = SavedBackup(new).graphs()
    old.unlink()
    assert folder.prune()
    with Scratch() as files:
        assert digest(graph.load(files)) == digest(graphs[2])


def flip(path: Path) -> None:
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)


def cut(path: Path) -> None:
    path.write_bytes(path.read_bytes()[:-1])


@pytest.mark.sampled(1)
@pytest.mark.parametrize("harm", [flip, cut, Path.unlink])
def test_a_harmed_pack_is_named_and_replaced(folder: Folder, graphs: list[Root], harm: Any) -> None:
    old = folder.back_up(graphs[0])
    harm(pack := folder.packs()[0])
    with pytest.raises(BackupRefused, match=f"{pack} is (damaged|missing)"):
        SavedBackup(old).verify()
    assert folder.prune()
    new = folder.back_up(graphs[0])
    assert str(pack) in folder.said[0]
    assert folder.prune() and holds(new, graphs[0]) and holds(old, graphs[0])
    assert not list(pack.parent.glob(f"{pack.stem}.*"))


@pytest.mark.parametrize("harm", [flip, Path.unlink])
def test_an_index_can_be_done_without(folder: Folder, graphs: list[Root], harm: Any) -> None:
    file = folder.back_up(graphs[0])
    harm(folder.packs()[0].with_suffix(".index"))
    assert folder.prune() and holds(file, graphs[0])


def test_a_damaged_copy_does_not_replace_a_sound_one(folder: Folder, graphs: list[Root]) -> None:
    file = folder.back_up(graphs[0], lambda: folder.back_up(graphs[0]))
    flip(folder.packs()[-1])
    assert folder.prune() and holds(file, graphs[0])


def test_nothing_is_pruned_while_a_backup_is_unreadable(folder: Folder, graphs: list[Root]) -> None:
    flip(file := folder.back_up(graphs[0]))
    size = folder.size()
    with pytest.raises(BackupRefused, match=f"{file} is not a valid backup"):
        folder.prune()
    assert folder.size() == size


def test_a_file_without_its_blocks(folder: Folder, graphs: list[Root], tmp_path: Path) -> None:
    copy = Path(shutil.copy(folder.back_up(graphs[0]), tmp_path))
    with pytest.raises(BackupRefused, match=f"belongs in {tmp_path}/blocks.*--from"):
        SavedBackup(copy).graphs()


def test_graphs_that_are_loaded_through_the_disk(
    folder: Folder, graphs: list[Root], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(scratch, "GROWN_BYTES", 50_000)
    image = tmp_path / "image.backup"
    image.write_bytes(b"".join(write_graph(graphs[1], PLACE, "now")))
    for file in (image, folder.back_up(graphs[1])):
        with Scratch() as files:
            root = SavedBackup(file).load(files)[0]
            assert all(chunk.extent for chunk in root.node_columns[0].chunks.values())
            assert digest(root) == digest(graphs[1])


def test_blocks_are_packed_between_writes_and_checkpoints() -> None:
    cluster = LittleCluster(1, log_size_snapshot_threshold=4)
    server, expected = cluster.leader(), 5000
    cluster.write("CREATE INDEX FOR (n:A) ON (n.id)")
    grow = "UNWIND range(1, {}) AS x CREATE (:A {{id: randomUUID()}})-[:R]->()"
    cluster.write(grow.format(expected))
    root, blocks = server.view(), []
    for block in BlockPacker(set()).pack(root.fork()):
        blocks.append(block)
        cluster.write(grow.format(50))
        expected += 50
    assert server.assembly.machine_thread.saved_count > 3
    with Scratch() as files:
        assert digest(files.load_blocks(blocks)) == digest(root)
    before = digest(server.view())
    server.die()
    server.start()
    assert digest(cluster.leader().view()) == before
    assert server.view().relationship_count == expected
