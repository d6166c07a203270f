"""``rayft forget-refusal``: deletes the files that keep a stopped host from starting.

A host stores why it was refused, its cluster's name, and which hosts have had data. These records
keep it from serving outdated or foreign data. An operator who knows better removes them with this
command, which locks the data directories, and removes all records or none.

Exit status: 0 done; 1 not done; 2 called wrongly.
"""

import os
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

import click

from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.base.group_places import group_directories
from rayft.actors.database.hosts.directories import ids_of_directories
from rayft.actors.database.hosts.hint_files import HOLDERS_FILE
from rayft.actors.database.storage.data_directory import DataDirectory, is_rolled_back
from rayft.actors.database.storage.disk import sync_directory
from rayft.actors.database.storage.start_records import NAME_FILE, REFUSAL_FILE
from rayft.cli.subcommand import Subcommand

_FORGOTTEN = ".forgotten"  # the suffix of a record that is being removed
_SUBJECTS = {
    REFUSAL_FILE: "a refusal",
    NAME_FILE: "the cluster's name",
    HOLDERS_FILE: "which hosts have had data",
}


@click.command(cls=Subcommand)
@click.argument("directory", type=click.Path(path_type=Path, exists=True, file_okay=False))
def forget_refusal(directory: Path) -> None:
    """Make a stopped or refused host forget its refusals, its cluster's name, and who had data.

    DIRECTORY is its durability directory, or one server's. A majority of such hosts may then serve
    outdated data. A removed or rolled-back directory stays refused.
    """
    is_server = DataDirectory.holds_identity(directory)
    firsts = [directory / f"server_{one}" for one in ids_of_directories(directory)]
    if is_server:
        firsts.append(directory)
    servers = [one for first in firsts for one in (first, *group_directories(first).values())]
    files = [one / name for one in servers for name in (REFUSAL_FILE, NAME_FILE)]
    files = [one for one in (*files, directory / HOLDERS_FILE) if one.exists()]
    if not files:
        raise click.ClickException(f"{directory} has no record of a refusal. Nothing was changed.")
    try:
        with ExitStack() as locks:
            for server in servers:
                locks.callback(os.close, DataDirectory.lock(server))
            _remove_all(files)
            for file in files:
                click.echo(f"{file.parent} has forgotten {_SUBJECTS[file.name]}.")
            for server in filter(is_rolled_back, servers):
                click.echo(
                    f"{server} was rolled back or has forked, and stays refused. rayft status "
                    "says how to replace it."
                )
    except (DirectoryRefused, OSError) as error:
        raise click.ClickException(f"{str(error).rstrip('.')}. Nothing was changed.") from error


def _remove_all(files: Sequence[Path]) -> None:
    """Remove all of the files, or else none. Raises ``OSError``."""
    with ExitStack() as undo:
        for file in files:
            undo.callback(file.rename(file.with_suffix(_FORGOTTEN)).rename, file)
            sync_directory(file.parent)
        undo.pop_all()
    for file in files:
        with suppress(OSError):  # nothing reads such a file
            file.with_suffix(_FORGOTTEN).unlink()
