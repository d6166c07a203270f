"""``rayft recover``: recovers a cluster that has permanently lost a majority of its servers,
or whose log has an entry that no server can apply.

The command changes one data directory, and refuses while that one's cluster works. It shows the
directory's state, explains what may be lost, and changes nothing until the operator types the
cluster's id. Exit status: 0 done; 1 not done; 2 called wrongly.
"""

import json
import re
from datetime import UTC, datetime
from pathlib import Path

import click

from rayft.actors.base.addresses import ServerLocation
from rayft.actors.base.group_places import group_directories
from rayft.actors.database.state_machine.recovery import Findings, Recovery
from rayft.actors.database.storage.catalog_file import stored_catalog
from rayft.cli.recovery_peers import find_peers
from rayft.cli.subcommand import Subcommand
from rayft.graph.errors import CorruptionError

DANGERS = """\
Do this only if a majority of these servers is permanently lost, or if none can apply a log entry.
None of them may be running.

  * Acknowledged writes that never reached this server are lost. If several directories have
    survived, use the one with the highest last term and, among equals, the highest last index.
  * Writes at the end of this log that were never acknowledged become part of the data.
  * The other servers can never come back, because this one gets a new cluster id. Their data
    cannot be merged. Delete their directories, and add new servers under new ids.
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
def recover(
    directory: Path, confirmed: str | None, before_entry: int | None, is_copy: bool
) -> None:
    """Turn DIRECTORY, the data directory of a stopped server, into a cluster of one server.

    Use this only if a majority of the cluster's servers is permanently lost, or if no server can
    apply an entry of the log. The command refuses while it can reach a majority.
    """
    group = _group_of(directory)
    recovery = Recovery(directory, _server_id(directory), before_entry)
    try:
        found = recovery.look()
        click.echo(_described(directory, found))
        if not found.interrupted:
            is_copy = is_copy or _check_peers(directory, group, found)
            if before_entry:
                changes = recovery.discarded()
                click.echo(f"DISCARDED     the log entries {before_entry} to {found.last_index}")
                for databases, count in changes.items():
                    click.echo(f"              changes of {databases}: {count:,}")
            click.echo("\n" + (OF_COPIES if is_copy else DANGERS))
            if _has_groups(directory):
                click.echo(OF_GROUPS)
            _ask(found.cluster_id or "none", confirmed)
        cluster_id = recovery.run(datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ"), is_copy=is_copy)
    except CorruptionError as error:
        raise click.ClickException(str(error)) from error
    finally:
        recovery.close()
    if group:
        click.echo(_done_in_group(found.server_id, group))
    else:
        click.echo(_done(found.server_id, cluster_id))
    for name in recovery.damaged:
        click.echo(f"The database '{name}' is damaged here. Restore a backup of it, or drop it.")


def _check_peers(directory: Path, group: int, found: Findings) -> bool:
    """Refuse if the cluster works, unless the directory is a copy; return whether it is one."""
    peers = find_peers(directory.resolve() if group else directory.absolute(), group, found)
    running = ", ".join(map(str, peers.running))
    click.echo(f"running       {running or 'no other server was reached'}")
    if peers.has_original:
        return True
    if peers.is_working:
        raise click.ClickException(
            f"This cluster still has a majority: the servers {running} were reached. A recovery "
            "would split it into two that both take writes. Nothing was changed. Start this server "
            "again, or replace it (rayft replace-server). If the others cannot elect a leader, "
            "stop them first. To make a separate cluster of a copy, add --copy."
        )
    if peers.recovered:
        raise click.ClickException(
            f"This cluster has been recovered already, and runs on server {peers.recovered[0]}. A "
            "second recovery would lack its writes. Nothing was changed. Add this host to that "
            "cluster with an empty directory, or stop that cluster first. To make a separate "
            "cluster of this directory, add --copy."
        )
    if peers.unknown:
        raise click.ClickException(
            f"This cluster may still have a majority: {', '.join(peers.unknown)} accepted a "
            "connection, but gave no answer. Nothing was changed. Run this command with the token "
            "and the TLS variables of the server, or stop what listens there. To make a separate "
            "cluster of a copy, add --copy."
        )
    return False


def _group_of(directory: Path) -> int:
    """The number of the Raft group to which a data directory belongs."""
    named = re.fullmatch(r"group_(\d+)", directory.resolve().parent.name)
    return int(named[1]) if named and _has_groups(directory) else 0


def _has_groups(directory: Path) -> bool:
    """Whether a data directory belongs to a cluster with more than one Raft group."""
    own = directory.resolve()
    first = own.parent.parent / own.name
    is_further = first.is_dir() and own in group_directories(first).values()
    return is_further or bool(stored_catalog(own).further or group_directories(own))


def _server_id(directory: Path) -> int:
    """The server id that a data directory's identity file names, unchecked."""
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
    answer = confirmed
    if answer is None:
        answer = click.prompt(f"Type the cluster's id ({cluster_id}) to continue", default="")
    if answer.strip() != cluster_id:
        raise click.ClickException(
            f"'{answer}' is not the id of this cluster, {cluster_id}. Nothing was changed."
        )


def _done(server_id: int, cluster_id: str) -> str:
    return (
        f"Done. Server {server_id} is the only member of the new cluster {cluster_id}.\n"
        f"Start it with rayft --server_id {server_id} --join and a coordination file that "
        "has only\nits own entry. Then add servers, with new ids and empty directories: "
        "rayft add-server.\nThe old files are in before-recovery-*, in its directory."
    )


def _done_in_group(server_id: int, group: int) -> str:
    return (
        f"Done. Server {server_id} is the only member of group {group}.\n"
        f"Start its host as before. Then add servers: rayft add-server --group {group}.\n"
        "The old files are in before-recovery-*, in its directory."
    )
