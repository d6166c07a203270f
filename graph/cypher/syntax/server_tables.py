"""The columns of SHOW TRANSACTIONS and SHOW DATABASES, whose rows the engine does not know.

Where such a command is a clause of a query, whoever runs the query gives its rows as a parameter
(``parameter_of``): a list of maps by these columns. What a map lacks is null.
"""

from __future__ import annotations

from typing import Final

__all__ = ["CHOSEN_BY", "MORE_COLUMNS", "SHOWN_COLUMNS", "parameter_of"]

SHOWN_COLUMNS: Final = {
    "transactions": (
        "database",
        "transactionId",
        "currentQueryId",
        "connectionId",
        "clientAddress",
        "username",
        "currentQuery",
        "startTime",
        "status",
        "elapsedTime",
        "metaData",
        "server",
    ),
    "databases": (
        "name",
        "type",
        "aliases",
        "access",
        "address",
        "role",
        "writer",
        "requestedStatus",
        "currentStatus",
        "statusMessage",
        "default",
        "home",
        "constituents",
    ),
}
# What only YIELD gives.
MORE_COLUMNS: Final = {
    # Neo4j knows these besides; all but statusDetails are null here.
    "transactions": (
        "cpuTime",
        "waitTime",
        "idleTime",
        "currentQueryElapsedTime",
        "currentQueryCpuTime",
        "currentQueryWaitTime",
        "currentQueryIdleTime",
        "currentQueryAllocatedBytes",
        "estimatedUsedHeapMemory",
        "allocatedDirectBytes",
        "activeLockCount",
        "pageHits",
        "pageFaults",
        "currentQueryActiveLockCount",
        "currentQueryPageHits",
        "currentQueryPageFaults",
        "currentQueryStartTime",
        "currentQueryStatus",
        "statusDetails",
        "currentQueryProgress",
        "outerTransactionId",
        "parameters",
        "planner",
        "runtime",
        "indexes",
        "protocol",
        "requestUri",
        "resourceInformation",
        "initializationStackTrace",
    ),
    "databases": (
        "databaseID",
        "serverID",
        "currentPrimariesCount",
        "currentSecondariesCount",
        "requestedPrimariesCount",
        "requestedSecondariesCount",
        "creationTime",
        "lastStartTime",
        "lastStopTime",
        "store",
        "lastCommittedTxn",
        "replicationLag",
        "defaultLanguage",
        "options",
    ),
}
# The column that names behind the command are compared with.
CHOSEN_BY: Final = {"transactions": "transactionId", "databases": "name"}


def parameter_of(what: str) -> str:
    """The name of the parameter with the rows."""
    return f"@{what}"
