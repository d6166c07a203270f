"""The message in which a leader tells the gateways about the health of its group's servers.

Gateways use it to keep reads away from unhealthy servers, and for their health pages and metrics.
"""

from msgspec import Struct, field

from rayft.actors.database.health.decision import HealthProblem


class GroupHealth(Struct, frozen=True):
    """The health of a group according to its leader. It is sent as MessagePack on each change."""

    term: int = 0
    # By server id; each text is as of the health problem's beginning.
    problems: dict[int, HealthProblem] = field(default_factory=dict, name="ailments")
    # Whether the voters that answer are a majority only together with hung ones.
    is_blocked: bool = False
    # The round trips between members, in both directions. Small changes are not announced.
    round_trips_ms: dict[int, dict[int, float]] = {}

    @property
    def hung(self) -> dict[int, HealthProblem]:
        return {server: problem for server, problem in self.problems.items() if problem.is_hung}
