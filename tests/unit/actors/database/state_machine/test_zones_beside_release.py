"""While a server of release 0.9.0 may read the log, it has no offset that pytz lacks."""

from __future__ import annotations

import pytest
from machines import Machines

from rayft.actors.base import formats
from rayft.actors.database.rpc.replies import Status
from rayft.graph.storage.base.zone_codec import old_zone_names
from rayft.graph.storage.digest import digest


@pytest.mark.parametrize("count", [1, 100])
@pytest.mark.parametrize("log_format", [formats.ZONE_OFFSETS - 1, formats.ZONE_OFFSETS])
@pytest.mark.parametrize(("year", "zone"), [(1899, "Europe/Berlin"), (1960, "Africa/Monrovia")])
def test_historic_offsets_wait_for_the_format(count, log_format, year, zone):
    cluster = Machines()
    cluster.leader.machine.replica.newest_format = log_format
    cluster.lead(1)
    write = cluster.write(
        f"UNWIND range(1, {count}) AS i CREATE ({{late: datetime('2020-01-01T09:00[Asia/Tokyo]'), "
        f"early: datetime('{year}-01-01T09:00[{zone}]') + duration({{days: i}})}})"
    )
    assert cluster.done(write) == [Status.DONE]
    names = old_zone_names(b"".join(entry.data for entry in cluster.log))
    assert names == ({zone} if log_format < formats.ZONE_OFFSETS else set())
    assert len({digest(server.database.view()) for server in cluster.servers.values()}) == 1
