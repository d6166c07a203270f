"""Keeps the servers and gateways of other clusters away from a server.

A process writes its introduction when it starts, which may be before it belongs to a cluster. So
the gatekeeper asks such a process for its current cluster before admitting it, and asks again
periodically until the process has one. It goes on asking foreign processes, too, and reports the
foreign servers that still answer.

An *introduction* is the record in which a process says who it is and how to reach it
(``rpc/introduction.py``). A process is *foreign* if it belongs to another cluster. A *sweep* is one
of the periodic calls of ``Gatekeeper.sweep``.
"""

from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass
from functools import partial

from rayft.actors.base.logs import log
from rayft.actors.database.rpc.cluster_name import NO_NAME, ClusterName, is_foreign
from rayft.actors.database.rpc.introduction import Introduction, ProcessKey
from rayft.actors.database.rpc.transport import look_up

# A foreign server is reported until it has left this many sweeps without an answer.
SILENT_SWEEPS_MAX = 10


@dataclass(slots=True)
class _Candidate:
    """One incarnation of a server or gateway that has asked to be admitted."""

    introduction: Introduction  # with the newest cluster name known for the process
    is_admitted: bool = False
    is_asked: bool = False  # a call of ``describe`` is pending
    silent_sweeps: int | None = None  # since its last answer; None before the first


class Gatekeeper:
    """Admits processes of the same cluster, and expels those found to belong to another.

    Args:
        ours: returns this process's name for the cluster of a group.
        admit: is called for each introduction of a process that is not foreign.
        expel: is called when an admitted process is found to be foreign.
        run: runs a task in the thread that calls ``introduce``, ``review`` and ``sweep``.
        cluster_name: returns this host's ``--cluster_name``, or "".
    """

    def __init__(
        self,
        ours: Callable[[int], ClusterName],
        admit: Callable[[Introduction], None],
        expel: Callable[[Introduction], None],
        run: Callable[[Callable[[], None]], object],
        cluster_name: Callable[[], str] = str,
    ) -> None:
        self._ours = ours
        self._admit = admit
        self._expel = expel
        self._run = run
        self._cluster_name = cluster_name
        self._candidates: dict[ProcessKey, _Candidate] = {}

    def introduce(self, newcomer: Introduction) -> None:
        """Admit a process, unless it is foreign or must first say where it belongs by now."""
        candidate = self._candidates.get(newcomer.process_key)
        if candidate is None:
            self._forget_earlier(newcomer)
            candidate = self._candidates[newcomer.process_key] = _Candidate(newcomer)
        # An introduction from before the process had a cluster must not erase the known one.
        is_outdated = _is_named(candidate.introduction) and not newcomer.cluster_id
        name = candidate.introduction.cluster if is_outdated else newcomer.cluster
        candidate.introduction = newcomer.with_cluster(name)
        if candidate.is_admitted and self.accepts(newcomer):
            self._admit(candidate.introduction)  # the connection to the process may have been lost
        self._judge(candidate)
        if not candidate.is_admitted:
            self._ask(candidate)

    def sweep(self) -> None:
        """Judge all processes again, and ask those that are foreign or have no cluster."""
        self.review()
        for candidate in list(self._candidates.values()):
            if candidate.silent_sweeps is not None:
                candidate.silent_sweeps += 1
            if not (candidate.is_admitted and _is_named(candidate.introduction)):
                self._ask(candidate)

    def review(self) -> None:
        """Judge all processes again. Foreign ones go first, since they may have the same ids."""
        candidates = list(self._candidates.values())
        for candidate in candidates:
            self._expel_if_foreign(candidate)
        for candidate in candidates:
            self._admit_if_ours(candidate)

    def accepts(self, other: Introduction) -> bool:
        """Whether nothing says that a process is of another cluster. Any thread may ask."""
        candidate = self._candidates.get(other.process_key)
        if candidate is not None:
            other = candidate.introduction
        ours = self._ours(other.group)
        # Different values of ``--cluster_name`` count only until both processes have a log. So a
        # mistyped name cannot split a cluster that exists.
        names = {self._cluster_name(), other.cluster_name} - {""}
        if len(names) > 1 and not (ours.cluster_id and other.cluster_id):
            return False
        return not is_foreign(ours, other.cluster)

    def foreign_servers(self, group: int) -> list[Introduction]:
        """The servers of other clusters that have answered lately. Any thread may ask."""
        answering = {
            process_key
            for process_key, one in self._candidates.copy().items()
            if one.silent_sweeps is not None and one.silent_sweeps <= SILENT_SWEEPS_MAX
        }
        servers = (one for one in self._servers(group) if one.process_key in answering)
        return [one for one in servers if not self.accepts(one)]

    def recovered_from(self, group: int) -> tuple[str, ...]:
        """The earlier ids of this process's log, as far as any server with that log knows them."""
        ours = self._ours(group)
        peers = (one for one in self._servers(group) if one.cluster_id == ours.cluster_id)
        return max([ours.recovered_from, *(one.recovered_from for one in peers)], key=len)

    def _servers(self, group: int) -> list[Introduction]:
        introductions = (one.introduction for one in self._candidates.copy().values())
        return [one for one in introductions if (one.kind, one.group) == ("server", group)]

    def _forget_earlier(self, newcomer: Introduction) -> None:
        """Forget the earlier incarnations of a process that has just been introduced."""
        for key in list(self._candidates):
            # The first five fields of a key name the process, and the next is its incarnation.
            is_same_process = key[:5] == newcomer.process_key[:5]
            incarnation = key[5]
            if is_same_process and incarnation < newcomer.incarnation:
                del self._candidates[key]

    def _judge(self, candidate: _Candidate) -> None:
        self._expel_if_foreign(candidate)
        self._admit_if_ours(candidate)

    def _expel_if_foreign(self, candidate: _Candidate) -> None:
        other = candidate.introduction
        if candidate.is_admitted and not self.accepts(other):
            log.warning("of another cluster", name=other.name, cluster_id=other.cluster_id)
            candidate.is_admitted = False
            self._expel(other)

    def _admit_if_ours(self, candidate: _Candidate) -> None:
        other = candidate.introduction
        if candidate.is_admitted or not self.accepts(other):
            return
        has_answered = candidate.silent_sweeps is not None
        # A process without a cluster is admitted once it has confirmed that, or if this process has
        # none either.
        if _is_named(other) or has_answered or self._ours(other.group) == NO_NAME:
            candidate.is_admitted = True
            self._admit(other)

    def _ask(self, candidate: _Candidate) -> None:
        """Ask a process for its current cluster, unless such a call is pending."""
        if candidate.is_asked:
            return
        candidate.is_asked = True
        look = look_up(candidate.introduction)
        look.add_done_callback(lambda _: self._run(partial(self._answered, candidate, look)))

    def _answered(self, candidate: _Candidate, look: Future[Introduction | None]) -> None:
        """Handle the result of ``_ask``: judge the process again, or forget it if it has ended."""
        other = candidate.introduction
        candidate.is_asked = False
        if look.exception():
            return
        if (present := look.result()) is None:
            self._candidates.pop(other.process_key, None)
        elif other.process_key in self._candidates:
            candidate.introduction = other.with_cluster(present.cluster)
            candidate.silent_sweeps = 0
            self._judge(candidate)


def _is_named(other: Introduction) -> bool:
    """Whether a process's cluster is known, so that asking it again would tell no more.

    A host that is only in additional groups may never have a log of the first group.
    """
    return bool(other.cluster_id or (other.family and not other.group))


def foreign_text(ours: ClusterName, other: Introduction) -> str:
    """Describe a running server of another cluster, and the remedy."""
    server = f"server {other.server_id}" + (f" at {other.address}" if other.address else "")
    if ours.cluster_id in other.recovered_from:
        relation = "which was recovered from this one"
    elif other.cluster_id in ours.recovered_from:
        relation = "from which this one was recovered"
    else:
        return (
            f"{server} belongs to another cluster, and is ignored. Stop it, or correct the "
            "coordination files"
        )
    return (
        f"the cluster has forked: {server} runs the cluster {other.cluster_id}, {relation}. Each "
        "side lacks the other's writes. Back up both clusters, choose one to keep, and stop the "
        "other"
    )
