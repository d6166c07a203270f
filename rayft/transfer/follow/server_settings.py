"""Checks that a PostgreSQL server's settings and the user's privileges allow logical replication.

A subscriber runs these checks whenever it connects. Each problem comes with its remedy.

Hosted services refuse ``ALTER SYSTEM`` and ``ALTER ROLE ... REPLICATION``. Their remedies are those
of their manuals.
"""

from collections.abc import Iterator
from typing import Any, Final

from rayft.transfer.follow.replication import FAILOVER_VERSION

_VERSION_MIN: Final = 13
# Amazon's hosted servers grant replication through a role.
_SERVER: Final = """
SELECT current_setting('wal_level'), pg_is_in_recovery(), quote_ident(rolname),
  rolsuper OR rolreplication OR EXISTS (
    SELECT FROM pg_roles WHERE rolname = 'rds_replication' AND pg_has_role(oid, 'MEMBER')),
  current_setting('max_wal_senders')::int, current_setting('max_replication_slots')::int,
  (SELECT count(*) FROM pg_replication_slots WHERE slot_name <> %s)
FROM pg_roles WHERE rolname = current_user
"""
_LIMITS: Final = """
SELECT current_setting('max_slot_wal_keep_size'), current_setting('synchronous_standby_names')
"""
_AMAZON: Final = "\n    On Amazon RDS or Aurora,"
_NEON: Final = "\n    On Neon,"
_GROUP: Final = "in the parameter group (Aurora: that of the cluster)"


def server_problems(connection: Any, slot: str) -> Iterator[str]:
    """Yield the settings and privileges that are missing, each with its remedy."""
    if connection.info.server_version < _VERSION_MIN * 10_000:
        yield f"the server is older than PostgreSQL {_VERSION_MIN}"
        return
    row = connection.execute(_SERVER, [slot]).fetchone()
    wal_level, is_standby, user, may_replicate, senders_max, slots_max, other_slots = row
    if is_standby:
        yield "the server is a standby. Give the address of the primary"
    if wal_level != "logical":
        yield (
            f"wal_level is {wal_level}. Restart PostgreSQL after: ALTER SYSTEM SET wal_level = "
            f"logical;{_AMAZON} set rds.logical_replication to 1 {_GROUP}, and reboot."
            f"{_NEON} enable logical replication in the project's settings."
        )
    if not senders_max:
        yield f"max_wal_senders is 0. {_with_restart('max_wal_senders', 10)}"
    if other_slots >= slots_max:
        remedy = _with_restart("max_replication_slots", slots_max + 10)
        yield f"no replication slot is free. {remedy}{_NEON} drop a slot that is not in use."
    if not may_replicate:
        yield (
            f"the user may not replicate. Run as a superuser: ALTER ROLE {user} REPLICATION;"
            f"{_AMAZON} run GRANT rds_replication TO {user};"
            f"{_NEON} use a role that was made in its console, CLI or API, and not with SQL."
        )


def _with_restart(name: str, value: int) -> str:
    return (
        f"Restart PostgreSQL after: ALTER SYSTEM SET {name} = {value};"
        f"{_AMAZON} set {name} {_GROUP}, and reboot."
    )


def server_warnings(connection: Any) -> Iterator[str]:
    log_limit, synchronous = connection.execute(_LIMITS).fetchone()
    if log_limit == "-1":
        yield (
            "nothing limits the log that the source keeps for a slot. To protect its disk, run: "
            "ALTER SYSTEM SET max_slot_wal_keep_size = '20GB'; SELECT pg_reload_conf();"
            f"{_AMAZON} set max_slot_wal_keep_size {_GROUP}."
            f"{_NEON} an inactive slot is removed after about 40 hours."
        )
    if "*" in synchronous:
        yield (
            "synchronous_standby_names has *, so the source may take this subscriber for a "
            "synchronous standby. List the real standbys by name there"
        )
    if connection.info.server_version < FAILOVER_VERSION:
        yield (
            "PostgreSQL before 17 has no failover slots. After a switchover, the subscriber "
            "refreshes the graph, and the former primary keeps the slot and its log. List all "
            "hosts in the address, and the subscriber removes that slot"
        )
