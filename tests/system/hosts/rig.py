"""The rig: a set of namespaces for each host, whose first process is ``sshd``.

The network is that of ``tests/system/nemesis/network.py``: a network namespace for each host,
cables to one bridge, and a bad wire beside them. Here each host also gets mounts, process ids, a
name and shared memory of its own. Killing the first process of its process ids kills all of them at
once, which, once its cable is gone, is a power cut: nobody is told anything. (What was written and
not synced survives, as the machine's page cache does.)

What must go when the tests go: a host's first process is killed by the kernel when the ``unshare``
that waits for it dies, and that one when the tests do. Mounts are made in namespaces that live as
long as these processes. Network namespaces have names; the next rig removes what is left of them.
"""

import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterable, Mapping
from contextlib import ExitStack
from functools import partial
from glob import glob
from itertools import permutations
from pathlib import Path
from types import TracebackType

from rayft.actors.platform.prctl import end_with_parent
from tests.system.cluster.running import ROOT, Command, Place, eventually
from tests.system.nemesis import network
from tests.system.nemesis.network import Network
from tests.system.nemesis.wire import Link

__all__ = ["Host", "Rig", "why_not"]

CLIENT = 100  # the number of the host on which clients are
HOME = "/home/rayft"  # of root, on every host
USER, USER_ID = "ubuntu", 61000  # of every host; has only the system's programs
RUN_SECONDS = 600.0
SLEPT_SECONDS = 86_400
_TOOLS = {
    "sshd": "openssh-server",
    "ssh": "openssh-client",
    "rsync": "rsync",
    "unshare": "util-linux",
    "nsenter": "util-linux",
}
_SYSTEM = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_FAKETIME = "faketime/libfaketime.so.1"

# What a host does when it is switched on, in its own namespaces. Arguments: its name, its disk, the
# directory with what all hosts have in common, and those that must stay where they are.
_BOOT = """
set -e
name=$1 disk=$2 common=$3; shift 3
hostname "$name"
mount -t tmpfs -o mode=755 tmpfs /run
mkdir -p /run/sshd /run/rig /run/disk /run/kept
mount --bind "$common" /run/rig
mount --bind "$disk" /run/disk
for place; do mkdir -p "/run/kept$place"; mount --bind "$place" "/run/kept$place"; done
mount -t tmpfs -o mode=1777 tmpfs /dev/shm
mount -t tmpfs -o mode=1777 tmpfs /tmp
mount --bind /run/disk /home
for place; do mkdir -p "$place"; mount --bind "/run/kept$place" "$place"; done
for file in hosts passwd; do mount --bind "/run/rig/$file" "/etc/$file"; done
cd /
exec "$(command -v sshd)" -D -e -f "/run/rig/$name.sshd"
"""
_SSHD = """
HostKey /run/rig/key
AuthorizedKeysFile /run/rig/key.pub
PidFile none
UsePAM no
StrictModes no
PermitRootLogin yes
PasswordAuthentication no
MaxStartups 100
SetEnv {environment}
Subsystem sftp internal-sftp
Match User {user}
  SetEnv {system}
"""
_SSH = """
Host *
  IdentityFile /run/rig/key
  StrictHostKeyChecking no
  UserKnownHostsFile /dev/null
  LogLevel ERROR
"""


def why_not(*, clocks: bool = False) -> str:
    """Why this machine cannot have such hosts; empty if it can.

    ``clocks``: hosts whose clocks differ are wanted.
    """
    reason = network.why_not()
    if reason:
        return reason
    for tool, package in _TOOLS.items():
        if shutil.which(tool, path=_search()) is None:
            return f"needs the command {tool} (package {package})"
    if clocks and not _faketime():
        return "hosts with clocks of their own need the library libfaketime"
    return ""


def _faketime() -> str:
    places = [*os.environ.get("LD_LIBRARY_PATH", "").split(":"), *glob("/usr/lib/*-linux-gnu*")]
    # The directory of the library may be listed itself, or the one above it.
    found = [Path(p) / name for p in places if p for name in (_FAKETIME, Path(_FAKETIME).name)]
    return next((str(path) for path in found if path.exists()), "")


def _system() -> dict[str, str]:
    """Variables with which programs of the system run, also those that are not installed in it."""
    tools = [shutil.which(tool, path=_search()) for tool in _TOOLS]
    elsewhere = {str(Path(tool).parent) for tool in tools if tool} - set(_SYSTEM.split(":"))
    variables = {"PATH": ":".join([_SYSTEM, *sorted(elsewhere)])}
    if "LD_LIBRARY_PATH" in os.environ:
        variables["LD_LIBRARY_PATH"] = os.environ["LD_LIBRARY_PATH"]
    return variables


def _search() -> str:
    return f"{os.environ['PATH']}:{_SYSTEM}"


def _kept() -> list[str]:
    """What the tests run from, if it is below a directory that each host has for itself."""
    places = {str(ROOT), *(str(Path(p).resolve()) for p in (sys.prefix, sys.base_prefix))}
    places |= {path for path in sys.path if path.endswith("site-packages")}
    return sorted(p for p in places if p.startswith(("/tmp/", "/home/", "/run/")))


class Host:
    """A host of a rig; see the package. Made by the rig."""

    def __init__(self, rig: Rig, number: int) -> None:
        self.number = number
        self.name = "client" if number == CLIENT else f"host-{number}"
        self.address = rig.network.address(number)
        self.disk = rig.make_disk(number)
        self._rig = rig
        self._waiter: subprocess.Popen[bytes] | None = None  # for the host's first process
        self._first = 0
        self.switch_on()

    # ----------------------------------------------------------------- power, cable, disk

    def switch_on(self) -> None:
        """Start it, and wait until it can be reached by ssh."""
        assert self._waiter is None, f"{self.name} is on"
        rig = self._rig
        rig.network.add(self.number)
        own = ["--mount", "--uts", "--ipc", "--pid", "--fork", "--kill-child", "--mount-proc"]
        if Path("/proc/self/ns/time").exists():  # as if it had slept: its two clocks differ
            own += ["--time", f"--boottime={self.number * SLEPT_SECONDS}"]
        network_file = f"/run/netns/{rig.network.namespace(self.number)}"
        boot = ["boot", self.name, rig.inside(self.disk), str(rig.common), *_kept()]
        with (rig.place.path / f"{self.name}.log").open("ab") as log:
            self._waiter = subprocess.Popen(
                [*rig.enter, f"--net={network_file}", "unshare", *own, "bash", "-c", _BOOT, *boot],
                env=_system(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                preexec_fn=_DIE_WITH_THE_TESTS,
            )
        eventually(self._answers, f"{self.name} answers; see {log.name}", 30)
        (self._first,) = _children(self._waiter.pid)

    def _answers(self) -> bool:
        assert self._waiter is not None
        assert self._waiter.poll() is None, f"{self.name} has not started"
        try:
            with socket.create_connection((self.address, 22), timeout=1) as connection:
                return connection.recv(4) == b"SSH-"
        except OSError:
            return False

    def cut_power(self) -> None:
        """All processes end at once, and nobody hears of it."""
        assert self._waiter is not None, f"{self.name} is off"
        self._rig.network.remove(self.number)
        os.kill(self._first, signal.SIGKILL)
        self._waiter.wait(30)
        self._waiter = None

    @property
    def is_on(self) -> bool:
        return self._waiter is not None

    def unplug(self) -> None:
        """Pull its cable."""
        self._rig.network.unplug(self.number)

    def plug(self) -> None:
        self._rig.network.plug(self.number)

    def fill_disk(self) -> None:
        """Leave not one byte free on its disk, which must be a small one (``disk_mib``)."""
        assert self._rig.disk_mib, "the disk is the machine's own: say disk_mib=..."
        with (self.disk / "filler").open("ab", buffering=0) as file:
            for size in (2**20, 4096, 1):
                try:
                    while file.write(bytes(size)) == size:
                        continue
                except OSError:  # full, for pieces of this size
                    continue

    def free_disk(self) -> None:
        (self.disk / "filler").unlink()

    # ----------------------------------------------------------------- programs

    def start(self, *words: str) -> Command:
        """Start a program on the host, in root's home."""
        assert self._waiter is not None, f"{self.name} is off"
        environment = [f"{k}={v}" for k, v in self._rig.environment(self.number).items()]
        inside = ["env", "-i", f"--chdir={HOME}", *environment, *words]
        enter = ["nsenter", f"--target={self._first}", "--all", *inside]
        return _HostCommand(enter, self._rig.place.path, dict(os.environ))

    def run(self, *words: str, status: int | None = 0, seconds: float = RUN_SECONDS) -> str:
        """Run a program to its end; what it said. ``status``: the one expected, None for any."""
        command = self.start(*words)
        try:
            ended = command.wait(seconds)
        except AssertionError:
            command.send(signal.SIGKILL)
            raise
        assert status in (None, ended), f"{shlex.join(words)}: status {ended}\n{command.output}"
        return command.output


class _HostCommand(Command):
    """A command whose process is a child of the one that entered the host's namespaces."""

    def send(self, number: signal.Signals) -> None:
        for process in _children(self.process.pid):
            os.kill(process, number)

    def stop(self, number: signal.Signals = signal.SIGINT) -> int:
        self.send(number)
        return self.wait()


class Rig:
    """Hosts, a client's host, and the network between them; a context manager.

    Args:
        hosts: how many there are besides the client's; their numbers begin with 1.
        disk_mib: the size of each host's disk; 0 for a part of the machine's own.
        clocks: by host, by how many seconds its clock is ahead.
    """

    def __init__(
        self, hosts: int = 3, *, disk_mib: int = 0, clocks: Mapping[int, float] | None = None
    ) -> None:
        self.disk_mib = disk_mib
        self._numbers = [*range(1, hosts + 1), CLIENT]
        self._clocks = dict(clocks or {})
        self._stack = ExitStack()
        self._hosts: dict[int, Host] = {}

    def __enter__(self) -> Rig:
        with ExitStack() as stack:
            self.place = stack.enter_context(Place())
            self.network = stack.enter_context(Network(self.place.path))
            self.common = self.place.path / "common"
            self._keeper = self._keep_mounts(stack)
            self.enter = ["nsenter", f"--target={self._keeper}", "--mount"]
            self._write_common()
            stack.callback(self._switch_off)
            for number in self._numbers:
                self._hosts[number] = Host(self, number)
            self._stack = stack.pop_all()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._stack.__exit__(kind, error, trace)

    def _switch_off(self) -> None:
        for host in self._hosts.values():
            if host.is_on:
                host.cut_power()

    def __getitem__(self, number: int) -> Host:
        return self._hosts[number]

    @property
    def hosts(self) -> list[Host]:
        """All but the client's."""
        return [host for number, host in self._hosts.items() if number != CLIENT]

    @property
    def client(self) -> Host:
        return self._hosts[CLIENT]

    # ----------------------------------------------------------------- links

    def cut(self, some: Iterable[int], others: Iterable[int], ways: str = "both") -> None:
        """Silence between two groups. ``ways``: both, "out" of some, or "in" to some."""
        self.network.cut(some, others, ways)

    def set_links(self, links: Mapping[tuple[int, int], Link]) -> None:
        """How packets fare from one host to another, by (from, to); all others arrive at once."""
        self.network.set_links(links)

    def set_distance(self, round_trip_ms: float, mbit_per_second: float = 0.0) -> None:
        """Put all hosts but the client's that far apart. A bandwidth of 0 means no limit."""
        link = Link(delay_ms=round_trip_ms / 2, mbit_per_second=mbit_per_second)
        numbers = [host.number for host in self.hosts]
        self.set_links(dict.fromkeys(permutations(numbers, 2), link))

    def heal(self) -> None:
        self.network.heal()

    # ----------------------------------------------------------------- what hosts are made of

    def _keep_mounts(self, stack: ExitStack) -> int:
        """A process in whose namespace the hosts' disks are mounted; its id."""
        process = subprocess.Popen(
            ["unshare", "--mount", "sh", "-c", "echo; exec sleep infinity"],
            stdout=subprocess.PIPE,
            preexec_fn=_DIE_WITH_THE_TESTS,
        )
        stack.callback(process.wait, 10)
        stack.callback(process.kill)
        assert process.stdout is not None
        process.stdout.readline()  # it has its namespace
        stack.callback(process.stdout.close)
        return process.pid

    def make_disk(self, number: int) -> Path:
        """A host's disk with root's home, as the tests see it."""
        directory = self.place.path / f"disk_{number}"
        directory.mkdir()
        if self.disk_mib:
            mount = ["mount", "-t", "tmpfs", "-o", f"size={self.disk_mib}M", "tmpfs"]
            subprocess.run([*self.enter, *mount, str(directory)], check=True)
        disk = Path(f"/proc/{self._keeper}/root{directory}")
        home = disk / Path(HOME).name
        (home / ".ssh").mkdir(parents=True)
        (home / ".ssh" / "config").write_text(_SSH)
        (home / ".ssh" / "config").chmod(0o600)
        variables = [f"export {k}={shlex.quote(v)}" for k, v in self.environment(number).items()]
        for name in (".bashrc", ".bash_profile"):
            (home / name).write_text("\n".join(variables) + "\n")
        return disk

    def inside(self, disk: Path) -> str:
        """A disk's directory in the namespace where it is mounted."""
        return str(disk).removeprefix(f"/proc/{self._keeper}/root")

    def environment(self, number: int) -> dict[str, str]:
        """Of every program on a host: our own Python and packages, and the host's clock."""
        system = _system()
        variables = system | {
            "HOME": HOME,
            "PATH": f"{HOME}/bin:{Path(sys.executable).parent}:{system['PATH']}",
            "PYTHONPATH": str(ROOT),
            "PYTHONUNBUFFERED": "1",
            "LANG": "C.UTF-8",
        }
        if number in self._clocks:
            variables |= {
                "LD_PRELOAD": _faketime(),
                "FAKETIME": f"{self._clocks[number]:+}",
                "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            }
        return variables

    def _write_common(self) -> None:
        """Keys, names and users: the same for all hosts."""
        self.common.mkdir()
        key = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(self.common / "key")]
        subprocess.run(key, check=True)
        names = {n: "client" if n == CLIENT else f"host-{n}" for n in self._numbers}
        lines = [f"{self.network.address(n)} {name}" for n, name in names.items()]
        (self.common / "hosts").write_text("\n".join(["127.0.0.1 localhost", *lines, ""]))
        users = [f"root:x:0:0:root:{HOME}:/bin/bash"]
        users.append(f"{USER}:x:{USER_ID}:{USER_ID}::/home/{USER}:/bin/bash")
        users += [u for u in Path("/etc/passwd").read_text().splitlines() if u[:5] != "root:"]
        if not any(user.startswith("sshd:") for user in users):
            users.append("sshd:x:65533:65534::/run/sshd:/usr/sbin/nologin")  # it drops to this one
        (self.common / "passwd").write_text("\n".join(users) + "\n")
        for number, name in names.items():
            ours, system = (
                " ".join(f'"{k}={v}"' for k, v in variables.items())
                for variables in (self.environment(number), _system())
            )
            settings = _SSHD.format(environment=ours, user=USER, system=system)
            (self.common / f"{name}.sshd").write_text(settings)


# ``unshare`` ignores all milder signals.
_DIE_WITH_THE_TESTS = partial(end_with_parent, signal.SIGKILL)


def _children(parent: int) -> list[int]:
    found = []
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            try:
                state = (entry / "stat").read_text()
            except OSError:  # gone meanwhile
                continue
            if int(state.rpartition(") ")[2].split()[1]) == parent:
                found.append(int(entry.name))
    return found
