"""All kinds of faults, by name, in the order in which they run."""

from .faults import (
    Gateways,
    IsolateLeader,
    KillAll,
    KillLeader,
    Nemesis,
    PartitionHalves,
    Pause,
    Readers,
    SlowLink,
    Snapshots,
)
from .membership import Membership

NEMESES: dict[str, type[Nemesis]] = {
    nemesis.name: nemesis
    for nemesis in (
        KillLeader,
        KillAll,
        Pause,
        Snapshots,
        Readers,
        Gateways,
        Membership,
        PartitionHalves,
        IsolateLeader,
        SlowLink,
    )
}
