"""The columns of SHOW TRANSACTIONS and SHOW DATABASES, whose rows the engine does not know.

If such a command is a clause of a query, the caller passes its rows in a hidden parameter
(``parameter_of``), as a list of maps keyed by these columns. A missing key means null.
"""

from typing import Final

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
# The columns that are shown only with YIELD.
MORE_COLUMNS: Final = {
    # Further columns of Neo4j. All except statusDetails are null here.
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
# The column that a command's arguments are compared with, as in SHOW DATABASE name.
CHOSEN_BY: Final = {"transactions": "transactionId", "databases": "name"}


def parameter_of(what: str) -> str:
    """Return the name of the hidden parameter that holds the rows of ``SHOW what``."""
    return f"@{what}"
