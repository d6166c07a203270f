"""The declaration of every metric that gateways export to Prometheus.

A component of a server reports a value as ``metric.row(value)``, which is a row of SHOW STORAGE
INFO. On each scrape, a gateway fetches these rows from its own server, and exports those that are
declared here. Only the item and its value go over the wire, so the two may run different releases.
A metric without an item is computed by the gateway (``gateway/connections/metrics.py``).

The declarations are not in the components' modules, because a gateway may not import a server.
``make reference`` generates ``docs/reference/metrics.md`` from them, in their order here.
"""

from collections.abc import Callable
from enum import StrEnum
from typing import Any, NamedTuple


class MetricKind(StrEnum):
    """The metric types of Prometheus."""

    COUNTER = "counter"  # only rises until its process restarts; its name ends in ``_total``
    GAUGE = "gauge"
    HISTOGRAM = "histogram"


COUNTER = MetricKind.COUNTER
GAUGE = MetricKind.GAUGE
HISTOGRAM = MetricKind.HISTOGRAM


class Metric(NamedTuple):
    """One metric. Its name, labels and item never change after a release."""

    name: str
    kind: MetricKind
    description: str
    # The item of SHOW STORAGE INFO that has the value.
    item: str = ""
    # Computes the value from an item that is a text or a list, and that is omitted if it is empty.
    summarize: Callable[[Any], float] | None = None
    # The labels, without those of the group.
    labels: tuple[str, ...] = ("server",)

    def row(self, value: Any) -> tuple[str, Any]:
        """The item and the value for a row of SHOW STORAGE INFO."""
        assert self.item, f"{self.name} is declared without an item"
        return self.item, value


def declared_metrics() -> list[Metric]:
    """All metrics of this module."""
    return [value for value in globals().values() if isinstance(value, Metric)]


# --- Servers and their members --------------------------------------------------------------------

SERVER_UP = Metric("rayft_server_up", GAUGE, "1 if the server answers")
SERVER_AILING = Metric(
    "rayft_server_ailing",
    GAUGE,
    "1 if the server's graph is damaged or has diverged from the other servers'",
    item="health",
    summarize=bool,
)
LEADER = Metric("rayft_leader", GAUGE, "1 if the server is the leader")
TERM = Metric("rayft_term", GAUGE, "The server's Raft term, which rises with each election")
GROUP_HAS_LEADER = Metric(
    "rayft_group_has_leader",
    GAUGE,
    "With several groups: 1 if the gateway reaches a leader that can serve the group's databases",
    labels=(),
)
MEMBER_UP = Metric("rayft_member_up", GAUGE, "On the leader: 1 if the member answers")
MEMBER_VOTER = Metric("rayft_member_voter", GAUGE, "On the leader: 1 if the member votes")
MEMBER_LAG = Metric("rayft_member_lag", GAUGE, "On the leader: log entries that the member lacks")
MEMBER_HUNG = Metric(
    "rayft_member_hung",
    GAUGE,
    "On the leader: 1 if the member is hung, or counts for no quorum because of a blocked link",
)
MEMBER_UNHEALTHY = Metric(
    "rayft_member_unhealthy",
    GAUGE,
    "On the leader: 1 for the cause for which the member is hung or slow",
    labels=("server", "cause"),
)

# --- Latencies of disk, threads and network -------------------------------------------------------

SYNC_SECONDS = Metric(
    "rayft_sync_seconds",
    GAUGE,
    "The median latency of appending to the log, including fsync",
    item="sync_seconds",
)
SYNC_WAIT_SECONDS = Metric(
    "rayft_sync_wait_seconds",
    GAUGE,
    "For how long the write or fsync under way has been blocked",
    item="sync_wait_seconds",
)
LOOP_DELAY_SECONDS = Metric(
    "rayft_loop_delay_seconds",
    GAUGE,
    "The mean time for which the server's threads wait to run, because of its work or its host",
    item="loop_delay_seconds",
)
MAJORITY_ROUND_TRIP_SECONDS = Metric(
    "rayft_majority_round_trip_seconds",
    GAUGE,
    "The round-trip time to a quorum; 0 if it is unknown, or all servers have loopback addresses",
    item="majority_round_trip_seconds",
)
REPLICATION_WAIT_SECONDS = Metric(
    "rayft_replication_wait_seconds",
    GAUGE,
    "On the leader: the longest time for which a member that is behind has stored nothing",
    item="replication_wait_seconds",
)

# --- Databases ------------------------------------------------------------------------------------

NODES = Metric("rayft_nodes", GAUGE, "Nodes in the database neo4j", item="vertex_count")
RELATIONSHIPS = Metric(
    "rayft_relationships", GAUGE, "Relationships in the database neo4j", item="edge_count"
)
DATABASES = Metric("rayft_databases", GAUGE, "Databases of the cluster", item="database_count")
DATABASES_STOPPED = Metric(
    "rayft_databases_stopped", GAUGE, "Databases that are stopped", item="stopped_database_count"
)
# The item of these two lists the name, the node count and the relationship count of each database.
DATABASE_NODES = Metric(
    "rayft_database_nodes",
    GAUGE,
    "Nodes in each of the largest databases",
    item="largest_databases",
    labels=("server", "database"),
)
DATABASE_RELATIONSHIPS = Metric(
    "rayft_database_relationships",
    GAUGE,
    "Relationships in each of the largest databases",
    item=DATABASE_NODES.item,
    labels=("server", "database"),
)

# --- Memory and disk ------------------------------------------------------------------------------

MEMORY_BYTES = Metric(
    "rayft_memory_bytes", GAUGE, "Resident memory of the server's process", item="memory_usage"
)
MEMORY_LIMIT_BYTES = Metric(
    "rayft_memory_limit_bytes", GAUGE, "The limit on the server's memory", item="memory_limit"
)
DATA_MEMORY_BYTES = Metric(
    "rayft_data_memory_bytes", GAUGE, "Memory in use, without that of queries", item="data_memory"
)
QUERY_MEMORY_BYTES = Metric(
    "rayft_query_memory_bytes", GAUGE, "Memory of queries and open results", item="query_memory"
)
TRANSACTIONS_STOPPED_FOR_MEMORY = Metric(
    "rayft_transactions_stopped_for_memory_total",
    COUNTER,
    "Transactions that the server has stopped for lack of memory",
    item="transactions_stopped_for_memory",
)
DISK_BYTES = Metric("rayft_disk_bytes", GAUGE, "Size of the data directory", item="disk_usage")
WRITES_REFUSED = Metric(
    "rayft_writes_refused",
    GAUGE,
    "1 if the server is the leader, and refuses writes for lack of memory or free disk space",
    item="refused_writes",
    summarize=bool,
)

# --- Clients and queries --------------------------------------------------------------------------

BOLT_CLIENTS = Metric("rayft_bolt_clients", GAUGE, "Bolt connections of the gateway", labels=())
BOLT_REQUEST_SECONDS = Metric(
    "rayft_bolt_request_seconds",
    HISTOGRAM,
    "The latency of Bolt requests, from their arrival to their answer",
    labels=("request", "outcome"),
)
LONG_QUERIES = Metric(
    "rayft_long_queries", GAUGE, "Long queries that share the CPU", item="long_queries"
)
WAITING_QUERIES = Metric(
    "rayft_waiting_queries", GAUGE, "Queries that wait for their turn", item="waiting_queries"
)
WAITING_WRITES = Metric(
    "rayft_waiting_writes", GAUGE, "Writes that wait for their turn", item="waiting_writes"
)
OVERLOADED_SECONDS = Metric(
    "rayft_overloaded_seconds",
    GAUGE,
    "For how long the server or one of its readers has been overloaded; 0 if none is",
    item="overloaded_seconds",
)

# --- Readers --------------------------------------------------------------------------------------

READERS = Metric("rayft_readers", GAUGE, "Reader processes that take reads", item="readers")
READER_MEMORY_BYTES = Metric(
    "rayft_reader_memory_bytes",
    GAUGE,
    "Memory of the server's readers, without mapped files; it is not part of the server's memory",
    item="reader_memory",
)
READER_QUERIES = Metric(
    "rayft_reader_queries", GAUGE, "Statements that readers are running", item="reader_queries"
)
QUERIES_RUN_BY_READERS = Metric(
    "rayft_queries_run_by_readers_total",
    COUNTER,
    "Statements that readers have run",
    item="queries_run_by_readers",
)
READERS_LOST = Metric(
    "rayft_readers_lost_total",
    COUNTER,
    "Readers that have died",
    item="readers_lost",
)

# --- Triggers and time to live --------------------------------------------------------------------

TRIGGER_BACKLOG = Metric(
    "rayft_trigger_backlog",
    GAUGE,
    "Runs of triggers that are queued after a commit",
    item="trigger_backlog",
)
TRIGGER_FAILURES = Metric(
    "rayft_trigger_failures_total",
    COUNTER,
    "Runs of triggers that have failed on the server",
    item="trigger_failures",
)
STUCK = Metric(
    "rayft_stuck",
    GAUGE,
    "On the leader: triggers and schedules of time to live that are stuck. On each server: also "
    "its notes about wrong indexes, duplicates, and functions that it cannot run",
    item="stuck",
)
TTL_NODES_DELETED = Metric(
    "rayft_ttl_nodes_deleted_total",
    COUNTER,
    "Expired nodes that the server has deleted as the leader",
    item="ttl_nodes_deleted",
)
TTL_RELATIONSHIPS_DELETED = Metric(
    "rayft_ttl_relationships_deleted_total",
    COUNTER,
    "Relationships that the server has deleted because they or their nodes had expired",
    item="ttl_relationships_deleted",
)
TTL_FAILURES = Metric(
    "rayft_ttl_failures_total",
    COUNTER,
    "Failed attempts to delete expired data",
    item="ttl_failures",
)
TTL_DATABASES_EXPIRING = Metric(
    "rayft_ttl_databases_expiring",
    GAUGE,
    "Databases in which the server is deleting expired data, or is about to",
    item="ttl_databases_expiring",
)

# --- Embedded replicas ----------------------------------------------------------------------------

REPLICA_LAG_SECONDS = Metric(
    "rayft_embedded_replica_lag_seconds",
    GAUGE,
    "The age that the replica's copy can prove, as far as the leader knows",
    labels=("server", "id"),
)
REPLICA_LAG_ENTRIES = Metric(
    "rayft_embedded_replica_lag_entries",
    GAUGE,
    "The log entries by which the replica was behind at its last request",
    labels=("server", "id"),
)

# --- Jobs and standbys ----------------------------------------------------------------------------

_JOB_LABELS = ("server", "kind", "id")

JOB_HEALTHY = Metric("rayft_job_healthy", GAUGE, "0 if the job has a problem", labels=_JOB_LABELS)
JOB_STATE = Metric(
    "rayft_job_state", GAUGE, "1 for the job's state", labels=(*_JOB_LABELS, "state")
)
JOB_LAG_SECONDS = Metric(
    "rayft_job_lag_seconds",
    GAUGE,
    "How far the job is behind; for a backup, its age",
    labels=_JOB_LABELS,
)
JOB_SET_ASIDE = Metric(
    "rayft_job_set_aside",
    GAUGE,
    "Dead letters: rows, references and tables that the job could not apply",
    labels=_JOB_LABELS,
)
JOB_LAST_SUCCESS = Metric(
    "rayft_job_last_success_timestamp_seconds",
    GAUGE,
    "The timestamp of the job's last success; 0 for never",
    labels=_JOB_LABELS,
)
JOB_LAST_ERROR = Metric(
    "rayft_job_last_error_timestamp_seconds",
    GAUGE,
    "The timestamp of the job's last error; 0 for never",
    labels=_JOB_LABELS,
)
STANDBY_HEALTHY = Metric(
    "rayft_standby_healthy",
    GAUGE,
    "On a standby: 1 if it follows all databases in time",
    item="standby_healthy",
)
STANDBY_DATABASES_BEHIND = Metric(
    "rayft_standby_databases_behind",
    GAUGE,
    "On a standby: databases that it does not follow, or that are more than a minute behind",
    item="standby_databases_behind",
)
STANDBY_LAG_SECONDS = Metric(
    "rayft_standby_lag_seconds",
    GAUGE,
    "On a standby: the greatest replication lag of a followed database",
    item="standby_lag_seconds",
)

# --- Certificates and secrets ---------------------------------------------------------------------

# The item of these two lists the kind and the expiry of each certificate, and whether that is near.
CERTIFICATE_EXPIRY = Metric(
    "rayft_certificate_expiry_timestamp_seconds",
    GAUGE,
    "The timestamp at which the certificate expires",
    item="certificates",
    labels=("server", "certificate"),
)
CERTIFICATE_EXPIRING = Metric(
    "rayft_certificate_expiring",
    GAUGE,
    "1 if the certificate should have been renewed by now",
    item=CERTIFICATE_EXPIRY.item,
    labels=("server", "certificate"),
)
SECRET_PROBLEMS = Metric(
    "rayft_secret_problems",
    GAUGE,
    "Problems with the host's certificates or token",
    item="secret_problems",
    summarize=len,
)
SECRET_TRANSITIONS = Metric(
    "rayft_secret_transitions",
    GAUGE,
    "Unfinished changes of the host's certificates or token",
    item="secret_transitions",
    summarize=len,
)
