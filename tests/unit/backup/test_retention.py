"""What ``--keep`` deletes, in random histories of clusters and jobs that share one folder."""

import random
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta

import pytest
from msgspec import structs

from rayft.actors.database.databases.directory import DatabaseDirectory, DatabaseRecord
from rayft.actors.database.storage.backup_file import BackupContents, DatabasesHead
from rayft.actors.database.storage.backup_manifest import BackupJobKind, BackupRequest, Manifest
from rayft.actors.database.storage.log_file import LogHead
from rayft.backup.file_names import log_name_at, name_at
from rayft.backup.order import in_order, next_rank
from rayft.backup.retention import RetentionPolicy, decide_retention

pytestmark = pytest.mark.extended(needs="generated cases")

START = datetime(2026, 12, 24, tzinfo=UTC)
SINGLE, HOURLY, DAILY, UNLOGGED = (
    BackupJobKind(),
    BackupJobKind(3_600, True),
    BackupJobKind(86_400, True),
    BackupJobKind(3_600),
)


@dataclass
class Made:
    """The truth about a backup, which the decision must find out from the files."""

    cluster: int
    job: BackupJobKind
    is_extra: bool
    index: int
    things: set[object]


@dataclass
class History:
    has_manifests: bool = True
    cluster: int = 0
    index: int = 0
    time: datetime = START
    databases: dict[int, str] = field(default_factory=lambda: {0: "neo4j", 1: "staff"})
    made: dict[str, Made] = field(default_factory=dict)
    backups: dict[str, BackupContents] = field(default_factory=dict)
    logs: dict[str, LogHead] = field(default_factory=dict)
    head: LogHead = field(default_factory=lambda: LogHead("0", 0, 0))

    def write(self, entries: int = 3) -> None:
        self.time, self.index = self.time + timedelta(seconds=1), self.index + entries
        self.head = replace(self.head, after=self.head.last, last=self.index)
        self.logs[log_name_at(self.time, self.head.after + 1)] = self.head

    def lose_and_restore(self, *numbers: int) -> None:
        self.cluster, self.index = self.cluster + 1, 0
        self.databases = {number: self.databases[number] for number in (0, *numbers)}
        self.head = LogHead(str(self.cluster), 0, 0)

    def back_up(
        self,
        job: BackupJobKind,
        keep: int,
        *,
        extra: bool = False,
        users: bool = False,
        forget: bool = False,
    ) -> list[str]:
        self.time += timedelta(minutes=1 if extra else 60)
        name, cluster = name_at(self.time), str(self.cluster)
        things = {*self.databases, *["users"] * users}
        self.made[name] = Made(self.cluster, job, extra, self.index, things)
        job = structs.replace(job, is_extra=extra)
        self.backups[name] = BackupContents(
            DatabasesHead("ab" * 16, self.index, 1, "", 0, 0, ""),
            DatabaseDirectory(
                DatabaseRecord(n, called, "same") for n, called in self.databases.items()
            ),
            {},
            manifest=Manifest(cluster, BackupRequest(users, job=job), "")
            if self.has_manifests
            else None,
        )
        if job.archives_log:
            self.head = replace(self.head, backup=name, backup_index=self.index)
            self.write(0)
        policy = RetentionPolicy(keep, job, cluster if job.archives_log else "", forget)
        decision = decide_retention(self.backups, self.logs, name, policy)
        for expired in decision.expired:
            del (self.backups if expired in self.backups else self.logs)[expired]
        return decision.reasons

    def entries(self) -> set[tuple[int, int]]:
        heads = self.logs.values()
        return {(int(h.cluster_id), i) for h in heads for i in range(h.after + 1, h.last + 1)}


def back_up_and_check(history: History, job: BackupJobKind, keep: int, **options: bool) -> None:
    before, entries, made = set(history.backups), history.entries(), history.made
    reasons = " ".join(history.back_up(job, keep, **options))
    own = [n for n in made if (made[n].cluster, made[n].job) == (history.cluster, job)]
    kept = [name for name in own if name in history.backups]
    due = [name for name in kept if not made[name].is_extra]
    for name in before - set(history.backups):
        assert name in own and sum(other > name for other in due) >= keep
        assert made[name].things <= {
            t for other in kept if other > name for t in made[other].things
        }
    oldest = due[-keep] if len(due) >= keep else kept[0]
    for name in (name for name in kept if name < oldest):  # nothing stays without a reason
        assert made[name].things - {t for other in kept if other > name for t in made[other].things}
        assert f"{name} is kept" in reasons
    assert ("does not delete" in reasons) == (len(kept) < len(history.backups))
    other = (history.cluster, DAILY if job == HOURLY else HOURLY)
    theirs = [made[n].index for n in history.backups if (made[n].cluster, made[n].job) == other]
    for cluster, index in entries - history.entries():
        assert job.archives_log and cluster == history.cluster and index <= made[oldest].index
        assert not theirs or not min(theirs) < index <= max(theirs)


def test_only_what_is_replaced_is_deleted() -> None:
    for seed in range(60):
        rng, history = random.Random(seed), History()
        jobs = rng.sample([SINGLE, HOURLY, DAILY, UNLOGGED], rng.randint(1, 3))
        for step in range(2, 60):
            others, draw = [number for number in history.databases if number], rng.random()
            if draw < 0.03:
                history.lose_and_restore(*rng.sample(others, rng.randint(0, len(others))))
            elif draw < 0.15:  # a new database, or another name
                history.databases[rng.choice([step, *others])] = rng.choice(["staff", "sales"])
            elif draw < 0.2 and others:
                del history.databases[rng.choice(others)]
            elif draw < 0.7:
                job = rng.choice(jobs)
                extra, users = job.archives_log and rng.random() < 0.3, rng.random() < 0.1
                back_up_and_check(history, job, rng.randint(1, 4), extra=extra, users=users)
            history.write(rng.randint(0, 3))


@pytest.mark.parametrize("is_ranked", [True, False], ids=["now", "as release 0.8.0"])
def test_the_newest_backups_stay_whatever_the_clock_does(is_ranked: bool) -> None:
    for seed in range(20):
        rng, backups, made = random.Random(seed), {}, []
        for index in range(1, 16):
            wrong = rng.choice([0, 0, 1, -1, 90_000, -90_000])
            made.append(name := name_at(START + timedelta(hours=wrong, minutes=index)))
            rank = next_rank(name, backups, backups.values()) if is_ranked else 0
            backups[name] = BackupContents(
                DatabasesHead("ab" * 16, index, 1, "", 0, 0, ""),
                DatabaseDirectory([DatabaseRecord(0, "neo4j", "same")]),
                {},
                manifest=Manifest("0", BackupRequest(rank=rank), ""),
            )
            backups = {one: backups[one] for one in in_order(backups)}
            for expired in decide_retention(backups, {}, name, RetentionPolicy(3)).expired:
                del backups[expired]
            assert list(backups) == made[-3:]


@pytest.fixture(params=[True, False], ids=["manifests", "earlier release"])
def history(request: pytest.FixtureRequest) -> History:
    return History(request.param)


def test_a_database_that_was_not_restored_keeps_its_backup(history: History) -> None:
    history.back_up(SINGLE, 1)
    history.lose_and_restore()
    for _ in range(3):
        assert history.back_up(SINGLE, 1)
    assert [len(one.directory) for one in history.backups.values()] == [2, 1]


def test_extra_backups_push_out_nothing_and_expire(history: History) -> None:
    for extra in (False, False, True, True, True):
        history.back_up(HOURLY, 2, extra=extra)
        history.write()
    assert len(history.backups) == 5
    for _ in range(2):
        history.back_up(HOURLY, 2)
    assert len(history.backups) == len(history.logs) == 2


def test_a_single_run_leaves_a_schedule_alone(history: History) -> None:
    for job, keep in [(HOURLY, 30)] * 4 + [(SINGLE, 2)] * 3:
        history.back_up(job, keep)
    assert [history.made[name].job for name in history.backups] == [HOURLY] * 4 + [SINGLE] * 2


def test_a_server_that_is_behind_replaces_no_later_state(history: History) -> None:
    for index in (9, 5):
        history.index = index
        history.back_up(SINGLE, 1, forget=True)
    assert len(history.backups) == 2


def test_dropped_databases_are_forgotten_on_request() -> None:
    history = History()
    history.back_up(SINGLE, 1)
    del history.databases[1]
    assert "the last backup of the database staff" in history.back_up(SINGLE, 1)[0]
    assert history.back_up(SINGLE, 1, forget=True) == [] and len(history.backups) == 1
