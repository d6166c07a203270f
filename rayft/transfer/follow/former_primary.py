"""Drops the replication slot that a PostgreSQL switchover has left on the former primary.

That server is a standby now. Nothing advances its slot, so it keeps all log, and from PostgreSQL 17
on the slot's name also keeps it from copying the new primary's slot.
"""

import math
import threading
import time
from contextlib import closing, suppress
from dataclasses import replace
from typing import Final

from rayft.transfer.entities import FileProblem
from rayft.transfer.follow.errors import Interrupted
from rayft.transfer.follow.pgoutput import lsn_text
from rayft.transfer.follow.replication import connected, source_errors
from rayft.transfer.sources.address import SourceAddress

_SWEEP_SECONDS: Final = 30.0
# A copy that PostgreSQL or a tool such as Patroni keeps up to date is not stale.
_DROP_STALE: Final = """
SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots s
WHERE pg_is_in_recovery() AND slot_name = %s AND database = current_database()
  AND plugin = 'pgoutput' AND NOT active AND to_jsonb(s) ->> 'synced' IS DISTINCT FROM 'true'
  AND coalesce(confirmed_flush_lsn < %s::pg_lsn, true)
"""


def switchover_warning(address: SourceAddress, slot: str) -> str:
    remedy = f"run there: SELECT pg_drop_replication_slot('{slot}');"
    if "," in address.host:
        remedy = f"the subscriber removes it if the address has that host. Otherwise {remedy}"
    return (
        "warning: the source has a new primary. The former one may still have the slot "
        f"{slot}, and then keeps all log for it. Once it is a standby, {remedy}"
    )


class SlotSweeper:
    """Drops the stale slot from each standby in an address, from time to time.

    It connects in a background thread, since some hosts may be down.
    """

    def __init__(self, address: SourceAddress, slot: str) -> None:
        query = "&".join(filter(None, [address.query, "target_session_attrs=standby"]))
        hosts = address.host.split(",") if "," in address.host else []
        self._hosts = [replace(address, host=host, query=query) for host in hosts]
        self._slot = slot
        self._thread = threading.Thread()
        self._swept_at = -math.inf
        self._position = 0

    def step(self, position: int) -> None:
        """Begin a sweep if one is due. ``position`` is that of the slot on the primary."""
        now = time.monotonic()
        if self._hosts and now - self._swept_at > _SWEEP_SECONDS and not self._thread.is_alive():
            # A standby's slot is stale if it has not even reached the previous sweep's position.
            earlier = self._position or position
            self._position = position
            self._swept_at = now
            self._thread = threading.Thread(
                target=self._sweep, args=(earlier,), name="rayft-follow-sweep", daemon=True
            )
            self._thread.start()

    def _sweep(self, position: int) -> None:
        for host in self._hosts:
            with (
                suppress(FileProblem, Interrupted),
                source_errors(host),
                closing(connected(host)) as connection,
            ):
                connection.execute(_DROP_STALE, [self._slot, lsn_text(position)])
