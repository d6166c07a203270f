"""``rayft check``: verifies that ``cluster.yaml``, the coordination file and the hosts agree.

There are three checks, none of which changes anything. ``cluster.yaml`` is validated against Ray's
schema. Its hosts are compared with the coordination file that its start commands name. All hosts
are probed in parallel over ssh (``host_facts.py``). The output has a line for each host and one for
each problem.
"""

import importlib.util
import json
import os
import shlex
import subprocess
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import click
import yaml

from rayft.actors.base.config import Coordination, Member, load_coordination
from rayft.actors.base.errors import RayftError
from rayft.actors.launch.channel_ports import channel_port
from rayft.cli.deployment.host_environment import PYTHON_COMMAND, PYTHON_VERSION
from rayft.cli.deployment.host_facts import HostFacts, Problem, differences
from rayft.cli.deployment.hosts import Launch, Shell
from rayft.cli.subcommand import COMMAND_NAMES, Subcommand

PROBE_SECONDS_MAX = 60.0
_CLOSED = (
    "open it in the firewall for the cluster's hosts; otherwise queries take some milliseconds "
    "longer"
)


# --- The files ------------------------------------------------------------------------------------


def schema_problem(file: Path) -> str:
    """The error from validating the file against Ray's own JSON Schema, or ""."""
    import jsonschema

    ray = importlib.util.find_spec("ray")
    assert ray is not None and ray.origin is not None
    schema = Path(ray.origin).parent / "autoscaler" / "ray-schema.json"
    try:
        jsonschema.validate(yaml.safe_load(file.read_bytes()), json.loads(schema.read_text()))
    except jsonschema.ValidationError as error:
        place = ".".join(str(step) for step in error.absolute_path)
        return f"{place + ': ' if place else ''}{error.message}"
    except OSError:
        return ""  # skip the check: this version of Ray keeps its schema elsewhere
    return ""


def start_flags(launch: Launch, file: str) -> dict[str, str]:
    """Return the flags of the workers' ``rayft start`` command by name; a switch has no value.

    Raises ``RayftError`` if the workers do not run that command.
    """
    for command in launch.start:
        words = shlex.split(command)
        if "start" in words and os.path.basename(words[words.index("start") - 1]) in COMMAND_NAMES:
            flags = {}
            for word, following in zip(words, [*words[1:], ""], strict=True):
                name, equals, value = word.removeprefix("--").partition("=")
                if word.startswith("--"):
                    is_apart = not equals and not following.startswith("--")
                    flags[name.replace("-", "_")] = following if is_apart else value
            return flags
    raise RayftError(
        f"{file}: worker_start_ray_commands does not run rayft start. Use the line that "
        "rayft config writes."
    )


def _here(path: Path, mounts: Mapping[str, str]) -> Path:
    """Map a path on the hosts back to its local source file, according to ``file_mounts``."""
    for remote, local in mounts.items():
        there = Path(os.path.expanduser(remote))
        if path == there or there in path.parents:
            return Path(os.path.expanduser(local)) / path.relative_to(there)
    return path


def compare_files(launch: Launch, coordination: Coordination) -> list[str]:
    """List the disagreements about hosts between cluster.yaml and the coordination file."""
    found = []
    first = coordination.members[0]
    if launch.head != first.host:
        found.append(
            f"head_ip is {launch.head}, but server {first.server_id}, whose host is Ray's head, "
            f"is at {first.host}: use the same address in both files"
        )
    started = {launch.head, *launch.workers}
    found += [
        f"server {member.server_id} is at {member.host}, which is neither head_ip nor one of "
        "worker_ips: it would never be started"
        for member in coordination.members
        if member.host not in started
    ]
    servers = {m.host for m in coordination.members}
    found += [
        f"{host} is to be started, but no server is at that address: add one to the coordination "
        "file, or remove the host"
        for host in (launch.head, *launch.workers)
        if host not in servers
    ]
    return found


# --- The hosts ------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class _ProbeResult:
    """The result of probing a host: its facts, or the reason for the failure."""

    member: Member
    facts: HostFacts | None
    failure: str = ""


def _ports(coordination: Coordination, chosen: str | None, member: Member) -> list[tuple[str, int]]:
    """The hosts and channel ports at which a server must reach the others."""
    others = [other for other in coordination.members if other is not member]
    return [(o.host, int(chosen) if chosen else channel_port(o.rpc_port)) for o in others]


def _look(
    launch: Launch, member: Member, directory: str, ports: Sequence[tuple[str, int]]
) -> _ProbeResult:
    shell = Shell(member.host, launch.user, launch.key)

    def run(command: str, program: str) -> str:
        return shell.run(command, given=program, seconds=PROBE_SECONDS_MAX)

    try:
        facts = HostFacts.ask(run, [member.host], directory, ports, PYTHON_COMMAND)
    except (RayftError, subprocess.TimeoutExpired) as error:
        return _ProbeResult(member, None, str(error))
    # Without rayft, the host's own python3 is of no interest.
    return _ProbeResult(member, facts if facts.rayft else replace(facts, python=facts.setup_python))


def _python_problems(facts: HostFacts, *, installs: bool) -> list[Problem]:
    """What a host lacks for this version of rayft. ``ray up`` replaces no environment."""
    if facts.python.startswith(f"{PYTHON_VERSION}."):
        return []
    if facts.rayft:
        text = (
            f"its environment has Python {facts.python}, and this version of rayft needs "
            f"{PYTHON_VERSION}: make a new environment, as docs/guides/maintenance.md says"
        )
        return [Problem(text, fatal=installs)]
    text = f"it lacks {PYTHON_COMMAND}, which the setup commands of rayft config fetch"
    return [Problem(text, fatal=False)]


def compare_hosts(
    found: Sequence[tuple[Member, HostFacts]], *, installs: bool, replaces: bool = False
) -> dict[int, list[Problem]]:
    """Return the problems by server id. The other hosts are compared with the first one.

    ``installs`` says that ``ray up`` will install rayft, so a host that lacks it is not reported.
    With ``replaces``, a host's server may have another id than the file says.
    """
    problems: dict[int, list[Problem]] = {}
    if not found:
        return problems
    for member, facts in found:
        problems[member.server_id] = _python_problems(facts, installs=installs)
    if installs:
        ready = (facts for _, facts in found if facts.rayft)
        model = next(ready, replace(found[0][1], ray="to come", rayft="to come"))
        found = [
            (m, f if f.rayft else replace(f, ray=model.ray, rayft=model.rayft, token=model.token))
            for m, f in found
        ]
    first_member, first = found[0]
    clusters = {m.server_id: f.directories.get(f"server_{m.server_id}", "") for m, f in found}
    if replaces:
        for member, facts in found:
            ids = (cluster for cluster in facts.directories.values() if cluster)
            clusters[member.server_id] = clusters[member.server_id] or next(ids, "")
    known = next((c for c in clusters.values() if c), "")
    seen = {member.host for member, _ in found}
    for member, facts in found:
        mine = problems[member.server_id]
        if member is not first_member:
            mine += differences(first, facts)
        mine += [
            Problem(f"it cannot reach {place}: {_CLOSED}", fatal=False)
            for place in facts.unreachable
            if place.split()[0] in seen  # ignore the ports of hosts that are down
        ]
        if not facts.addresses:
            text = f"{member.host} leads to a host whose own address is another one (NAT?): "
            mine.append(Problem(text + "use the host's own address"))
        cluster = clusters[member.server_id]
        if cluster and cluster != known:
            text = f"its data directory belongs to another cluster ({cluster}, not {known})"
            mine.append(
                Problem(
                    f"{text}: move the directory away, or choose another --durability_directory"
                )
            )
        others = sorted(set(facts.directories) - {f"server_{member.server_id}"})
        if others and not (cluster or replaces):
            text = f"there is data of {', '.join(others)} and none of server {member.server_id}"
            mine.append(
                Problem(f"{text}: check that each address is listed with the right server id")
            )
    return problems


# --- The command ----------------------------------------------------------------------------------


@click.command(cls=Subcommand)
@click.argument("file", default="cluster.yaml")
def check(file: str) -> None:
    """Check that FILE, the coordination file and the hosts agree. Changes nothing."""
    path = Path(os.path.expanduser(file))
    launch = Launch.read(path)
    flags = start_flags(launch, file)
    remote = Path(os.path.expanduser(flags.get("coordination_config_file", "")))
    # The local paths in ``file_mounts`` are relative to the file.
    os.chdir(path.resolve().parent)
    local = _here(remote, launch.file_mounts)
    coordination = load_coordination(local, gaps=True)
    wrong = schema_problem(Path(path.name))
    problems = ([f"{file}: {wrong}"] if wrong else []) + compare_files(launch, coordination)
    for problem in problems:
        click.echo(problem)
    directory = flags.get("durability_directory", "rayft_data")

    def look(member: Member) -> _ProbeResult:
        ports = _ports(coordination, flags.get("channel_port"), member)
        return _look(launch, member, directory, ports)

    with ThreadPoolExecutor(len(coordination.members)) as pool:
        seen = list(pool.map(look, coordination.members))
    if _tell(seen, installs=bool(launch.setup), replaces="replace_if_empty" in flags) or problems:
        raise click.exceptions.Exit(1)
    click.echo("all is well")


def _tell(seen: Sequence[_ProbeResult], *, installs: bool, replaces: bool) -> bool:
    """Print each host with its problems, and return whether any of them is fatal."""
    there = [(s.member, s.facts) for s in seen if s.facts is not None]
    problems = compare_hosts(there, installs=installs, replaces=replaces)
    fatal = False
    for one in seen:
        name = f"server {one.member.server_id}, {one.member.host}"
        if one.facts is None:
            click.echo(f"{name}: cannot be checked: {one.failure}")
            fatal = True
            continue
        facts: dict[str, Any] = {
            "Ray": one.facts.ray,
            "Python": one.facts.python,
            "rayft": one.facts.rayft,
        }
        click.echo(f"{name}: " + ", ".join(f"{k} {v or 'missing'}" for k, v in facts.items()))
        for problem in problems[one.member.server_id]:
            click.echo(f"  {problem}")
            fatal = fatal or problem.fatal
    return fatal
