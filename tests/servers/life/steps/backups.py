"""Backups and their pruning, restores to a moment, copies, and total loss."""

import io
from collections.abc import Callable, Sequence
from contextlib import redirect_stderr, redirect_stdout
from copy import copy, deepcopy
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path

from rayft.actors.database.storage.backup_file import BackupHead
from rayft.actors.database.storage.backup_manifest import BackupJobKind, BackupRequest
from rayft.backup.incremental import IncrementalBackup
from rayft.backup.leases import Lease
from rayft.backup.listing import backup_heads, log_heads
from rayft.backup.locations import Location, location_of
from rayft.backup.log_archive import AnswerOfLog, LogArchiver
from rayft.backup.point_in_time import chains_of
from rayft.backup.schedule import BackupSchedule
from rayft.backup.verification import restorable_moments
from rayft.cli.backup_commands import backup, restore
from tests.servers.life.life import Life, check, require, step
from tests.servers.life.model import Database, Model
from tests.servers.life.site import Site
from tests.servers.life.steps.data import DATABASES_MAX, create_in, data_equals_the_model
from tests.servers.life.steps.users import users_see_what_they_may

KEEP = 2


@dataclass
class Backups:
    """A schedule with the log, users and branches, and single runs beside it."""

    archiver: LogArchiver | None = None
    due: list[str] = field(default_factory=list)  # this cluster's scheduled backups
    of_lost_clusters: set[str] = field(default_factory=set)
    moments: list[tuple[datetime, Model]] = field(default_factory=list)
    needs_backup: bool = False  # the log alone does not lead to the present


def _folder(life: Life) -> Path:
    return life.folder / "scheduled"


def _location(life: Life) -> Location:
    return location_of(str(_folder(life)))


def command(life: Life, run: Callable[[Sequence[str]], int], site: Site, *words: object) -> str:
    """Run a command that must succeed, and return what it has said."""
    with redirect_stdout(io.StringIO()) as said, redirect_stderr(said):
        status = run([*map(str, words), "-a", site.address(site.running[0])])
    life.story.append(f"    {' '.join(map(str, words))}: {said.getvalue()}")
    assert status == 0, "a command has failed"
    return said.getvalue()


@check
def no_backup_is_lost(life: Life) -> None:
    state = life.state(Backups)
    if state.archiver is not None:
        state.moments.append((datetime.now(UTC), deepcopy(life.model)))
        state.archiver.turn()
    lost = {*state.due[-KEEP:], *state.of_lost_clusters} - set(_location(life).names())
    assert not lost, f"--keep has deleted {lost}"


def _run_schedule(life: Life, *, is_extra: bool) -> None:
    state, site, location, say = life.state(Backups), life.site, _location(life), life.story.append

    def ask(after: int, archived: int, archived_ms: int) -> AnswerOfLog:
        values = {"after": after, "archived": archived, "archived_ms": archived_ms, "users": True}
        return AnswerOfLog(*site.run("BACKUP LOG", **values)[0])

    def make(name: str, lease: Lease, job: BackupJobKind) -> BackupHead:
        site.settle()
        shared, wanted = (
            IncrementalBackup(lease, say),
            BackupRequest(users=True, branches=True, job=job),
        )
        rows = site.run("BACKUP DATABASE", known=shared.known, **wanted.parameters())
        state.due += [] if is_extra else [name]
        return shared.receive(name, (part for (part,) in rows), lambda *_: None)

    state.archiver = state.archiver or LogArchiver(location, ask, report=say, with_passwords=True)
    schedule = BackupSchedule(location, make, KEEP, report=say, archiver=state.archiver)
    schedule.once(timedelta(hours=1), is_extra=is_extra)
    state.needs_backup = False


@step(3)
def back_up_on_schedule(life: Life) -> None:
    _run_schedule(life, is_extra=False)


@step(3)
def back_up_for_the_log(life: Life) -> None:
    archiver = life.state(Backups).archiver
    require(archiver and archiver.wants_backup)
    _run_schedule(life, is_extra=True)


@step(1)
def back_up_once(life: Life) -> None:
    command(life, backup, life.site, _folder(life), "--keep=1")


@step(0.5)
def damage_archived_log(life: Life) -> None:
    logs = list(log_heads(_location(life)).readable.items())[:-1]  # the last is being written
    file = _folder(life) / life.choose(name for name, head in logs if head.count and head.backup)
    data = bytearray(file.read_bytes())
    data[-20] += 1 if data[-20] < 255 else -9
    file.write_bytes(data)
    life.state(Backups).needs_backup = True


def _restore_all(life: Life, site: Site, until: str, model: Model) -> None:
    """Restore everything into an empty cluster, and take what stays away out of the model."""
    flags = "--users", "--branches", "--until", until
    said = command(life, restore, site, _folder(life), *flags)
    left_out = said.partition("left out: the branches")[2].partition("\n")[0]
    for name, database in model.databases.items():
        database.past.clear()
        for branch in [one for one in database.branches if f" {name}@{one}," in left_out]:
            del database.branches[branch]
    site.settle()


@step(1.5)
def restore_a_moment(life: Life) -> None:
    """Restore the last moment of each span that ``--verify`` names, and one that is drawn."""
    location, recorded = _location(life), life.state(Backups).moments
    chains = chains_of(log_heads(location).readable.items())
    spans = restorable_moments(location, chains, list(backup_heads(location).readable)).spans
    by_span = [[one for one in recorded if begin <= one[0] <= end] for begin, end in spans]
    drawn = life.choose(one for moments in by_span for one in moments)
    for moment, model in dict([drawn, *(one[-1] for one in by_span if one)]).items():
        other = copy(life)
        with Site(1) as other.site:
            other.model = deepcopy(model)
            _restore_all(life, other.site, moment.isoformat(), other.model)
            data_equals_the_model(other)
            users_see_what_they_may(other)


@step(1)
def restore_a_copy(life: Life) -> None:
    """Whoever is granted the copy is denied what was denied in its original."""
    databases, file = life.model.databases, life.folder / "single.backup"
    require(len(databases) < DATABASES_MAX)
    name, original = life.choose(databases.items())
    target = f"copy{next(life.numbers)}"
    command(life, backup, life.site, file, "--force", "-d", name)
    if name != "neo4j" and not original.branches and life.rng.random() < 0.5:
        life.run(f"DROP DATABASE {name}")
        target = name
    command(life, restore, life.site, file, "--as", target, "--no_branches")
    for user in original.readers:
        life.run(f"GRANT ACCESS ON DATABASE {target} TO {user}_role")
        life.run(f"GRANT MATCH {{*}} ON GRAPH {target} TO {user}_role")
    databases[target] = Database(
        dict(original.graph),
        keeps_past=original.keeps_past,
        has_quota=original.has_quota,
        has_triggers=original.has_triggers,
        readers=deepcopy(original.readers),
    )


@step(1)
def lose_everything(life: Life) -> None:
    state, lost = life.state(Backups), life.site
    require(state.archiver)
    if state.archiver.wants_backup or state.needs_backup:
        _run_schedule(life, is_extra=True)
    create_in(life, "neo4j")
    state.archiver.turn()
    for server in lost.running:
        lost.kill(server)
    state.archiver, state.due, state.of_lost_clusters = None, [], set(_location(life).names())
    life.site = life.stack.enter_context(Site(len(lost.servers)))
    _restore_all(life, life.site, "latest", life.model)
