"""The cluster administration commands: ``rayft servers``, ``add-server``, ``status`` and others.

Each connects over Bolt to any one server (``--address``), runs administration statements such as
SHOW SERVERS or ADD SERVER, and prints the answer. ``status`` gathers several such results from each
Raft group, and ``cluster_status.py`` computes its report. ``rolling_restart.py`` has the procedure
of ``restart``. Exit status: 0 done; 1 certainly not done, or not finished in the time that
``--wait`` was given; 2 called wrongly; 3 unknown whether it was done.
"""

import json
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from rayft._lazy_modules import LazyModule
from rayft.actors.base.config import SERVER_ID_MAX
from rayft.actors.base.host_report import HostReports, host_reports
from rayft.actors.database.databases.catalog import FIRST_GROUP, GROUP_MAX
from rayft.actors.database.statements.administration import SERVER_COLUMNS
from rayft.actors.launch.flags import flags
from rayft.backup.remote_directory import system_of
from rayft.bolt import status as codes
from rayft.cli.cluster_status import (
    ClusterStatus,
    databases_of,
    first_step,
    json_of_groups,
    rows_without_leader,
    status_of,
    together,
)
from rayft.cli.command_client import (
    CommandOutcomeUnknown,
    Failed,
    HostPort,
    NoAnswer,
    NotNow,
    ServerAddress,
    address_option,
    connected,
    failures,
    server_option,
)
from rayft.cli.job_table import FORGET_HINT, job_lines
from rayft.cli.rolling_restart import MEMBERS, restart_servers
from rayft.cli.subcommand import NOT_DONE_STATUS, Subcommand
from rayft.cli.text_table import table_lines
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.errors import code_of
from rayft.handle.database import Database
from rayft.job_reporter import LIST_JOBS

if TYPE_CHECKING:
    from rayft.cli import directory_status as directories
    from rayft.cli import host_status
else:
    host_status = LazyModule("rayft.cli.host_status")
    directories = LazyModule("rayft.cli.directory_status")


POLL_SECONDS = 0.5
GROUPS_AT_ONCE = 4  # the groups that are queried in parallel, each on its own connection
LOOKS_FOR_LEADER = 4  # retries, in case an election is in progress
MEETING_SECONDS = 20.0
JOBS_SHOWN_MAX = 20  # in the text of ``rayft status``, those with problems first
_DATABASES = (
    "SHOW DATABASES YIELD name, type, access, requestedStatus WHERE type <> 'system' "
    "RETURN DISTINCT name, access, requestedStatus"
)


_ID = click.IntRange(1, SERVER_ID_MAX)
_GROUP = click.IntRange(FIRST_GROUP, GROUP_MAX)
_in_group = click.option(
    "--group",
    metavar="N",
    type=_GROUP,
    default=FIRST_GROUP,
    help="The group of servers to change, if the cluster has several.  [default: the first]",
)
_wait = click.option(
    "--wait",
    is_flag=True,
    help="Wait until the new server has caught up, and show its progress.",
)
_witness = click.option(
    "--witness",
    is_flag=True,
    help="Add it as a witness, which votes and keeps the log, but no graph.",
)
_timeout = click.option(
    "--timeout",
    metavar="SECONDS",
    type=click.FloatRange(min=0),
    default=600.0,
    show_default=True,
    help="Timeout of --wait.",
)
_new_server_options = flags(_witness, _wait, _timeout, _in_group, address_option)


@click.command(cls=Subcommand)
@click.option("--group", metavar="N", type=_GROUP, help="Show only this group.  [default: all]")
@address_option
def servers(group: int | None, address: str) -> None:
    """Show the servers of the cluster."""
    with connected(address) as db:
        rows, problems = (
            _rows_of_all_groups(db) if group is None else (_rows(_of_group(db, group)), [])
        )
    if rows:
        columns = _with_zone(SERVER_COLUMNS, rows)
        if "group" in rows[0]:
            columns = ["group", *columns]
        _print_table(columns, rows)
    if problems:
        raise NotNow("\n".join(problems))


@click.command(cls=Subcommand)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
@click.option(
    "--watch",
    metavar="SECONDS",
    type=click.FloatRange(min=0.5),
    help="Repeat the report every SECONDS seconds, until Ctrl-C.",
)
@click.argument(
    "target",
    metavar="[DIRECTORY | URI]",
    type=ServerAddress(routed=False, opens=True),
    required=False,
)
@click.option(
    "--durability_directory",
    "root",
    metavar="DIRECTORY",
    type=click.Path(path_type=Path, file_okay=False),
    envvar="RAYFT_DURABILITY_DIRECTORY",
    help="This host's data, with whose token the other hosts are asked if no server answers.  "
    "[default: rayft_data, or that of the last rayft start]",
)
@server_option
def status(
    as_json: bool, watch: float | None, target: str | None, root: Path | None, address: str
) -> None:
    """Show the state of the cluster, and which servers may be stopped.

    If servers are down, say why, and name the next command and its host. If no server answers, run
    this on one of the hosts.

    For a directory of rayft.open, such as ./graph, also show which process serves it.

    Exit status: 0 if all is well, 1 if something needs attention or no server answers.
    """
    address = target or address
    while True:
        directory = directories.directory_status(address) if address.startswith("/") else None
        # A directory is open only for one report, so that --watch keeps no other program out.
        try:
            with connected(address) as db:
                groups = _statuses_by(db)
                jobs = _jobs_by(db)
        except NoAnswer as error:
            if directory is not None:
                raise
            groups = host_status.statuses_without_gateway(address, root, error)
            jobs = None
        if watch and not as_json:
            click.clear()
        _print_status(groups, jobs, as_json, directory)
        if not watch:
            break
        time.sleep(watch)
    if any(status.problems for status in groups.values()):
        raise click.exceptions.Exit(NOT_DONE_STATUS)


def _statuses_by(db: Database) -> dict[int, ClusterStatus]:
    """Fetch the status of each Raft group, keyed by group number."""
    try:
        groups = _groups_after_elections(db)
    except NotNow:  # no server answers
        status = _status_without_groups(db)
        return {FIRST_GROUP: replace(status, problems=status.problems or ("no server answers",))}
    if not groups:
        return {FIRST_GROUP: _status_without_groups(db)}
    clients = _client_counts(db)  # before the threads below open more connections
    with ThreadPoolExecutor(GROUPS_AT_ONCE) as pool:  # each group may wait for a silent host
        statuses = list(pool.map(lambda one: _status_of_group(db, one, clients), groups))
    return together({one["group"]: status for one, status in zip(groups, statuses, strict=True)})


def _jobs_by(db: Database) -> list[dict[str, Any]] | None:
    """Return the jobs that the user may see, or None if they cannot be read.

    Their problems need no check here, because the leaders' notes include them.
    """
    with suppress(Failed, CommandOutcomeUnknown):
        return _named_rows(_of_group(db, FIRST_GROUP), LIST_JOBS)
    return None


def _client_counts(db: Database) -> list[list[Any]]:
    with suppress(Failed, CommandOutcomeUnknown):
        return _ask(db.use(None), "CALL rayft.handle.clients()")
    return []


def _status_without_groups(db: Database) -> ClusterStatus:
    rows, storage = _rows_and_storage(db)
    return _status_by(db, rows, storage, _client_counts(db))


def _status_of_group(
    db: Database, group: dict[str, Any], clients: list[list[Any]]
) -> ClusterStatus:
    storage = _ask(_of_group(db, group["group"]), "SHOW STORAGE INFO")
    answering = {server for server, _, _ in storage}
    if group["leader"] in answering and 2 * len(answering) <= len(group["servers"]):
        # The leader may have stepped down meanwhile, and SHOW SERVERS would wait for a new one.
        with suppress(Failed):
            group = next((one for one in _groups(db) if one["group"] == group["group"]), group)
    db = _of_group(db, group["group"])
    known = [(server, None) for server in group["servers"]]
    rows = [dict(row) for row in rows_without_leader(known, storage)]
    if group["leader"] in answering:
        with suppress(Failed):  # the leader was lost just now
            rows = _rows(db)
    status = _status_by(db, rows, storage, clients, group["group"])
    if group["status"] == "behind":
        problem = "it has not yet applied a change of users or databases"
        return replace(status, problems=(*status.problems, problem))
    return status


def _status_by(
    db: Database,
    rows: list[dict[str, Any]],
    storage: list[list[Any]],
    clients: list[list[Any]],
    group: int = FIRST_GROUP,
) -> ClusterStatus:
    """Compute a group's status from its rows, after fetching its term and the databases."""
    term: int | None = None
    databases: list[list[Any]] = []
    # This fails if the gateway that we ask has lost its own server.
    with suppress(Failed, CommandOutcomeUnknown):
        ((_, term),) = _ask(db, "SHOW RAFT INFO")
    with suppress(Failed, CommandOutcomeUnknown):
        databases = _ask(db, _DATABASES) if group == FIRST_GROUP else []
    status = status_of(rows, storage, term, dict(clients), group)
    return replace(status, databases=databases_of(databases))


def _rows_and_storage(db: Database) -> tuple[list[dict[str, Any]], list[list[Any]]]:
    """Return the rows of SHOW SERVERS and of SHOW STORAGE INFO.

    Without a leader, the rows of SHOW SERVERS are built from what the gateway knows.
    """
    for look in range(LOOKS_FOR_LEADER):
        if look:
            time.sleep(POLL_SECONDS)
        storage = _ask(db, "SHOW STORAGE INFO")
        databases = _ask(db, "SHOW DATABASE system YIELD name, serverID, address, writer")
        answering = {server for server, _, _ in storage}
        if any(writer and int(server) in answering for _, server, _, writer in databases):
            break
    else:
        known = [(server, address) for _, server, address, _ in databases]
        return [dict(row) for row in rows_without_leader(known, storage)], storage
    return _rows(db), storage


def _print_status(
    groups: dict[int, ClusterStatus],
    jobs: list[dict[str, Any]] | None,
    as_json: bool,
    directory: dict[str, Any] | None,
) -> None:
    whole = {**json_of_groups(groups), "jobs": jobs}
    if directory is not None:
        whole["directory"] = directory
    if as_json:
        click.echo(json.dumps(whole))
        return
    if directory is not None:
        click.echo(directory["summary"])
    click.echo(whole["summary"])
    if directory is None and (title := groups[FIRST_GROUP].title):
        click.echo(title)
    for status in whole.get("groups", [whole]):
        click.echo(f"\nGroup {status['group']}. {status['summary']}" if "group" in status else "")
        for row in (rows := list(status["servers"])):
            row["may_be_stopped"] = "yes" if row["may_be_stopped"] else "no"
            row["behind"] = "unknown" if row["behind"] is None else row["behind"]
        if rows:
            _print_table(_with_zone([key for key in rows[0] if key != "zone"], rows), rows)
        if status["members"]:
            click.echo("\n  ".join(["\nThe hosts report:", *map(_member_line, status["members"])]))
    if (databases := groups[FIRST_GROUP].databases) is not None and databases.summary:
        click.echo(f"\n{databases.summary}")
    if jobs:
        click.echo("\n".join(["", *job_lines(jobs[:JOBS_SHOWN_MAX])]))
        if len(jobs) > JOBS_SHOWN_MAX:
            click.echo(f"rayft jobs lists {len(jobs) - JOBS_SHOWN_MAX:,} more.")
    if whole["transitions"]:
        click.echo("\n  ".join(["\nSecrets are being changed:", *whole["transitions"]]))
    if whole["apart"]:
        click.echo(
            "\n"
            "These servers are outside the common Ray cluster, which affects only your own Ray "
            "tasks:"
        )
        for server_id, reason in whole["apart"].items():
            click.echo(f"  server {server_id}: {reason}")
        click.echo("To bring them back, remove the cause, and run rayft restart --rolling.")
    if whole["problems"]:
        click.echo("\n  ".join(["\nNeeds attention:", *whole["problems"]]))
        if not all(job["healthy"] for job in jobs or ()):
            click.echo(FORGET_HINT)
    if step := first_step(groups):
        click.echo("\n".join(["", *step.lines()]))


def _member_line(member: dict[str, Any]) -> str:
    place = f" at {member['address']}" if member["address"] else ""
    reason = f"\n    It says: {member['reason']}" if member["reason"] else ""
    return f"server {member['id']}{place} {member['text']}{reason}"


@click.command(cls=Subcommand)
@click.argument("server_id", type=_ID)
@click.argument("place", metavar="HOST:RPC_PORT", type=HostPort())
@click.option("--learner", is_flag=True, help="Add it as a read replica, which never votes.")
@_new_server_options
def add_server(
    server_id: int,
    place: str,
    learner: bool,
    witness: bool,
    wait: bool,
    timeout: float,
    group: int,
    address: str,
) -> None:
    """Add a server, which must run with --join."""
    if learner and witness:
        raise click.UsageError("A server is either a learner or a witness.")
    with _asking(address, group) as db:
        click.echo(db.add_server(server_id, place, learner=learner, witness=witness))
        if wait:
            _wait_for(db, server_id, 0, timeout)


@click.command(cls=Subcommand)
@click.argument("old_id", type=_ID)
@click.argument("server_id", type=_ID)
@click.argument("place", metavar="HOST:RPC_PORT", type=HostPort())
@_new_server_options
def replace_server(
    old_id: int,
    server_id: int,
    place: str,
    witness: bool,
    wait: bool,
    timeout: float,
    group: int,
    address: str,
) -> None:
    """Replace server OLD_ID, which may be dead, by a new one, which must run with --join."""
    with _asking(address, group) as db:
        click.echo(db.replace_server(old_id, server_id, place, witness=witness))
        if wait:
            _wait_for(db, server_id, old_id, timeout)


def _about_one(name: str, change: Callable[[Database, int], str], help_text: str) -> Subcommand:
    """Make a subcommand that sends one statement about one server, and prints the answer."""

    @click.command(name, cls=Subcommand, help=help_text)
    @click.argument("server_id", type=_ID)
    @_in_group
    @address_option
    def _command(server_id: int, group: int, address: str) -> None:
        with _asking(address, group) as db:
            click.echo(change(db, server_id))

    return _command


remove_server = _about_one(
    "remove-server", Database.remove_server, "Remove a server permanently. Its id is never reused."
)
promote_server = _about_one("promote-server", Database.promote_server, "Let a learner vote.")
demote_server = _about_one(
    "demote-server", Database.demote_server, "Make a voting server a learner, which does not vote."
)


@click.command(cls=Subcommand)
@click.argument("server_id", type=_ID, required=False)
@_in_group
@address_option
def transfer_leadership(server_id: int | None, group: int, address: str) -> None:
    """Make SERVER_ID the leader, or by default the most up-to-date follower."""
    with _asking(address, group) as db:
        click.echo(db.transfer_leadership(server_id or 0))


@click.command(cls=Subcommand)
@click.argument("server_id", type=_ID, required=False)
@click.option(
    "--rolling", is_flag=True, help="Restart all servers, one after another, the leader last."
)
@click.option(
    "--timeout",
    metavar="SECONDS",
    type=click.FloatRange(min=1),
    default=300.0,
    show_default=True,
    help="How long to wait for each server to come back and catch up.",
)
@address_option
def restart(server_id: int | None, rolling: bool, timeout: float, address: str) -> None:
    """Restart SERVER_ID, or all servers with --rolling, while the cluster stays online.

    A leader transfers the leadership first. The command starts only if all servers are up, and
    stops none that would not start again. With --rolling, each server must have caught up and built
    its indexes before the next one restarts. If the cluster has several groups, each host restarts
    its servers in all groups.
    """
    if rolling == (server_id is not None):
        raise click.UsageError("Name a server, or use --rolling to restart all of them.")
    restart_servers(_Running(address), server_id, seconds=timeout, say=click.echo)


class _Running:
    """A ``ClusterPort`` over Bolt. It tolerates a restart of the server that it is connected to."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._answered = False
        self._has_items = False  # whether SHOW STORAGE INFO has ever succeeded
        self._groups: dict[int, int] = {}  # for each host, a group in which it is a member

    def rows(self) -> list[dict[str, Any]] | None:
        try:
            with connected(self._address) as db:
                rows, problems = _rows_of_all_groups(db)
                if problems:
                    raise NotNow(problems[0])
                self._add_items(db, rows)
        except Failed, CommandOutcomeUnknown:
            if self._answered:
                return None
            raise
        self._answered = True
        members = (row for row in reversed(rows) if row["role"] in MEMBERS)
        self._groups = {row["id"]: row.get("group", FIRST_GROUP) for row in members}
        return rows

    def _add_items(self, db: Database, rows: list[dict[str, Any]]) -> None:
        """Give each row its server's items of SHOW STORAGE INFO, if the user may see them."""
        for group in {row.get("group") for row in rows}:
            try:
                storage = _ask(db if group is None else _of_group(db, group), "SHOW STORAGE INFO")
            except Failed as error:
                if self._has_items or isinstance(error, NotNow | NoAnswer):
                    raise
                return
            self._has_items = True
            for row in (row for row in rows if row.get("group") == group):
                row["items"] = {item: value for one, item, value in storage if one == row["id"]}

    def hosts(self) -> HostReports:
        storage: list[list[Any]] = []
        for group in set(self._groups.values()):
            with suppress(Failed, CommandOutcomeUnknown), _asking(self._address, group) as db:
                storage += _ask(db, "SHOW STORAGE INFO")
        return host_reports(storage)

    def restart(self, server_id: int) -> None:
        # Retry for a while: the server that we contact may reconnect to a restarted peer slightly
        # later than the leader does.
        deadline = time.monotonic() + MEETING_SECONDS
        with _asking(self._address, self._groups.get(server_id, FIRST_GROUP)) as db:
            while True:
                try:
                    _ask(db, c.RestartServer(server_id))
                except NotNow:
                    if time.monotonic() > deadline:
                        raise
                    time.sleep(POLL_SECONDS)
                else:
                    return


# --- Asking ---------------------------------------------------------------------------------------


@contextmanager
def _asking(address: str, group: int = FIRST_GROUP) -> Iterator[Database]:
    """Connect, and yield a handle for the statements about one group."""
    with connected(address) as db:
        yield _of_group(db, group) if group else db


def _of_group(db: Database, group: int) -> Database:
    return db.use(system_of(group))


def _ask(db: Database, statement: c.ServerAction | str) -> list[list[Any]]:
    """Run a statement and return its rows. Errors are raised as by ``failures``."""
    with failures():
        return [row.values() for row in db.query(str(statement))]


def _named_rows(db: Database, statement: str) -> list[dict[str, Any]]:
    with failures():
        return db.query(statement).data()


def _rows(db: Database) -> list[dict[str, Any]]:
    return _named_rows(db, "SHOW SERVERS YIELD *")


def _groups(db: Database) -> list[dict[str, Any]]:
    """Return the rows of SHOW GROUPS, or none if the cluster has only one group."""
    try:
        # Only a cluster with groups has this column. A gateway answers even without a leader.
        _ask(db, "SHOW DATABASE system YIELD group")
    except Failed as error:
        if code_of(error.__cause__) != codes.STATEMENT_SYNTAX_ERROR:
            raise
        return []
    rows = _named_rows(db, "SHOW GROUPS YIELD group, servers, leader, status")
    return rows if len(rows) > 1 else []


def _groups_after_elections(db: Database) -> list[dict[str, Any]]:
    """Return the rows of SHOW GROUPS, after a short wait if a group has no leader.

    The wait includes the time of the queries, which are slow while servers hang.
    """
    deadline = time.monotonic() + LOOKS_FOR_LEADER * POLL_SECONDS
    groups = _groups(db)
    while not all(group["leader"] for group in groups) and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)
        groups = _groups(db) or groups
    return groups


def _rows_of_all_groups(db: Database) -> tuple[list[dict[str, Any]], list[str]]:
    """Return the rows of SHOW SERVERS for all groups, and an error text for each missing group.

    If the cluster has several groups, each row also has the key ``group``.
    """
    rows = []
    problems = []
    for group in (groups := _groups_after_elections(db)):
        number = group["group"]
        if not group["leader"]:
            problems.append(
                f"group {number}: no server leads. rayft status shows which servers answer."
            )
            continue
        try:
            rows += [{"group": number, **row} for row in _rows(_of_group(db, number))]
        except Failed as error:
            problems.append(f"group {number}: {error.message.removeprefix(f'Group {number}: ')}")
    return rows if groups else _rows(db), problems


def _wait_for(db: Database, server_id: int, old_id: int, timeout: float) -> None:
    """Wait until a new server has caught up, and the one that it replaces is gone."""
    deadline = time.monotonic() + timeout
    said = ""
    while True:
        rows = {row["id"]: row for row in _rows(db)}
        new = rows.get(server_id)
        if new is None or new["role"] in ("waiting", "removed"):
            raise Failed(
                f"server {server_id} is no longer a member of the cluster: somebody has removed it"
            )
        replaced = old_id == 0 or rows.get(old_id, {"role": "removed"})["role"] == "removed"
        arrived = new["role"] in ("follower", "leader", "witness") or (
            new["role"] == "learner" and new["lag"] == 0
        )
        if arrived and replaced and new["bolt_address"]:
            # The Bolt address is required above, because clients cannot connect without it.
            click.echo(f"server {server_id} is a {new['role']} and has caught up")
            return
        line = _progress(new, old_id if not replaced else 0)
        if line != said:
            said = line
            click.echo(line)
        if time.monotonic() > deadline:
            raise Failed(
                f"server {server_id} has not caught up within {timeout:g} s. It continues in the "
                "background; rayft servers shows its progress."
            )
        time.sleep(POLL_SECONDS)


def _progress(row: dict[str, Any], old_id: int) -> str:
    behind = "progress not known yet" if row["lag"] is None else f"{row['lag']} entries behind"
    note = f"; {row['note']}" if row["note"] else ""
    waits = f"; server {old_id} has not been removed yet" if old_id else ""
    return f"server {row['id']}: {row['role']}, {row['health']}, {behind}{note}{waits}"


def _with_zone(columns: list[str], rows: list[dict[str, Any]]) -> list[str]:
    """Insert the column ``zone`` after the id, if any server has a zone."""
    return [columns[0], "zone", *columns[1:]] if any(row["zone"] for row in rows) else columns


def _print_table(columns: list[str], rows: list[dict[str, Any]]) -> None:
    click.echo("\n".join(table_lines(columns, rows)))
