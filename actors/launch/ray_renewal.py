"""Restarts a host in its turn, before the certificate with which its Ray started expires.

Channels take a renewed certificate at once, but Ray's processes keep the one that they read at
their start. After its expiry, Ray can neither start an actor nor repair a broken connection.

The hosts' certificates often expire together, so the hosts take turns. A host goes when all members
of its groups are up to date, and none with a lower id wants to go. That must hold for several
polls in a row, in which two hosts that become due at the same moment see each other.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import wait
from contextlib import suppress
from typing import Any

from ray.exceptions import RayError

from rayft.actors.database.rpc.host_secrets import ray_certificate
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.server.secrets_watch import SecretsWatch

__all__ = ["RenewalTurn", "wait_for_renewal"]

POLL_SECONDS = 1.0
ANSWER_SECONDS_MAX = 2.0
CLEAR_POLLS = 3
# The most committed entries that a member may have left to apply.
LAG_MAX = 1_000
# After the expiry, the others may not answer for that very reason. A host then waits this long for
# itself and for each member with a lower id, and goes.
EXPIRED_SECONDS = 20.0

# The answers to ``ServerActor.status``, by group and server id.
Statuses = Mapping[tuple[int, int], Mapping[str, Any]]


class RenewalTurn:
    """Decides when a host that needs a restart may have it."""

    def __init__(self, server_id: int) -> None:
        self._server_id = server_id
        self._clear_polls = 0
        self._expired_at: float | None = None

    def has_come(self, statuses: Statuses, now: float, *, is_expired: bool) -> bool:
        own = {group: one for (group, host), one in statuses.items() if host == self._server_id}
        members = {(group, member[0]) for group, one in own.items() for member in one["members"]}
        is_clear = bool(own) and all(self._lets_go(member, statuses) for member in members)
        self._clear_polls = self._clear_polls + 1 if is_clear else 0
        if is_expired and self._expired_at is None:
            self._expired_at = now
        rank = len({host for _, host in members if host < self._server_id})
        waited = 0.0 if self._expired_at is None else now - self._expired_at
        return self._clear_polls >= CLEAR_POLLS or waited > EXPIRED_SECONDS * (rank + 1)

    def _lets_go(self, member: tuple[int, int], statuses: Statuses) -> bool:
        group, host = member
        status = statuses.get(member)
        if status is None or status.get("stopping") or not status["leader"]:
            return False
        if host < self._server_id and status.get("needs_restart"):
            return False
        lag = statuses[group, self._server_id]["commit_index"] - status["applied_index"]
        return bool(lag <= LAG_MAX)


def wait_for_renewal(
    server_id: int,
    bolt_files: tuple[str, str],
    actors: Callable[[], Sequence[Introduction]],
    stopping: threading.Event,
) -> bool:
    """Wait until this host is to restart. Returns False without TLS, or once it stops anyway."""
    of_ray = ray_certificate()
    secrets = SecretsWatch(bolt_files)
    turn = RenewalTurn(server_id)
    while of_ray is not None and not stopping.wait(POLL_SECONDS):
        now = time.time()
        is_expired = now > of_ray.validity.expires
        if not secrets.report(now).needs_restart:
            turn = RenewalTurn(server_id)
        elif turn.has_come(_statuses(actors()), time.monotonic(), is_expired=is_expired):
            return not stopping.is_set()
    return False


def _statuses(actors: Sequence[Introduction]) -> Statuses:
    calls = {}
    for actor in actors:
        if actor.kind == "server":
            with suppress(RayError):
                calls[actor.handle.status.remote().future()] = actor.group, actor.server_id
    answered = wait(calls, ANSWER_SECONDS_MAX).done
    return {calls[one]: one.result() for one in answered if not one.exception() and one.result()}
