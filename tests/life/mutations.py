"""Fixes that are taken out again, each with the steps of a life that must then fail.

``python -m tests.life.mutations [NAME ...]`` lives each script with the fix, and then without it.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any, NamedTuple

import pytest
import structlog
from pytest import MonkeyPatch

from rayft.actors.execution.database import Databases
from rayft.actors.server.assembly import Assembly
from rayft.actors.server.repair import erasure
from rayft.actors.server.repair.lending import Lending
from rayft.actors.server.repair.repairing import Repairer
from rayft.actors.server.repair.space import Space
from rayft.actors.state_machine.room_watch import RoomWatch
from rayft.actors.storage.block_directory import BlockDirectory
from tests.life import site
from tests.life.running import live

SEEDS = 5  # one of which must fail
Patch = Callable[[MonkeyPatch], None]


class Mutation(NamedTuple):
    patch: Patch
    script: list[str]
    servers: int


MUTATIONS: dict[str, Mutation] = {}


def mutation(script: str, servers: int = 3) -> Callable[[Patch], Patch]:
    def register(patch: Patch) -> Patch:
        MUTATIONS[patch.__name__] = Mutation(patch, script.split(), servers)
        return patch

    return register


_DAMAGE = "create_nodes create_database create_database damage_all_servers"
_ERASURE = "create_nodes update_node take_checkpoint delete_node erase_deleted_data"


@mutation(_DAMAGE)
def damage_ends_the_server(patch: MonkeyPatch) -> None:
    patch.setattr(Assembly, "_on_missing", lambda self, _, what: self._on_damage(what))


@mutation(_DAMAGE)
def only_equal_blocks_are_lent(patch: MonkeyPatch) -> None:
    patch.setattr(Lending, "checkpoint", lambda *_: None)


@mutation("lose_database_and_restore", servers=1)
def logged_write_ends_the_server(patch: MonkeyPatch) -> None:
    def suspend(self: Databases, database: Any) -> None:
        raise self.damage_error(database.record.number)

    patch.setattr(Databases, "suspend", suspend)


@mutation("lose_database_and_restore")
def status_names_no_damage(patch: MonkeyPatch) -> None:
    patch.setattr(Repairer, "_report", lambda _: None)


@mutation("lose_database_and_restore", servers=1)
def restore_keeps_the_damaged_block(patch: MonkeyPatch) -> None:
    patch.setattr(BlockDirectory, "offer", lambda *_: None)


@mutation("fill_and_free_disks")
def full_disk_refuses_deletions(patch: MonkeyPatch) -> None:
    patch.setattr(RoomWatch, "has_disk_reserve", lambda self, *_: not self.disk_refusal)


@mutation("fill_and_free_disks", servers=1)
def reserve_is_not_used(patch: MonkeyPatch) -> None:
    patch.setattr(Space, "is_due", False)


@mutation(_ERASURE)
def erasure_keeps_the_graphs(patch: MonkeyPatch) -> None:
    patch.setattr(erasure._Scratch, "_add", lambda *_: None)


@mutation(f"create_database {_ERASURE}", servers=1)
def erasure_keeps_the_files(patch: MonkeyPatch) -> None:
    patch.setattr(Space, "empty_files", lambda *_: iter(()))


def failure_without(name: str) -> str:
    """How a life fails without a fix, though it passes with it; empty if none does."""
    take_out, script, servers = MUTATIONS[name]
    for seed in range(SEEDS):
        live(seed, script=script, servers=servers)
        with MonkeyPatch.context() as patch:
            patch.setattr(site, "_PATIENCE_SECONDS", 20)
            take_out(patch)
            try:
                live(seed, script=script, servers=servers)
            except (Exception, pytest.fail.Exception) as error:
                return f"seed {seed}: {error!r:.150}"
    return ""


if __name__ == "__main__":
    structlog.configure(processors=[], logger_factory=structlog.ReturnLoggerFactory())
    failures = {name: failure_without(name) for name in sys.argv[1:] or MUTATIONS}
    print(*(f"{name}: {text or 'NOT FOUND'}" for name, text in failures.items()), sep="\n")
    sys.exit(not all(failures.values()))
