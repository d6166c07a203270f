"""Parses and validates the configuration files.

Two JSON files describe a cluster. The *coordination file* lists the servers, one
``[server_id, host, rpc_port]`` each; the *raft file* is an object with the five constants of the
protocol. Both become frozen dataclasses here. Only :func:`read_text` accesses the file system. The
module is quick to import, so mistakes are reported before any heavy library is loaded.

The standard library parses the JSON, since it names the line of a mistake and notices a repeated
key. ``msgspec`` checks types and ranges (:func:`checked`). ``validate()`` checks the values, and is
run on configurations built in Python as well as on those read from files. All of them raise
:class:`ConfigurationError`, which always says where (file and entry), what, and what to do. The
first mistake found ends the check. A legal but unwise setting is not an error: it is returned in
``Coordination.warnings`` for the caller to show.
"""

from __future__ import annotations

import difflib
import ipaddress
import json
import os
import re
import stat
from collections.abc import Iterable
from dataclasses import asdict, astuple, dataclass
from functools import lru_cache
from typing import Annotated, Any, NoReturn

from msgspec import Meta, ValidationError, convert

from rayft.actors.base.errors import RayftError
from rayft.actors.base.limits import READ_LEASE_MS, READ_LEASE_MS_MAX

# The size limit of a configuration file. A cluster of nine needs about 300 bytes, so a file above
# the limit, such as a log, was named by mistake.
FILE_BYTES_MAX = 1 << 20

# The maximum number of servers in a Raft group. Nine survive four failures. More would only add
# replication work, and make every write wait for a larger majority.
SERVERS_MAX = 9

# The maximum number of hosts, over all Raft groups. Every gateway watches every server.
HOSTS_MAX = 256
# Marks a host that joins later instead of bootstrapping the first Raft group. It is the fourth
# element of the host's entry in the coordination file: [4, "10.0.0.4", 7001, "join"].
JOIN = "join"

# The highest server id. Ids are never reused. This limit allows a server to be replaced every day
# for 27 years. A larger number was probably typed in the wrong place, such as a port, and would use
# up all ids below it.
SERVER_ID_MAX = 9_999

# Raft section 5.6 asks for broadcast time << election timeout: with fewer than three heartbeats in
# one timeout, a single one that is late would depose a healthy leader.
HEARTBEATS_PER_TIMEOUT_MIN = 3

# The upper limit of every timer: one hour. A larger value was probably given in the wrong unit.
TIMEOUT_MS_MAX = 3_600_000

# With fewer entries between two snapshots, the server would do nothing but write snapshots.
LOG_THRESHOLD_MIN = 10

# The upper limit on entries between snapshots, since they are held in memory and replayed at start.
LOG_THRESHOLD_MAX = 10_000_000

NO_COMPACTION = -1
PORT_MAX = 65_535
# The value of ``ConfigurationError.file`` when the mistake is in a flag.
COMMAND_LINE = "command line"
HOST_LENGTH_MAX = 253  # RFC 1035 section 2.3.4, in the textual form
SHOWN_CHARACTERS_MAX = 80

_LIST_SERVERS = (
    "list each server as [id, address, RPC port], for instance "
    '[[1, "10.0.0.1", 7001], [2, "10.0.0.2", 7001], [3, "10.0.0.3", 7001]]'
)

# One label of a host name (RFC 1123 section 2.1). Underscores are also allowed, because container
# runtimes generate such names.
_HOST_LABEL = re.compile(r"[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?")


class ConfigurationError(RayftError):
    """A configuration cannot be used. Nothing was started and nothing was written.

    ``file`` is the file, or "command line"; ``entry`` the place in it, or "" for the whole file;
    ``message`` what is wrong there; ``remedy`` what to do about it.
    """

    def __init__(self, file: str, entry: str, message: str, remedy: str) -> None:
        super().__init__(file, entry, message, remedy)
        self.file = file
        self.entry = entry
        self.message = message
        self.remedy = remedy

    def __str__(self) -> str:
        place = f"{self.file}: {self.entry}" if self.entry else self.file
        return f"{place}: {self.message}\n  To fix this, {self.remedy}."


def refuse_flag(flag: str, message: str, remedy: str) -> NoReturn:
    """Raise :class:`ConfigurationError` for a flag of the command line."""
    raise ConfigurationError(COMMAND_LINE, flag, message, remedy)


def shown(value: object) -> str:
    """Format a value as JSON for an error message, truncated to fit on a line."""
    try:
        text = json.dumps(value, default=repr)
    except RecursionError:
        return "(deeply nested)"
    return text if len(text) <= SHOWN_CHARACTERS_MAX else text[: SHOWN_CHARACTERS_MAX - 3] + "..."


def checked(value: object, shape: Any, file: str, entry: str, remedy: str, name: str = "") -> Any:
    """Convert a value to a type that ``msgspec`` knows, or raise :class:`ConfigurationError`."""
    try:
        return convert(value, shape)
    except ValidationError as error:
        message = f"{name} {shown(value)} is not valid. {error}".lstrip()
        raise ConfigurationError(file, entry, message, remedy) from None


def _integer_between(lowest: int, highest: int) -> Any:
    return Annotated[int, Meta(ge=lowest, le=highest)]


# --- Addresses ------------------------------------------------------------------------------------

_Address = ipaddress.IPv4Address | ipaddress.IPv6Address


@lru_cache(maxsize=256)  # a server compares its members' hosts in each sweep
def _address(host: str) -> _Address | None:
    """Parse ``host`` as an IP address; None if it is not one. IPv4-mapped IPv6 becomes IPv4."""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return None
    if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped is not None:
        return address.ipv4_mapped
    return address


def host_problem(host: object, *, listening: bool = False) -> str | None:
    """Why ``host`` cannot be used as an address, or None if it can.

    With ``listening``, the host is an address to bind to, so 0.0.0.0 and :: are allowed. Otherwise
    others must be able to reach it.
    """
    if not isinstance(host, str):
        return f"the address {shown(host)} is not a string"
    if not host or len(host) > HOST_LENGTH_MAX:
        return f"the address has {len(host)} characters; 1 to {HOST_LENGTH_MAX} are allowed"
    address = _address(host)
    if address is None:
        return None if _is_host_name(host) else f"{shown(host)} is neither an address nor a name"
    if "%" in host:
        return f"{host} names a network interface, so the address is not valid on other hosts"
    if address.is_multicast:
        return f"{host} is a multicast address, on which no single server can be reached"
    if host_key(host) == "255.255.255.255":
        return f"{host} is the broadcast address, on which no single server can be reached"
    if address.is_unspecified and not listening:
        return f"{host} means every address of this host; other servers cannot connect to it"
    return None


def _is_host_name(host: str) -> bool:
    labels = host.removesuffix(".").split(".")
    # A name whose last label is a number would be a mistyped IPv4 address (RFC 3696).
    return not labels[-1].isdigit() and all(_HOST_LABEL.fullmatch(label) for label in labels)


def host_key(host: str) -> str:
    """The canonical form of a host, by which the addresses of two servers are compared."""
    address = _address(host)
    if address is not None:
        return address.compressed
    name = host.lower().removesuffix(".")
    return "127.0.0.1" if name == "localhost" else name


def is_loopback(host: str) -> bool:
    """Whether ``host`` can be reached from its own machine only."""
    address = _address(host_key(host))
    return address is not None and address.is_loopback


# --- The coordination file ------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Member:
    """One server of the cluster: one entry of the coordination file."""

    server_id: int  # from 1 on
    host: str  # IPv4 or IPv6 address, or a host name, by which its peers reach it
    rpc_port: int  # the port for peers; never Bolt's port

    def validate(self, file: str, entry: str) -> None:
        """Check this entry by itself. Raises :class:`ConfigurationError`."""
        remedy = "number the servers 1, 2, 3 and so on"
        checked(self.server_id, int, file, entry, remedy, "the server id")
        problem = host_problem(self.host)
        if problem is not None:
            remedy = (
                "write the address by which the other servers reach this one, such as "
                '"10.0.0.1", "fd00::1" or a host name, without brackets and without a port'
            )
            raise ConfigurationError(file, entry, problem, remedy)
        remedy = "write a free port of that host as a number without quotes, such as 7001"
        checked(self.rpc_port, _integer_between(1, PORT_MAX), file, entry, remedy, "the RPC port")


@dataclass(frozen=True, slots=True)
class Coordination:
    """The members of the cluster: the contents of the coordination file."""

    members: tuple[Member, ...]  # in file order during validation; sorted by id once loaded
    # Whether ids may be missing, as they are once servers have been added to and removed from a
    # running cluster. Otherwise the ids run from 1 to the number of servers.
    gaps: bool = False
    joining: frozenset[int] = frozenset()  # the ids of the entries that end with ``JOIN``

    @property
    def initial_voters(self) -> tuple[int, ...]:
        """The ids of the servers with which a new cluster begins."""
        return tuple(m.server_id for m in self.members if m.server_id not in self.joining)

    @property
    def is_changed(self) -> bool:
        """Whether the ids show that servers were removed, so that no new cluster can have them."""
        return sorted(self.initial_voters) != list(range(1, len(self.initial_voters) + 1))

    def validate(self, file: str = "coordination") -> None:
        """Check every entry, then all of them together. Raises :class:`ConfigurationError`."""
        _check_cluster_size(file, len(self.members) - len(self.joining))
        for position, member in enumerate(self.members, 1):
            member.validate(file, _member_entry(position, member))
        self._check_ids(file)
        self._check_addresses(file)

    def _check_ids(self, file: str) -> None:
        """Check that the ids are distinct, and in the range that this kind of cluster allows."""
        size = len(self.members) - len(self.joining)
        highest = SERVER_ID_MAX if self.gaps else size
        remedy = f"number the {size} servers 1 to {size}, each number once"
        if self.gaps:
            remedy = f"give each server a number of its own, from 1 to {SERVER_ID_MAX}"
        first_use: dict[int, int] = {}
        for position, member in enumerate(self.members, 1):
            earlier = first_use.setdefault(member.server_id, position)
            if earlier != position:
                message = f"the server id {member.server_id} is already used by entry {earlier}"
                raise ConfigurationError(file, _member_entry(position, member), message, remedy)
        missing = ", ".join(str(i) for i in range(1, size + 1) if i not in first_use)
        for position, member in enumerate(self.members, 1):
            if member.server_id in self.joining and not self.gaps:
                if not max(self.initial_voters) < member.server_id <= SERVER_ID_MAX:
                    message = f"a host that joins cannot have the id {member.server_id}"
                    higher = f"give it one from {max(self.initial_voters) + 1} to {SERVER_ID_MAX}"
                    raise ConfigurationError(file, _member_entry(position, member), message, higher)
            elif not 1 <= member.server_id <= highest:
                message = f"the server id {shown(member.server_id)} is not from 1 to {highest}"
                if not self.gaps:
                    message += f", the number of servers, and no server has id {missing}"
                    remedy = (
                        "add --join if these are the servers of a cluster that runs already; for a "
                        f"new one, {remedy}"
                    )
                raise ConfigurationError(file, _member_entry(position, member), message, remedy)

    def _check_addresses(self, file: str) -> None:
        """Check that no two servers have the same host and port."""
        first_use: dict[tuple[str, int], int] = {}
        for position, member in enumerate(self.members, 1):
            place = (host_key(member.host), member.rpc_port)
            earlier = first_use.setdefault(place, position)
            if earlier != position:
                message = (
                    f"the address {member.host} with port {member.rpc_port} is already that of "
                    f"entry {earlier}"
                )
                remedy = "give each server an address or an RPC port of its own"
                raise ConfigurationError(file, _member_entry(position, member), message, remedy)

    def member(self, server_id: int) -> Member | None:
        """The server with that id; None if the cluster has none."""
        return next((m for m in self.members if m.server_id == server_id), None)

    @property
    def all_loopback(self) -> bool:
        """Whether all servers live on one machine and can be reached from nowhere else."""
        return all(is_loopback(member.host) for member in self.members)

    @property
    def warnings(self) -> tuple[str, ...]:
        """Warnings about settings that are legal but probably unintended."""
        warnings = []
        size = len(self.initial_voters)
        # With gaps, the Raft log defines the membership, so the number of entries means nothing.
        if size == 1 and not self.gaps:
            warnings.append(
                "a cluster of one server has no redundancy: it is unavailable whenever that "
                "server stops"
            )
        elif size % 2 == 0 and not self.gaps:
            warnings.append(
                f"a cluster of {size} servers survives {(size - 1) // 2} failures, no more than "
                f"one of {size - 1} would: use an odd number of servers"
            )
        loopback = [m for m in self.members if is_loopback(m.host)]
        if loopback and not self.all_loopback:
            ids = ", ".join(str(m.server_id) for m in loopback)
            warnings.append(
                f"server {ids} has a loopback address while others have not: from other hosts it "
                "cannot be reached"
            )
        return tuple(warnings)


def _member_entry(position: int, member: Member) -> str:
    return f"entry {position} {shown(astuple(member))}"


def _check_cluster_size(file: str, size: int) -> None:
    if size == 0:
        raise ConfigurationError(file, "", "the list of servers is empty", _LIST_SERVERS)
    if size > SERVERS_MAX:
        message = f"{size} servers are listed, but at most {SERVERS_MAX} are allowed"
        remedy = (
            "use 3 or 5 servers: every write waits for a majority of them, so more servers make "
            f"it slower and hardly safer. End the entries of hosts for additional groups with "
            f'"{JOIN}"'
        )
        raise ConfigurationError(file, f"entry {SERVERS_MAX + 1}", message, remedy)


def local_coordination(n: int = 3, host: str = "127.0.0.1", rpc_port: int = 7001) -> Coordination:
    """Build and validate a cluster of ``n`` local servers, with consecutive RPC ports."""
    members = (Member(i, host, rpc_port + i - 1) for i in range(1, n + 1))
    coordination = Coordination(tuple(members))
    coordination.validate("local cluster")
    return coordination


def parse_coordination(
    text: str, file: str = "coordination", *, gaps: bool = False
) -> Coordination:
    """Parse a coordination file, ordering its members by id. With ``gaps``, ids may be missing.

    Raises :class:`ConfigurationError`, with ``file`` as the name of the source.
    """
    document = checked(_parse_json(text, file), list, file, "", _LIST_SERVERS, "the content")
    if len(document) > HOSTS_MAX:
        message = f"{len(document)} hosts are listed, but at most {HOSTS_MAX} are allowed"
        raise ConfigurationError(file, "", message, "divide them into several clusters")
    for position, entry in enumerate(document, 1):
        joins = isinstance(entry, list) and entry[3:] == [JOIN]
        shape = tuple[int, Any, Any, str] if joins else tuple[Any, Any, Any]
        checked(entry, shape, file, f"entry {position}", 'write it like [1, "10.0.0.1", 7001]')
    joining = frozenset(entry[0] for entry in document if entry[3:])
    unordered = Coordination(tuple(Member(*entry[:3]) for entry in document), gaps, joining)
    unordered.validate(file)
    members = sorted(unordered.members, key=lambda member: member.server_id)
    return Coordination(tuple(members), gaps, joining)


def load_coordination(path: str | os.PathLike[str], *, gaps: bool = False) -> Coordination:
    """Read and check a coordination file. Raises :class:`ConfigurationError`."""
    return parse_coordination(read_text(path), os.fspath(path), gaps=gaps)


# --- The raft file --------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class RaftConfig:
    """The settings of the Raft protocol, as read from the raft file. Times are milliseconds."""

    # A follower that hears from no leader starts an election after a timeout, which is drawn at
    # random each time from min to max, both included (Raft section 5.2).
    election_timeout_min: int
    election_timeout_max: int
    # The maximum interval between a leader's messages to each follower.
    heartbeat_interval: int
    # The timeout for a write to reach a majority. After it, the client is told that the outcome is
    # unknown.
    replication_timeout: int
    # The number of log entries that are kept before a snapshot replaces them; -1: no snapshots.
    log_size_snapshot_threshold: int
    # The read lease in milliseconds. For this time after confirming the leader, a majority elects
    # no other one, so reads need no confirmation (``raft/lease.py``). With 0, each read needs one.
    # None stands for the default, which follows the round trip between the servers.
    read_lease: int | None = None

    @property
    def read_lease_ms(self) -> int:
        """The read lease between near hosts."""
        return READ_LEASE_MS if self.read_lease is None else self.read_lease

    @property
    def read_lease_max_ms(self) -> int:
        """The limit up to which the lease grows between distant hosts; 0 if it is fixed.

        It is below the election timeout, so a lease never delays the election after a lost host.
        """
        if self.read_lease is not None:
            return 0
        return min(self.election_timeout_min * 3 // 4, READ_LEASE_MS_MAX)

    def validate(self, file: str = "raft configuration") -> None:
        """Check each value, and then the relations between them.

        Raises :class:`ConfigurationError`.
        """
        for name, (shape, remedy) in _RAFT_KEYS.items():
            if (value := getattr(self, name)) is not None or name != _OPTIONAL:
                checked(value, shape, file, name, remedy)
        if NO_COMPACTION < self.log_size_snapshot_threshold < LOG_THRESHOLD_MIN:
            message = f"{self.log_size_snapshot_threshold} is too few"
            raise ConfigurationError(file, "log_size_snapshot_threshold", message, _WRITE_ENTRIES)
        low = self.election_timeout_min
        high = self.election_timeout_max
        if low >= high:
            message = f"{low} is {'equal to' if low == high else 'above'} election_timeout_max"
            remedy = (
                f"make election_timeout_max ({high}) larger than election_timeout_min ({low}), as "
                "750 and 1000 are: servers that draw the same timeout split the vote"
            )
            raise ConfigurationError(file, "election_timeout_min", message, remedy)
        if self.heartbeat_interval * HEARTBEATS_PER_TIMEOUT_MIN > low:
            message = (
                f"{self.heartbeat_interval} is not well below election_timeout_min ({low}): one "
                "late heartbeat would depose a healthy leader"
            )
            remedy = (
                f"set it to at most {low // HEARTBEATS_PER_TIMEOUT_MIN}, a third of "
                "election_timeout_min, or raise the election timeouts"
            )
            raise ConfigurationError(file, "heartbeat_interval", message, remedy)
        if self.replication_timeout < high:
            message = (
                f"{self.replication_timeout} is below election_timeout_max ({high}): writes would "
                "give up before a new leader can be elected"
            )
            remedy = f"set it to at least {high}; 20000 is usual"
            raise ConfigurationError(file, "replication_timeout", message, remedy)


# The defaults, used when no raft file is given. They come from the project's original
# specification.
SEED_RAFT = RaftConfig(
    election_timeout_min=750,
    election_timeout_max=1000,
    heartbeat_interval=100,
    replication_timeout=20_000,
    log_size_snapshot_threshold=50_000,
)

_WRITE_TIME = f"write a whole number of milliseconds from 1 to {TIMEOUT_MS_MAX}"
_WRITE_ENTRIES = (
    f"write a whole number of log entries from {LOG_THRESHOLD_MIN} to {LOG_THRESHOLD_MAX}, "
    f"or {NO_COMPACTION} for no compaction; {SEED_RAFT.log_size_snapshot_threshold} is usual"
)
_OPTIONAL = "read_lease"
# The type of each key's value, and the remedy if the value is wrong.
_RAFT_KEYS = {
    # The first four fields are the timers.
    **{
        name: (_integer_between(1, TIMEOUT_MS_MAX), f"{_WRITE_TIME}; {usual} is usual")
        for name, usual in list(asdict(SEED_RAFT).items())[:4]
    },
    "log_size_snapshot_threshold": (
        _integer_between(NO_COMPACTION, LOG_THRESHOLD_MAX),
        _WRITE_ENTRIES,
    ),
    _OPTIONAL: (
        _integer_between(0, READ_LEASE_MS_MAX),
        f"write a whole number of milliseconds from 0 to {READ_LEASE_MS_MAX}; {READ_LEASE_MS} is "
        "usual, and 0 lets a majority confirm each read. Without the key, the lease follows the "
        "round trip between the servers",
    ),
}


def parse_raft(text: str, file: str = "raft configuration") -> RaftConfig:
    """Parse the text of a raft file.

    Raises :class:`ConfigurationError`, with ``file`` as the name of the source.
    """
    keys = ", ".join(_RAFT_KEYS)
    remedy = f"write an object with the keys {keys}"
    document = checked(_parse_json(text, file), dict, file, "", remedy, "the content")
    # msgspec would name neither the nearest key nor a usual value.
    for name, value in document.items():
        if name not in _RAFT_KEYS:
            near = difflib.get_close_matches(name, _RAFT_KEYS, n=1)
            remedy = f"write {near[0]}" if near else f"remove it; the keys are {keys}"
            raise ConfigurationError(file, shown(name), "this key is not known", remedy)
        shape, remedy = _RAFT_KEYS[name]
        checked(value, shape, file, name, remedy)  # a null does not stand for the default
    for name in _RAFT_KEYS:
        if name not in document and name != _OPTIONAL:
            remedy = f'add it, for instance "{name}": {getattr(SEED_RAFT, name)}'
            raise ConfigurationError(file, name, "this key is missing", remedy)
    config = RaftConfig(**document)
    config.validate(file)
    return config


def load_raft(path: str | os.PathLike[str]) -> RaftConfig:
    """Read and check a raft file. Raises :class:`ConfigurationError`."""
    return parse_raft(read_text(path), os.fspath(path))


# --- Files and JSON -------------------------------------------------------------------------------


def read_text(path: str | os.PathLike[str]) -> str:
    """Read a configuration file as text. This is the module's only file access.

    Raises :class:`ConfigurationError` if it is not a readable regular file of UTF-8 text of at
    most ``FILE_BYTES_MAX`` bytes. A pipe is refused because opening one may wait for ever.
    """
    name = os.fspath(path)
    try:
        mode = os.stat(path).st_mode
        if stat.S_ISDIR(mode):
            raise ConfigurationError(name, "", "this is a directory", "name a file in it")
        if not stat.S_ISREG(mode):
            remedy = "name a file with the configuration in it"
            raise ConfigurationError(name, "", "this is not a regular file", remedy)
        with open(path, "rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
    except FileNotFoundError:
        remedy = f"create it or correct its name (it was looked for at {os.path.abspath(path)})"
        raise ConfigurationError(name, "", "the file does not exist", remedy) from None
    except (OSError, ValueError) as error:
        remedy = "make it a file that the user who starts the database can read"
        reason = getattr(error, "strerror", None) or str(error)
        message = f"the file cannot be read: {reason}"
        raise ConfigurationError(name, "", message, remedy) from error
    if len(data) > FILE_BYTES_MAX:
        message = f"the file is larger than {FILE_BYTES_MAX} bytes"
        raise ConfigurationError(name, "", message, "name the configuration file, not another one")
    try:
        return data.decode("utf-8-sig")  # some editors put a byte order mark first
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        message = f"the file is not UTF-8 text ({error.reason})"
        raise ConfigurationError(name, f"line {line}", message, "save it as UTF-8") from None


class _DuplicateKeyError(Exception):
    """Two members of one JSON object have the same name; ``args[0]`` is that name."""


def _object(pairs: Iterable[tuple[str, Any]]) -> dict[str, Any]:
    result: dict[str, Any] = {}
    for key, value in pairs:
        if key in result:
            raise _DuplicateKeyError(key)
        result[key] = value
    return result


def _parse_json(text: str, file: str) -> Any:
    """Parse JSON. NaN and Infinity are accepted here, and reported when values are validated."""

    def fail(entry: str, message: str, remedy: str) -> NoReturn:
        raise ConfigurationError(file, entry, message, remedy) from None

    try:
        return json.loads(text, object_pairs_hook=_object)
    except json.JSONDecodeError as error:
        place = f"line {error.lineno}, column {error.colno}"
        fail(place, f"this is not JSON: {error.msg}", "correct the JSON there")
    except _DuplicateKeyError as error:
        fail(shown(error.args[0]), "this key occurs twice", "remove one of the two")
    except RecursionError:
        fail("", "lists or objects are nested too deeply", "name the configuration file")
    except ValueError:
        # Python refuses to parse an integer with more than a few thousand digits.
        fail("", "a number in it has too many digits", "correct that number")
