"""``rayft recover``: turns one server's data into a new cluster, after a disaster.

It is for a cluster that has permanently lost a majority of its servers, or whose log has an entry
that no server can apply.

The command changes one data directory. It refuses while that one's cluster works, and while it can
reach newer data (``hosts/recovery_check.py``). It shows the state of the directory and of the other
members, explains what may be lost, and changes nothing until the operator types the cluster's id.
Exit status: 0 done; 1 not done; 2 called wrongly.
"""

import json
import re
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import click

from rayft.actors.base.addresses import ServerLocation
from rayft.actors.base.group_places import first_directory, group_directories
from rayft.actors.database.hosts.diagnosis import diagnose
from rayft.actors.database.hosts.log_reports import read_log, remember_origin
from rayft.actors.database.hosts.next_step import member_text
from rayft.actors.database.hosts.recovery_check import RecoveryCheck, check_recovery
from rayft.actors.database.hosts.report import HostReport
from rayft.actors.database.hosts.states import State
from rayft.actors.database.state_machine.recovery import Findings, Recovery
from rayft.actors.database.storage.catalog_file import stored_catalog
from rayft.cli.local_reports import local_reports
from rayft.cli.subcommand import Subcommand
from rayft.graph.errors import CorruptionError

DANGERS = """\
Do this only if a majority of these servers is permanently lost, or if none can apply a log entry.
None of them may be running.

  * Acknowledged writes that never reached this server are lost. A host that does not answer may
    have some: if it can still be started, start it, and run this command again.
  * Writes at the end of this log that were never acknowledged become part of the data.
  * The other servers can never come back, because this one gets a new cluster id. Their data
    cannot be merged. Move their directories away, and add new servers under new ids.
  * Old bookmarks of clients may be ahead of the new log: restart the clients.
"""
OF_COPIES = """\
This copy becomes a separate cluster. It gets no later writes of the old one, and their data cannot
be merged. Start it with a coordination file that names none of the old cluster's hosts.
"""
OF_GROUPS = """\
This cluster has several groups, and this recovers only the group of this directory.

  * Recover each other group that has lost its majority, too: DATA/group_G/server_N, and
    DATA/server_N for the first. Keep the directories of all groups that still have one.
  * If the first group has lost changes of users or databases that other groups have, or a group
    has lost a part of a move, back up each database, and restore them into a new cluster.
"""


@click.command(cls=Subcommand, aborted="Nothing was changed.")
@click.argument("directory", type=click.Path(path_type=Path, file_okay=False))
@click.option(
    "--yes-lose-data",
    "confirmed",
    metavar="CLUSTER_ID",
    help="Do not ask for confirmation. CLUSTER_ID is the id that this command shows.",
)
@click.option(
    "--before-entry",
    type=click.IntRange(min=1),
    metavar="INDEX",
    help="Discard the log entry with this index, and all later ones. A server that cannot apply "
    "an entry names its index.",
)
@click.option(
    "--copy",
    "is_copy",
    is_flag=True,
    help="DIRECTORY is to become a separate cluster, while its old one goes on.",
)
@click.option(
    "--discard-newer",
    "discards",
    metavar="ENTRIES",
    default="",
    help="Go on although another host has newer data, which is lost. ENTRIES is the number of log "
    "entries that this command shows when it refuses.",
)
def recover(
    directory: Path, confirmed: str | None, before_entry: int | None, is_copy: bool, discards: str
) -> None:
    """Turn DIRECTORY, the data directory of a stopped server, into a cluster of one server.

    Use this only if a majority of the cluster's servers is permanently lost, or if no server can
    apply an entry of the log. rayft status names the host on which to run it. The command refuses
    while it can reach a majority, or a host with newer data.
    """
    group = _group_of(directory)
    recovery = Recovery(directory, _server_id(directory), before_entry)
    try:
        found = recovery.look()
        click.echo(_described(directory, found))
        if not found.interrupted:
            check = partial(_check_hosts, directory, group, found, discards, before_entry or 0)
            is_copy = is_copy or check(shows=True).is_copy
            if before_entry:
                changes = recovery.discarded()
                click.echo(f"DISCARDED     the log entries {before_entry} to {found.last_index}")
                for databases, count in changes.items():
                    click.echo(f"              changes of {databases}: {count:,}")
            click.echo("\n" + (OF_COPIES if is_copy else DANGERS))
            if _has_groups(directory):
                click.echo(OF_GROUPS)
            _ask(found.cluster_id or "none", confirmed)
            if confirmed is None and not is_copy:  # hosts may have come back during the prompt
                is_copy = check(shows=False).is_copy
        origin = read_log(directory, found.server_id, group)
        cluster_id = recovery.run(datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ"), is_copy=is_copy)
        if not found.interrupted:
            remember_origin(directory, origin)
        # This precedes the release of the lock, at which a refused host and its container end.
        if group:
            click.echo(_done_in_group(found.server_id, group))
        else:
            click.echo(_done(found.server_id, cluster_id, is_copy=is_copy))
        for name in recovery.damaged:
            click.echo(
                f"The database '{name}' is damaged here. Restore a backup of it, or drop it."
            )
    except CorruptionError as error:
        raise click.ClickException(str(error)) from error
    finally:
        recovery.close()


def _check_hosts(
    directory: Path, group: int, found: Findings, discards: str, before_entry: int, *, shows: bool
) -> RecoveryCheck:
    """Ask the other hosts, and raise if they forbid the recovery. ``shows`` prints their states."""
    if not found.cluster_id:
        return RecoveryCheck()
    path = directory.resolve() if group else directory.absolute()
    own = read_log(path, found.server_id, group)
    reports = local_reports(first_directory(path, group).parent, own)
    # The directory may have any name, and then is none of those that were found beside it.
    diagnosis = diagnose(
        [*reports, HostReport("", State.STOPPED, logs=(own,))], own.cluster_id, group
    )
    check = check_recovery(diagnosis, own, discards, before_entry)
    if shows:
        others = [one for one in diagnosis.members if one.server_id != found.server_id]
        for member in others:
            head = "the others" if member is others[0] else ""
            click.echo(f"{head:13} server {member.server_id} {member_text(member)}")
        for loss in check.discarded:
            click.echo(f"DISCARDED     {loss}")
    if check.refusal:
        raise click.ClickException(check.refusal)
    return check


def _group_of(directory: Path) -> int:
    """Return the number of the Raft group to which a data directory belongs."""
    named = re.fullmatch(r"group_(\d+)", directory.resolve().parent.name)
    return int(named[1]) if named and _has_groups(directory) else 0


def _has_groups(directory: Path) -> bool:
    """Whether a data directory belongs to a cluster with more than one Raft group."""
    own = directory.resolve()
    first = own.parent.parent / own.name
    is_additional = first.is_dir() and own in group_directories(first).values()
    return is_additional or bool(stored_catalog(own).additional_groups or group_directories(own))


def _server_id(directory: Path) -> int:
    """Read the server id from a data directory's identity file, without checking it."""
    file = directory / "identity.json"
    try:
        return int(json.loads(file.read_text("utf-8"))["server_id"])
    except FileNotFoundError:
        raise click.ClickException(
            f"{directory} is not a data directory of rayft: it has no identity.json. Name the "
            "directory of one server, such as rayft_data/server_1."
        ) from None
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise click.ClickException(f"{file} cannot be read: {error}") from error


def _described(directory: Path, found: Findings) -> str:
    lines = [
        f"directory     {directory}",
        f"server        {found.server_id}",
        f"cluster       {found.cluster_id or 'none: it has never applied an entry'}",
    ]
    if found.interrupted:
        lines.append("A recovery of this directory was interrupted. It is finished now.")
        return "\n".join(lines)
    snapshot = f"up to index {found.snapshot.index}" if found.snapshot.index else "none"
    lines += [
        f"term          {found.term}, voted for {found.vote or 'nobody'}",
        f"snapshot      {snapshot}",
        f"log           {found.entries} entries, the last one {found.last_index} of term "
        f"{found.last_term}",
    ]
    if found.torn_bytes:
        lines.append(f"              and {found.torn_bytes} bytes of a write that did not complete")
    if found.damage:
        lines.append(f"DAMAGE        {found.damage}: all later writes are lost")
    if found.membership is None:
        lines.append("members       as in the coordination file")
        return "\n".join(lines)
    for member in found.membership.members:
        place = ServerLocation.of(member.address).address or "-"
        head = "members" if member is found.membership.members[0] else ""
        lines.append(f"{head:13} {member.server_id} {member.role.name.lower()} {place}")
    return "\n".join(lines)


def _ask(cluster_id: str, confirmed: str | None) -> None:
    """Require the cluster's id as a confirmation, from the flag or at a prompt."""
    answer = confirmed
    if answer is None:
        answer = click.prompt(f"Type the cluster's id ({cluster_id}) to continue", default="")
    if answer.strip() != cluster_id:
        raise click.ClickException(
            f"'{answer}' is not the id of this cluster, {cluster_id}. Nothing was changed."
        )


def _done(server_id: int, cluster_id: str, *, is_copy: bool) -> str:
    alone = f"rayft --server_id {server_id} --join and a coordination file with only its own entry"
    start = f"Start it with {alone}." if is_copy else f"Start its host as before, or with {alone}."
    return (
        f"Done. Server {server_id} is the only member of the new cluster {cluster_id}.\n{start}\n"
        "Then add servers, with new ids and empty directories: rayft add-server. On a host of the "
        "old cluster, rayft status names the commands.\n"
        "The old files are in before-recovery-*, in its directory."
    )


def _done_in_group(server_id: int, group: int) -> str:
    return (
        f"Done. Server {server_id} is the only member of group {group}.\n"
        f"Start its host as before. Then add servers: rayft add-server --group {group}.\n"
        "The old files are in before-recovery-*, in its directory."
    )
