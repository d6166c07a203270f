"""Whole servers in one thread: the real assembly over disks in memory, a clock and a wire by hand.

``LittleCluster`` starts servers; ``settle`` lets everything happen that needs no time: messages
arrive at once and in order, and no step is long, unless a test
sets its lane's ``is_taken``. ``pass_time`` moves the clock, in steps, with ticks
and sweeps. A server whose ``fail`` is called is gone, its reason is in ``ended``; ``start`` begins
its next life on the same disk.
"""

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import replace
from random import Random
from typing import Any

from actor_fakes import MemoryDisk
from neo4j.time import DateTime

from rayft.actors.base.addresses import ServerLocation
from rayft.actors.database.morsels.threads import NO_THREADS, MorselThreads
from rayft.actors.database.rpc.replies import Reply
from rayft.actors.database.rpc.requests import RaftInfo, Request
from rayft.actors.database.server.administration_server import PeerMet
from rayft.actors.database.server.assembly import Assembly
from rayft.actors.database.server.environment import ServerEnvironment
from rayft.actors.database.server.info import raft_info, storage_info
from rayft.actors.database.server.mailbox import Mailbox
from rayft.actors.database.server.server_loop import run_here
from rayft.actors.database.server.server_settings import ServerSettings
from rayft.actors.database.storage.data_directory import FORMAT_VERSION, ServerIdentity
from rayft.actors.platform.process_memory import ProcessMemory
from rayft.actors.raft.messages import PeerDown
from rayft.actors.raft.ready import Role
from tests.support.make_request import Autocommit, make_request

GATEWAY = 7
STEP_SECONDS = 0.05


class Ended(BaseException):
    """A server's process has ended."""


class _Worker:
    """A thread beside the server loop, such as one of a reader."""

    def __init__(
        self,
        name: str,
        on_failure: Callable[[BaseException], None],
        after_batch: Callable[[], float] | None = None,
    ) -> None:
        self.tasks: deque[Callable[[], None]] = deque()
        self.stalled = False
        self._on_failure = on_failure
        self._after_batch = after_batch
        self._again = False

    def submit(self, task: Callable[[], None]) -> None:
        self.tasks.append(task)

    def run(self) -> bool:
        if self.stalled or not (self.tasks or self._again):
            return False
        again, self._again = self._again, False
        busy = bool(self.tasks)
        try:
            while self.tasks:
                self.tasks.popleft()()
            if self._after_batch is not None:
                self._again = self._after_batch() > 0
        except Exception as error:
            self._on_failure(error)
        return busy or (again and not self._again)


class _Mailbox(Mailbox):
    def has_work(self) -> bool:
        """Whether a turn would do something. What may be put off is done at once."""
        if self._applied != self._applied_taken and not self.events:
            self.tick()
        for lane in self.lanes:
            if lane._tasks:
                lane.due = 0.0
        free = [lane for lane in self.lanes if not lane.is_taken]
        return bool(self.events) or any(lane.due <= self.clock() for lane in free)


class _Directory:
    def __init__(self, disk: Any, identity: ServerIdentity) -> None:
        self.disk = disk
        self.identity = identity

    def bytes_on_disk(self) -> int:
        return 1

    def join(self, cluster_id: str) -> None:
        self.identity = replace(self.identity, cluster_id=cluster_id)

    def remember_peer(self, server_id: int, directory: str) -> None:
        peers = {**self.identity.peers, server_id: directory}
        self.identity = replace(self.identity, peers=peers)

    def set_witness(self, witness: bool) -> None:
        self.identity = replace(self.identity, witness=witness)


class Server:
    """One server: what outlives its lives, and the living one."""

    def __init__(self, cluster: LittleCluster, server_id: int) -> None:
        self.cluster = cluster
        self.id = server_id
        self.disk: Any = MemoryDisk()
        self.memory = ProcessMemory()  # likewise
        self.identity = ServerIdentity(FORMAT_VERSION, server_id, "", 0, f"{server_id:016x}")
        self.lives = 0
        self.ended: BaseException | None = None
        self.alive = False
        self.cut = False  # no messages in or out
        self.replies: dict[int, Reply] = {}

    def start(self) -> Server:
        cluster = self.cluster
        self.lives += 1
        self.ended = None
        self.identity = replace(self.identity, incarnation=self.lives)
        self.workers: list[_Worker] = []
        self.inbox = _Mailbox(lambda: None, lambda: cluster.now)
        self.directory = _Directory(self.disk, self.identity)
        self.assembly = Assembly(
            cluster.settings(self.id),
            self.directory,
            self,
            self.inbox,
            ServerEnvironment(
                thread_time=lambda: cluster.processor_seconds,  # a slow machine makes no write long
                fail=self.fail,
                clock=lambda: cluster.now,
                now=DateTime.utc_now,
                randomness=Random(self.id * 1_000 + self.lives),
                spawn=lambda name, task: task(),
                process_memory=self.memory,
                **{"run_reads": lambda task: task(), **cluster.further_surroundings(self)},
            ),
            self.inform,
        )
        self.alive = True
        for other in cluster.servers.values():
            if other is not self and other.alive:
                other.meet(self)
                self.meet(other)
        return self

    def meet(self, other: Server) -> None:
        identity = other.identity
        self.inbox.post(
            PeerMet(
                other.id,
                identity.incarnation,
                ServerLocation(f"10.0.0.{other.id}:7000", identity.directory),
                {},
                witness=other.assembly.is_witness,
            )
        )

    def fail(self, error: BaseException) -> None:
        self.die(error)
        raise Ended(error)

    def die(self, error: BaseException | None = None) -> None:
        self.identity = self.directory.identity
        self.ended, self.alive = error, False
        for other in self.cluster.servers.values():
            if other.alive:
                other.inbox.post(PeerDown(self.id))

    def run(self) -> bool:
        """Do what there is to do; whether there was anything."""
        busy = False
        try:
            for worker in self.workers:
                busy |= self.alive and worker.run()
            if self.alive and self.inbox.has_work():
                busy = True
                self._turn()
        except Ended:
            busy = True
        return busy

    def _turn(self) -> None:
        try:
            self.assembly.turn(self.cluster.run_step)
        except Exception as error:
            self.fail(error)

    # --------------------------------------------------------- environment.ServerLinks

    def send(self, peer: int, data: bytes, traffic: object) -> None:
        self.cluster.wire.append((self.id, peer, data))

    def reply(self, gateway: int, replies: Sequence[Reply]) -> None:
        self.cluster.replied(self, gateway, replies)

    def connected(self) -> tuple[tuple[int, int], ...]:
        others = self.cluster.servers.values()
        return tuple((s.id, s.lives) for s in others if s.alive and s is not self)

    def announce(self, server_id: int, incarnation: int, *news: int) -> None:
        self.cluster.announced(server_id, *news)

    # ----------------------------------------------------------------- for tests

    @property
    def core(self) -> Any:
        return self.assembly.core

    @property
    def machine(self) -> Any:
        return self.assembly.machine

    @property
    def leads(self) -> bool:
        return (
            self.alive
            and self.core.role is Role.LEADER
            and self.machine.replica.leading_term == self.core.term
        )

    def inform(self, request: Request) -> Reply:
        if isinstance(request, RaftInfo):
            return raft_info(request, self.core, self.machine.replica)
        return storage_info(request, self.machine, self.directory, self.assembly.fleet)

    def view(self) -> Any:
        return self.machine.replica.database.view()


class LittleCluster:
    """Whole servers in one thread, with disks in memory and a clock that tests set."""

    run_step = staticmethod(run_here)

    def __init__(self, size: int = 3, disks: Any = None, **settings: Any) -> None:
        self.now = 1_000.0
        self.processor_seconds = 0.0
        self.size = size
        self._settings = settings
        self.wire: deque[tuple[int, int, bytes]] = deque()
        self.servers: dict[int, Server] = {}
        self._ids = 0
        for server_id in range(1, size + 1):
            self.servers[server_id] = Server(self, server_id)
            if disks is not None:
                self.servers[server_id].disk = disks[server_id]
        for server in self.servers.values():
            server.start()

    def settings(self, server_id: int) -> ServerSettings:
        fields: dict[str, Any] = {
            "server_id": server_id,
            "voters": tuple(range(1, self.size + 1)) if server_id <= self.size else (),
            "directory": f"server {server_id}",
            "supervisor_pid": 0,
            "election_timeout_min_ms": 750,
            "election_timeout_max_ms": 1000,
            "heartbeat_interval_ms": 100,
            "replication_timeout_ms": 20_000,
            "log_size_snapshot_threshold": -1,
            "address": f"10.0.0.{server_id}:7000",
        }
        return ServerSettings(**{**fields, **self._settings})

    def further_surroundings(self, server: Server) -> dict[str, Any]:
        """Fields of ``ServerEnvironment`` that a subclass gives a server."""
        return {}

    def morsel_threads(self, is_alive: Callable[[], bool]) -> MorselThreads:
        """The threads in which a reader runs parts of reads."""
        return NO_THREADS

    def join(self) -> Server:
        """Start a server that waits to be added."""
        server_id = max(self.servers) + 1
        self.servers[server_id] = Server(self, server_id)
        return self.servers[server_id].start()

    def replied(self, server: Server, gateway: int, replies: Sequence[Reply]) -> None:
        """A server has answered."""
        for reply in replies:
            server.replies[reply.id] = reply

    def announced(self, server_id: int, term: int, leader: int, role: int) -> None:
        """A server says who leads."""

    def settle(self) -> None:
        """Everything that needs no time."""
        busy = True
        while busy:
            busy = False
            for server in list(self.servers.values()):
                if server.alive:
                    busy |= server.run()
            for _ in range(len(self.wire)):
                sender, receiver, data = self.wire.popleft()
                target = self.servers[receiver]
                busy = True
                if target.alive and not (target.cut or self.servers[sender].cut):
                    target.inbox.deliver(data)

    def pass_time(self, seconds: float, until: Callable[[], bool] = lambda: False) -> bool:
        """Move the clock by small steps; whether ``until()`` came true, which ends it."""
        end = self.now + seconds
        self.settle()
        while self.now < end:
            if until():
                return True
            self.now += STEP_SECONDS
            self.tick()
            self.settle()
        return until()

    def tick(self) -> None:
        """Tell all servers that time has passed."""
        for server in self.servers.values():
            if server.alive:
                server.inbox.tick()
                server.assembly.sweep()
                for worker in server.workers:
                    worker.submit(lambda: None)  # wake those that wait for a time

    def leader(self) -> Server:
        """The one that leads, as soon as there is one."""

        def found() -> list[Server]:
            leaders = [s for s in self.servers.values() if s.leads and not s.cut]
            return leaders if len(leaders) == 1 else []

        assert self.pass_time(20.0, lambda: bool(found())), "nobody leads"
        return found()[0]

    def submit(self, kind: Any, query: str = "", **fields: Any) -> int:
        """Send the leader a request; its id."""
        leader = self.leader()
        self._ids += 1
        request = make_request(kind, query, id=self._ids, term=leader.core.term, **fields)
        leader.assembly.dispatcher.submit(GATEWAY, [request])
        return self._ids

    def ask(self, kind: Any, query: str = "", seconds: float = 5.0, **fields: Any) -> Reply:
        """Send the leader a request and wait for its answer."""
        identity = self.submit(kind, query, **fields)
        return self.answer(identity, seconds)

    def answer(self, identity: int, seconds: float = 5.0) -> Reply:
        def answers() -> list[Reply]:
            return [s.replies[identity] for s in self.servers.values() if identity in s.replies]

        assert self.pass_time(seconds, lambda: bool(answers())), "no answer"
        return answers()[0]

    def write(self, query: str, **fields: Any) -> Reply:
        return self.ask(Autocommit, query, **fields)
