"""All scenarios, by subject."""

from __future__ import annotations

from collections.abc import Mapping

from tests.bolt.conformance.scenario import Scenario
from tests.bolt.conformance.scenarios.connections import CONNECTIONS
from tests.bolt.conformance.scenarios.databases import DATABASES
from tests.bolt.conformance.scenarios.errors import ERRORS
from tests.bolt.conformance.scenarios.results import RESULTS
from tests.bolt.conformance.scenarios.transactions import TRANSACTIONS
from tests.bolt.conformance.scenarios.values import VALUES

__all__ = ["SCENARIOS"]

SCENARIOS: Mapping[str, tuple[Scenario, ...]] = {
    "Connections": CONNECTIONS,
    "Transactions": TRANSACTIONS,
    "Databases": DATABASES,
    "Results": RESULTS,
    "Values": VALUES,
    "Errors": ERRORS,
}
