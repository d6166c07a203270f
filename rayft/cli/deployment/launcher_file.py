"""``rayft config``: generates the ``cluster.yaml`` for ``ray up`` from the coordination file.

The file is meant to be read, edited and kept, so it comes from a template with comments. A test
checks that the repository's own ``cluster.yaml`` equals the output for three hosts.

Each new cluster gets a name of its own, so that its hosts join no other. Its hosts store that name,
so a file that is written anew keeps it.
"""

import json
import secrets
import shlex
import shutil
from contextlib import suppress
from pathlib import Path

import click

from rayft.actors.base.config import (
    Coordination,
    Member,
    is_loopback,
    load_coordination,
    load_raft,
)
from rayft.actors.base.errors import RayftError
from rayft.actors.base.output_paths import check_no_database, unfinished_name
from rayft.actors.launch.options import parse
from rayft.cli.deployment.host_check import start_flags
from rayft.cli.deployment.host_environment import PYTHON_VERSION
from rayft.cli.deployment.hosts import FILES, REPLACING_SOURCE, UPLOAD, Launch
from rayft.cli.subcommand import Subcommand

# The hosts of the repository's own cluster.yaml.
SAMPLE = Coordination(tuple(Member(number, f"10.0.0.{number}", 7001) for number in (1, 2, 3)))

_TEMPLATE = """\
# {count} hosts of your own, one server of the database on each:
#
#     ray up cluster.yaml       start it, or add what is missing; what runs is left alone
#     ray down cluster.yaml     stop it; the data stays
#     rayft check         is everything as this file says?
#
# This machine needs Ray ("pip install ray"), rsync, and ssh to the first host; that one needs ssh
# to the others. Made by "rayft config {coordination}": when the servers change there, make
# it anew, or correct the addresses here.

cluster_name: {name}

provider:
  type: local
  head_ip: {head}
  worker_ips: [{workers}]

auth:
  ssh_user: {user}
  {key}

# This directory, on every host.
file_mounts:
  {mount}: .

rsync_exclude: [".git", ".venv", "__pycache__", "/rayft_data", "/tests", "/benchmarks"]

{setup}

# On every host the same: the server that {coordination} has for its address, in the
# background, and again whenever that host boots (--at-boot: a line in the crontab of ssh_user).
worker_start_ray_commands:
  - >-
    {start}

head_start_ray_commands:
  - echo 'rayft starts Ray by itself; no "ray start --autoscaling-config" is needed'
  # The first administrator, as name:password; drawn here unless you have put such a file into this
  # directory. Once the cluster has users it does not matter any more.
  - >-
    test -s ~/rayft/files/administrator || (umask 077 &&
    echo "neo4j:$(head -c 15 /dev/urandom | base64 | tr /+ xy)" > ~/rayft/files/administrator)
  - >-
    {start}
  - rayft start-workers
  - echo 'log on as the file ~/rayft/files/administrator on this host says'
"""

_MAKE_ENVIRONMENT = "python3 ~/rayft/files/rayft/cli/deployment/host_environment.py"
_INSTALL = """\
# Ray deletes no old files. So its copy moves on to ~/rayft/files, and replaces the source there.
initialization_commands:
  - >-
    test ! -d ~/rayft/upload || {{ rsync -a ~/rayft/upload/ ~/rayft/files/
    {replacing}
    && rm -rf ~/rayft/upload; }}

# A host without Python {version} fetches it. Leave this out if rayft is installed already, and
# "ray" and "rayft" are found in a login shell.
setup_commands:
  - >-
    test -x ~/rayft/venv/bin/pip ||
    {make_environment} ~/rayft/venv
  - ~/rayft/venv/bin/pip install --quiet --upgrade ~/rayft/files
  - >-
    grep -qs rayft/venv ~/.bashrc ||
    echo 'export PATH="$HOME/rayft/venv/bin:$PATH"' >> ~/.bashrc"""
_INSTALLED = """\
# rayft is installed on every host: "ray" and "rayft" are found in a login shell.
setup_commands: []"""


def cluster_yaml(
    coordination: Coordination,
    file: str = "coordination.json",
    raft_file: str = "raft.json",
    *,
    name: str = "",
    user: str = "ubuntu",
    key: str = "",
    installed: bool = False,
    python: str = "",
) -> str:
    """The text of a cluster.yaml. ``installed`` says that the hosts have rayft already."""
    hosts = list(dict.fromkeys(m.host for m in coordination.members))
    start = (
        "rayft start --at-boot\n"
        f"    --coordination_config_file=~/rayft/files/{file}\n"
        f"    --raft_config_file=~/rayft/files/{raft_file}\n"
        "    --durability_directory=~/rayft/data\n"
        "    --bolt_address=0.0.0.0\n"
        "    --auth_enabled --auth_administrator_file=~/rayft/files/administrator"
    )
    if name:
        start += f"\n    --cluster_name={name}"
    if coordination.is_changed:
        start += "\n    --join"  # so a host with an empty disk never bootstraps a second cluster
    install = _INSTALL.format(
        replacing=shlex.join(REPLACING_SOURCE),
        version=PYTHON_VERSION,
        make_environment=f"{shlex.quote(python)} -m venv" if python else _MAKE_ENVIRONMENT,
    )
    return _TEMPLATE.format(
        count=len(hosts),
        coordination=file,
        name=json.dumps(name) if name else "rayft",
        head=hosts[0],
        workers=", ".join(hosts[1:]),
        user=user,
        key=f"ssh_private_key: {key}" if key else "# ssh_private_key: ~/.ssh/id_ed25519",
        mount=FILES if installed else UPLOAD,
        setup=_INSTALLED if installed else install,
        start=start,
    )


@click.command(cls=Subcommand)
@click.argument("coordination", default="coordination.json")
@click.option(
    "--raft", default="raft.json", show_default=True, help="File with the settings of Raft."
)
@click.option(
    "--output",
    default="cluster.yaml",
    show_default=True,
    help="File to write; - for standard output.",
)
@click.option("--force", is_flag=True, help="Replace the file if it exists.")
@click.option(
    "--name", default="", help="Name of the cluster. By default, it is kept, or generated."
)
@click.option("--ssh-user", default="ubuntu", show_default=True, help="User name for ssh.")
@click.option(
    "--ssh-private-key", default="", help="Private key for ssh. By default, ssh chooses one."
)
@click.option("--installed", is_flag=True, help="Do not install rayft: the hosts have it already.")
@click.option(
    "--python",
    default="",
    help="Python with which a new host installs rayft. By default, it is found or fetched.",
)
def config(
    coordination: str,
    raft: str,
    output: str,
    force: bool,
    name: str,
    ssh_user: str,
    ssh_private_key: str,
    installed: bool,
    python: str,
) -> None:
    """Write a cluster.yaml for "ray up": one server on each host of COORDINATION."""
    found = load_coordination(coordination, gaps=True)
    _check_hosts(found, coordination)
    for file in (coordination, raft):
        if Path(file).is_absolute() or ".." in Path(file).parts:
            raise click.ClickException(
                f"{file} is outside of this directory, and only this directory is copied to the "
                "hosts. Run this command where both files are."
            )
    load_raft(raft)
    if name:
        server = "--server_id=1", f"--coordination_config_file={coordination}"
        parse([*server, f"--cluster_name={name}"])  # it exits if the name is not valid
    text = cluster_yaml(
        found,
        coordination,
        raft,
        name=name or _default_name(found, Path("cluster.yaml" if output == "-" else output)),
        user=ssh_user,
        key=ssh_private_key,
        installed=installed,
        python=python,
    )
    if output == "-":
        click.echo(text, nl=False)
        return
    if Path(output).exists() and not force:
        raise click.ClickException(f"{output} exists already: add --force to replace it")
    try:
        check_no_database(Path(output))
    except FileExistsError as error:
        raise click.ClickException(str(error)) from None
    _write_whole(Path(output), text)
    click.echo(f"{output}: {len(found.members)} hosts. Start them: ray up {output}")
    if found.is_changed:
        click.echo(
            "These ids are those of an existing cluster, so a new server waits until it is added. "
            "For a new cluster, number the servers from 1 on."
        )


def _write_whole(file: Path, text: str) -> None:
    """Write a file. If that fails, an earlier one stays as it was, with its cluster's name."""
    if file.exists() and not file.is_file():  # such as /dev/stdout
        file.write_text(text, "utf-8")
        return
    target = file.resolve()
    new = target.with_name(unfinished_name(target.name))
    try:
        new.write_text(text, "utf-8")
        if target.exists():
            shutil.copymode(target, new)
        new.replace(target)
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(file)) from None
    finally:
        new.unlink(missing_ok=True)


def _default_name(coordination: Coordination, earlier: Path) -> str:
    """The name that an earlier file gives to one of these hosts, or one for a new cluster.

    An existing cluster may have no name. Hosts that are given none keep the one that they have.
    """
    with suppress(RayftError, ValueError):
        launch = Launch.read(earlier)
        is_sample = earlier.read_bytes().splitlines() == cluster_yaml(SAMPLE).encode().splitlines()
        hosts = {member.host for member in coordination.members}
        if not is_sample and hosts & {launch.head, *launch.workers}:
            return start_flags(launch, str(earlier)).get("cluster_name", "")
    return "" if coordination.is_changed else f"rayft-{secrets.token_hex(3)}"


def _check_hosts(coordination: Coordination, file: str) -> None:
    """Refuse loopback addresses, and several servers on one host."""
    hosts = [m.host for m in coordination.members]
    if any(is_loopback(host) for host in hosts):
        raise click.ClickException(
            f"{file} has loopback addresses, which other hosts cannot reach. Write the addresses "
            "of your hosts there, such as 10.0.0.1, with one server on each."
        )
    twice = sorted({host for host in hosts if hosts.count(host) > 1})
    if twice:
        raise click.ClickException(
            f"{file} has several servers on {twice[0]}, which would all stop with that host. "
            "Give each server a host of its own."
        )
