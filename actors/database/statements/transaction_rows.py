"""Defines the rows with which servers answer SHOW TRANSACTIONS, and the transaction ids in them."""

ENDED = "Transaction terminated."
NOT_FOUND = "Transaction not found."
READER_SILENT = (
    "A reader process did not answer. If it has the transaction, the transaction ends when the "
    "reader resumes or is replaced."
)

# The fields of a row, in order. While no query runs, ``query_id`` is 0 and ``query`` is empty.
# ``started`` is in ISO 8601, and ``name`` is the client's idempotency key.
ROW = (
    "gateway",
    "connection",
    "transaction",
    "query_id",
    "query",
    "started",
    "milliseconds",
    "status",
    "name",
    "username",
    "job",  # for gds.listProgress: id, name and progress, or None
    "database",
    "details",  # the transactions whose locks this one waits for, or None
)


def transaction_name(gateway: int, identity: int) -> str:
    """The transaction id that clients see.

    The low bits of a gateway's random key make it unique.
    """
    return f"neo4j-transaction-{gateway & 0xFFFFFF:x}-{identity}"


def is_of_gateway(name: str, gateway: int) -> bool:
    """Whether a transaction id may have been given out by the gateway with key ``gateway``."""
    return name.startswith(transaction_name(gateway, 0)[:-1])  # without the final "0"


def connection_name(gateway: int, number: int) -> str:
    """The cluster-wide id of a client connection, such as ``bolt-1f2e3d-4``."""
    return f"bolt-{gateway & 0xFFFFFF:x}-{number}"
