"""The message in which a leader tells the gateways about the health of its group's servers.

Gateways use it to keep reads away from unhealthy servers, and for their health pages and metrics.
"""

from msgspec import Struct

from rayft.actors.database.health.decision import Ailment


class GroupHealth(Struct, frozen=True):
    """The health of a group according to its leader. It is sent as MessagePack on each change."""

    term: int = 0
    ailments: dict[int, Ailment] = {}  # by server id; each text is as of the ailment's beginning
    # Whether the voters that answer are a majority only together with hung ones.
    is_blocked: bool = False
    # The round trips between members, in both directions. Small changes are not announced.
    round_trips_ms: dict[int, dict[int, float]] = {}

    @property
    def hung(self) -> dict[int, Ailment]:
        return {server: ailment for server, ailment in self.ailments.items() if ailment.is_hung}
