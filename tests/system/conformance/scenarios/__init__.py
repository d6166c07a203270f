"""All scenarios, by subject."""

from collections.abc import Mapping

from tests.system.conformance.scenario import Scenario
from tests.system.conformance.scenarios.connections import CONNECTIONS
from tests.system.conformance.scenarios.databases import DATABASES
from tests.system.conformance.scenarios.errors import ERRORS
from tests.system.conformance.scenarios.results import RESULTS
from tests.system.conformance.scenarios.transactions import TRANSACTIONS
from tests.system.conformance.scenarios.values import VALUES

__all__ = ["SCENARIOS"]

SCENARIOS: Mapping[str, tuple[Scenario, ...]] = {
    "Connections": CONNECTIONS,
    "Transactions": TRANSACTIONS,
    "Databases": DATABASES,
    "Results": RESULTS,
    "Values": VALUES,
    "Errors": ERRORS,
}
