"""Fixes that are taken out again, each with the steps of a life that must then fail.

``python -m tests.servers.life.mutations [NAME ...]`` lives each script with the fix, and then
without it.
"""

import asyncio
import sys
from collections.abc import Callable
from typing import Any, NamedTuple

import pytest
import structlog
from pytest import MonkeyPatch

from rayft.actors.database.auth import mirrored_access
from rayft.actors.database.databases import quota
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.gateway.commands import tables
from rayft.actors.database.server.keeper import ServerKeeper
from rayft.actors.database.server.repair import erasure
from rayft.actors.database.server.repair.block_server import BlockServer
from rayft.actors.database.server.repair.repairing import Repairer
from rayft.actors.database.server.repair.space import Space
from rayft.actors.database.state_machine.capacity_watch import CapacityWatch
from rayft.actors.database.state_machine.commit.trigger_users import TriggerUsers
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.storage.block_directory import BlockDirectory
from rayft.actors.database.storage.spares import Spares
from rayft.backup import choosing, pruning, remote, retention, verification
from rayft.backup.access import SavedAccess
from rayft.backup.leases import Lease
from rayft.backup.standby import cluster as standby_cluster
from rayft.graph.library.apoc import conversions
from rayft.graph.library.triggers import variables
from tests.servers.life import site
from tests.servers.life.running import live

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
    patch.setattr(ServerKeeper, "on_missing", lambda self, _, what: self.on_damage(what))


@mutation(_DAMAGE)
def only_equal_blocks_are_lent(patch: MonkeyPatch) -> None:
    patch.setattr(BlockServer, "checkpoint", lambda *_: None)


@mutation("damage_one_database_everywhere")
def parity_is_not_used(patch: MonkeyPatch) -> None:
    patch.setattr(BlockDirectory, "correct", lambda *_: None)


@mutation("create_database await_the_last_good_copy")
def log_is_cut_despite_damage(patch: MonkeyPatch) -> None:
    patch.setattr(Repairer, "holds_log", lambda _: False)


@mutation("damage_all_manifests")
def manifest_has_no_spare(patch: MonkeyPatch) -> None:
    patch.setattr(Spares, "renew", lambda *_: None)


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
    patch.setattr(CapacityWatch, "has_disk_reserve", lambda self, *_: not self.disk_refusal)


@mutation("fill_and_free_disks", servers=1)
def reserve_is_not_used(patch: MonkeyPatch) -> None:
    patch.setattr(Space, "is_due", False)


@mutation(_ERASURE)
def erasure_keeps_the_graphs(patch: MonkeyPatch) -> None:
    patch.setattr(erasure.PurgedGraphs, "purge", lambda _, graph: graph.top)


@mutation(f"create_database {_ERASURE}", servers=1)
def erasure_keeps_the_files(patch: MonkeyPatch) -> None:
    patch.setattr(Space, "empty_files", lambda *_: iter(()))


@mutation("erase_what_a_trigger_holds", servers=1)
def erasure_overlooks_triggers(patch: MonkeyPatch) -> None:
    patch.setattr(erasure, "PARTS", [part for part in erasure.PARTS if part.name != "triggers"])


@mutation("restore_waiting_runs", servers=1)
def runs_do_not_wait_for_users(patch: MonkeyPatch) -> None:
    patch.setattr(TriggerUsers, "obstacle", lambda *_: None)


@mutation("reset_to_a_waiting_run", servers=1)
def the_past_has_no_backlogs(patch: MonkeyPatch) -> None:
    patch.setattr(Replica, "past_has_triggers", False)


@mutation("erase_beside_large_values", servers=1)
def erasure_writes_clean_blocks_again(patch: MonkeyPatch) -> None:
    patch.setattr(erasure.PurgedGraphs, "keep", lambda self, name: name in self.series.places)


@mutation("audit_deletions_by_apoc", servers=1)
def deletions_remove_nothing(patch: MonkeyPatch) -> None:
    entities = variables._entities

    def without_deleted_nodes(events: Any, root: Any, entity: str, how: str) -> Any:
        return [] if entity == variables.NODE else entities(events, root, entity, how)

    patch.setattr(variables, "_entities", without_deleted_nodes)


@mutation("audit_deletions_by_apoc", servers=1)
def deleted_relationships_have_no_type(patch: MonkeyPatch) -> None:
    to_json = conversions._relationship_json
    patch.setattr(conversions, "_relationship_json", lambda *of: to_json(*of) | {"label": None})


@mutation("create_user grant deny_a_function", servers=1)
def gateways_check_no_function(patch: MonkeyPatch) -> None:
    patch.setattr(tables, "check_execute", lambda *_: asyncio.sleep(0))


_RESET = "keep_past create_nodes back_up_on_schedule reset_database"
_DENIAL = "create_nodes create_user grant deny_or_revoke"


@mutation("create_database back_up_on_schedule back_up_once lose_everything back_up_once", 1)
def keep_deletes_for_a_lost_cluster(patch: MonkeyPatch) -> None:
    maker = retention._other_maker
    patch.setattr(retention, "_other_maker", lambda *a: "" if "cluster" in maker(*a) else maker(*a))
    patch.setattr(retention, "_items_in", lambda _: {})


@mutation(f"back_up_on_schedule {_RESET} back_up_for_the_log", servers=1)
def extra_backup_pushes_one_out(patch: MonkeyPatch) -> None:
    patch.setattr(retention, "_first_kept", lambda own, _, policy: max(0, len(own) - policy.keep))


@mutation("back_up_on_schedule back_up_on_schedule back_up_once", servers=1)
def keep_deletes_for_a_schedule(patch: MonkeyPatch) -> None:
    patch.setattr(retention, "_other_maker", lambda *_: "")


@mutation(f"{_DENIAL} restore_a_copy", servers=1)
def denials_stay_behind(patch: MonkeyPatch) -> None:
    patch.setattr(SavedAccess, "restore_denials", lambda *_: None)


@mutation(f"back_up_on_schedule {_DENIAL} lose_everything", servers=1)
def users_stay_behind(patch: MonkeyPatch) -> None:
    patch.setattr(SavedAccess, "restore_users", lambda *_: None)


@mutation("create_branch back_up_on_schedule lose_everything", servers=1)
def branches_stay_behind(patch: MonkeyPatch) -> None:
    patch.setattr(
        "rayft.actors.database.state_machine.restoring.restore_entries._restore_branches",
        lambda *_: None,
    )


@mutation("back_up_on_schedule lose_everything", servers=1)
def restore_omits_the_log(patch: MonkeyPatch) -> None:
    patch.setattr(choosing, "latest_point", lambda *_: None)


@mutation(f"{_RESET} create_nodes restore_a_moment", servers=1)
def verify_overlooks_a_reset(patch: MonkeyPatch) -> None:
    patch.setattr(verification, "replay", lambda *_, **__: None)


@mutation(
    "back_up_on_schedule create_nodes create_nodes back_up_on_schedule "
    "create_nodes damage_archived_log restore_a_moment",
    1,
)
def verify_overlooks_damage(patch: MonkeyPatch) -> None:
    verify_overlooks_a_reset(patch)


@mutation("keep_past create_nodes follow reset_database follow", servers=1)
def standby_is_not_copied_anew(patch: MonkeyPatch) -> None:
    patch.setattr(standby_cluster, "CopyOutdated", ())


@mutation("follow hold_up_the_standby", servers=1)
def standby_calls_itself_healthy(patch: MonkeyPatch) -> None:
    patch.setattr(standby_cluster.StandbyCluster, "_publish", lambda *_: None)


@mutation("back_up_on_schedule follow lose_everything follow", servers=1)
def standby_follows_any_cluster(patch: MonkeyPatch) -> None:
    patch.setattr(standby_cluster, "check_source", lambda *_: None)


@mutation("create_nodes create_user grant follow deny_or_revoke follow", servers=1)
def standby_gets_no_later_denial(patch: MonkeyPatch) -> None:
    given = mirrored_access.renumbered
    patch.setattr(mirrored_access, "renumbered", lambda *a: (p for p in given(*a) if not p.denied))


@mutation("set_quota churn_under_quota", servers=1)
def captured_changes_count_towards_the_quota(patch: MonkeyPatch) -> None:
    def with_changes(size: Callable[[Any], int]) -> Callable[[Any], int]:
        return lambda root: size(root) + sum(segment.size for segment in root.changes.segments)

    patch.setattr(quota, "shared_bytes", with_changes(quota.shared_bytes))
    patch.setattr(quota, "measured_bytes", with_changes(quota.measured_bytes))


@mutation("create_nodes create_branch set_quota fill_parent_and_branches", servers=1)
def branches_count_towards_the_quota(patch: MonkeyPatch) -> None:
    patch.setattr(quota, "measured_bytes", quota.shared_bytes)


@mutation("create_nodes back_up_to_a_bucket", servers=1)
def objects_are_renamed(patch: MonkeyPatch) -> None:
    patch.setattr(remote, "_is_object_store", lambda _: False)


@mutation("back_up_to_a_bucket", servers=1)
def lease_must_be_deleted(patch: MonkeyPatch) -> None:
    patch.setattr(Lease, "__exit__", lambda self, *_: self.location.remove(self._name))


@mutation("back_up_to_a_bucket", servers=1)
def empty_object_stops_pruning(patch: MonkeyPatch) -> None:
    patch.setattr(pruning, "_backup_files", lambda at: {n for n in at.sizes() if ".backup" in n})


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
    failures = {}
    for name in sys.argv[1:] or MUTATIONS:
        failures[name] = failure_without(name)
        print(f"{name}: {failures[name] or 'NOT FOUND'}", flush=True)
    sys.exit(not all(failures.values()))
