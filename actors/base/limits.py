"""Every bound of this package, with its reason."""

from __future__ import annotations

import os

# --- gateway -----------------------------------------------------------------
# Clients of one gateway that have logged in: PostgreSQL defaults to 100, Redis to 10,000; each
# costs us some 30 kB, and an idle one nothing else. One address gets half: others must find room.
CONNECTIONS_MAX = 4_000
CONNECTIONS_PER_ADDRESS_MAX = 2_000
# Connections that have not logged in. All clients come back at once when a gateway has died.
STRANGERS_MAX = 2_000
# Descriptors that a gateway needs besides its connections: Ray's, logs, libraries.
OTHER_DESCRIPTORS = 512
# A connection that has not logged in by then is closed (Neo4j: 30 s).
AUTHENTICATION_SECONDS_MAX = 30.0
# The timeout for a client that is idle or does not read its results.
IDLE_SECONDS_MAX = 30 * 60.0
# The longest silence towards a client that waits for an answer. After it, drivers on Bolt 5
# consider the gateway's host lost. TCP alone would let them wait for ever, because a peer with
# nothing to send never learns that the other host has lost power.
SILENCE_SECONDS_MAX = 15
# The time to live of a routing table, after which drivers ask for a new one (Neo4j: 300 s).
ROUTING_TABLE_SECONDS = 300
# Until this time after the loss of a leader, requests for a routing table wait for a new leader.
ELECTION_WAIT_SECONDS = 3.0
# If a gateway's own server has stepped down and no new leader is known within this time, routing
# drivers are sent to other gateways. An election among connected servers takes less.
ISOLATED_SECONDS = 1.0
# The timeout for such drivers' writes that the server had already proposed. After it, their outcome
# is unknown.
ISOLATED_WRITE_SECONDS = 3.0
# The time that a client gets to read the last data before a closing connection is aborted.
CLOSE_SECONDS_MAX = 5.0
# WebSocket: one frame before and after the client has logged in (a frame is in memory until it is
# whole; the JavaScript driver's have 1,400 bytes), and the request that opens it.
STRANGERS_FRAME_BYTES_MAX = 64 * 1024
CLIENTS_FRAME_BYTES_MAX = 16 * 2**20
HTTP_REQUEST_BYTES_MAX = 64 * 1024  # with the largest token, in base64
# The body of a request to the Query API, as much as a message of a Bolt client; and how long it may
# take to arrive.
HTTP_BODY_BYTES_MAX = 16 * 2**20
HTTP_BODY_SECONDS_MAX = 60.0
# The web page's files are imported on a server's host, by a process with this much memory and time.
UPLOAD_BYTES_MAX = 64 * 2**20
UPLOAD_PROCESS_BYTES_MAX = 2**30
UPLOAD_SECONDS_MAX = 1800.0
# The limit on a gateway's explicit HTTP transactions, which outlive their connections.
HTTP_TRANSACTIONS_MAX = 500
# Answers to pings that a client does not read.
UNREAD_PONG_BYTES_MAX = 64 * 1024
# Bytes read from a refused request before closing, which would otherwise drop the answer.
REFUSED_BYTES_READ = 16 * 1024
# The limit on distinct pairs of address and reason logged per second for closed connections.
ENDS_LOGGED_MAX = 10
# A stopping gateway lets its clients finish their work for at most DRAIN_SECONDS_MAX. While clients
# are connected, it waits at least DRAIN_SECONDS_MIN, so that active ones are told to go elsewhere.
DRAIN_SECONDS_MAX = 5.0
DRAIN_SECONDS_MIN = 1.0
# Requests one gateway may have outstanding; beyond it clients hear a transient error.
OUTSTANDING_REQUESTS_MAX = 10_000
# Bytes of one client's unread answers held by the gateway before it stops asking for more. One
# piece (REPLY_BYTES_MAX) may be added to them. The socket's own buffer keeps fast clients busy.
WRITE_BUFFER_BYTES_MAX = 64 * 1024
# Bytes of requests that one gateway has sent and that are not answered; beyond it clients hear a
# transient error.
OUTSTANDING_BYTES_MAX = 512 * 2**20
# Requests in one message between gateway and server.
BATCH_REQUESTS_MAX = 1_024

# --- server ------------------------------------------------------------------
# Rows travel in pieces of about this size; a larger result is asked for piece by piece.
REPLY_BYTES_MAX = 256 * 1024
# The first piece of a read is small: its rows are with the client while the others are made.
FIRST_REPLY_BYTES_MAX = 16 * 1024
# Batches of writes executed ahead of their replication: enough to fill the pipe (execute, sync,
# send, apply), few enough that waiting writes gather into large batches.
SPECULATIONS_MAX = 4
# Requests that must wait before a batch is executed while another one replicates.
OVERLAPPING_BATCH_MIN = 128
# Group commit, as with PostgreSQL's commit_delay and commit_siblings. While at least SIBLINGS_MIN
# other transactions younger than SIBLING_AGE_SECONDS_MAX are open, a write waits up to SECONDS_MAX
# for its batch to reach WRITES writes.
GROUP_COMMIT_SIBLINGS_MIN = 8
GROUP_COMMIT_SIBLING_AGE_SECONDS_MAX = 0.1
GROUP_COMMIT_SECONDS_MAX = 0.015
GROUP_COMMIT_WRITES = 32
# While batches of writes follow one another within this time, the commit index travels with the
# next batch. After the last batch, followers receive it with this delay.
COMMIT_DELAY_MS = 10
# Write requests waiting to be executed; beyond it they are refused as overloaded.
WAITING_WRITES_MAX = 20_000
# The size limit of those requests: a client's parameters are in memory until they are executed.
WAITING_WRITES_BYTES_MAX = 256 * 2**20
# Requests executed in one batch: bounds the time between two looks at the queue.
WRITE_BATCH_MAX = 512
# Processor time after which a write is taken off the head, and runs beside the others
# (``state_machine/commit/long_writes.py``). This work is wasted, once for each plan.
TRIAL_SECONDS = 0.015
# Processor time is only counted after this wall-clock time, because reading it is a system call.
TRIAL_UNCOUNTED_SECONDS = 0.001
# The wall-clock equivalent of TRIAL_SECONDS, for a write that mostly waits.
TRIAL_ELAPSED_SECONDS_MAX = 0.25
# A statement or COMMIT that works on more rows at once runs beside other writes, and so does CREATE
# INDEX or CREATE CONSTRAINT in a graph with more entities. This number of rows takes some tens of
# milliseconds.
LONG_WRITE_ROWS_MIN = 20_000
# The timeouts of one trigger run. Runs in a serializable COMMIT block all writes to their database.
TRIGGER_SECONDS_MAX = 60.0
SERIAL_TRIGGER_SECONDS_MAX = 2.0
# When a trigger's backlog reaches either limit, transactions that would fire it are refused. Every
# server has the backlog in memory, and writes it with each checkpoint.
TRIGGER_BACKLOG_MAX = 10_000
TRIGGER_BACKLOG_BYTES_MAX = 64 * 2**20
# While trigger runs wait for a user, further runs are dropped once the backlogs exceed
# ``memoryLimit`` divided by this number. The rest is left for writes, which must continue.
AWAITED_BACKLOG_PARTS = 4
# How long ``status`` reports that a trigger has dropped a run or has run too long.
FAILURE_SHOWN_SECONDS = 600.0
# The time budget for a database's trigger backlogs in one batch, and the retry delay of a backlog
# that is blocked.
TRIGGER_BATCH_SECONDS = 0.1
TRIGGER_RETRY_SECONDS = 1.0
# Long writes that run at one time, each on a fork of the graph. Further ones queue.
LONG_WRITES_MAX = 16
# The size of concurrent writes that are buffered for a long write to catch up with. Beyond it, the
# long write is applied to the head at its end, while other writes wait.
MISSED_BYTES_MAX = 64 * 2**20
# A long write of more than two parts is staged while others write (``commit/staging.py``).
STAGED_PART_BYTES = 2**20
# Other clients count as writing for this time after their last write.
OTHER_WRITES_SECONDS = 2.0
# Small Appends on their way to one follower: later entries gather and travel together.
APPENDS_IN_FLIGHT_MAX = 4
# The leader's log beyond its commit index.
UNCOMMITTED_BYTES_MAX = 256 * 2**20
# The size limit of one transaction's writes, which must fit beside other uncommitted ones.
TRANSACTION_BYTES_MAX = 192 * 2**20
# Queries and parameters that a transaction keeps, to run them again on a newer state.
RECORDING_BYTES_MAX = 64 * 2**20
# Open cursors and explicit transactions of one server; each holds a root of the graph.
CURSORS_MAX = 10_000
TRANSACTIONS_MAX = 1_000
# The idle timeout after which an explicit transaction is rolled back (Neo4j: none; operators set
# PostgreSQL's idle_in_transaction_session_timeout to about this).
TRANSACTION_IDLE_SECONDS_MAX = 60.0
# The idle timeout after which a cursor is closed if its client does not pull.
CURSOR_IDLE_SECONDS_MAX = 300.0
# The query timeout, unless the client asks for a shorter one (Memgraph: 600 s; Neo4j: none).
QUERY_SECONDS_MAX = 600.0
# The default staleness bound for reads that a server answers on its own. It is longer than any
# election, so that reads continue during one, and short enough that a partitioned server is noticed
# before its clients have relied much on its data.
READ_STALENESS_SECONDS_MAX = 30.0
# How long a read waits on a server whose graph is older than that, and how long in all, while its
# gateway asks others.
FRESHNESS_SECONDS_MAX = 1.0
STALE_SECONDS_MAX = 5.0
# A follower that is busy applying entries for longer refuses reads, and another server is asked.
APPLY_WAIT_SECONDS_MAX = 0.25
# The default read lease: how long followers elect no other leader after confirming a round of
# reads. It delays a failover by at most this time, and only one in dozens of consecutive reads
# needs a round.
READ_LEASE_MS = 50
READ_LEASE_MS_MAX = 1_000
# How long a gateway vouches for its stalled server. The server then counts as dead, since a stalled
# leader serves nobody and may never recover.
STALL_SECONDS_MAX = 30.0
# How long a server that has just started, and finds no leader, refuses reads: others may have newer
# data. Longer than an election, and shorter than a gateway keeps retrying.
ALONE_SECONDS = 3.0
# How long a linearizable read waits for a leader: longer than any election, but short enough that a
# page which could show older data does not hang.
LEADER_SECONDS_MAX = 10.0
# How long a read waits until the log is applied up to its bookmark (Neo4j: 30 s). A bookmark from
# another cluster, or from before a recovery, may name an index that is never reached.
BOOKMARK_SECONDS_MAX = 30.0
# Memory of one query: rows held by sorting, grouping, collecting, or by the result of a write.
QUERY_BYTES_MAX = 1 * 2**30
# The size limit of one query's spill files. An endless sort reaches it well before its timeout.
QUERY_DISK_BYTES_MAX = 8 * 2**30
# A larger request is not parsed and decoded in the short lane (``execution/scheduler.py``).
SHORT_REQUEST_BYTES_MAX = 16 * 1024
# The time slice of a statement in a query thread (``execution/query_threads.py``).
TURN_SECONDS = 0.005
# Statements that have outlasted their first turn. Each holds a thread; further ones are refused.
LONG_STATEMENTS_MAX = 200
# Additional query threads, for statements that have just begun.
SPARE_QUERY_THREADS = 56
# Graph algorithms that run beside a server at one time, each in a process of its own.
ALGORITHM_TASKS_MAX = 2
# The number of visits to nodes or relationships up to which an algorithm runs in the server's own
# process: some 10 ms, which is also what a task costs.
ALGORITHM_STEPS_HERE = 10_000_000
# A transaction loses its locks when it has been idle for this time while another one waits for
# them. One thread may have begun both, and would wait for itself.
LOCK_IDLE_SECONDS_MAX = 3.0
# A busy transaction loses its locks after it has kept others waiting for this time.
LOCK_SECONDS_MAX = 30.0
# The length of a database's lock queue at which further autocommit writes do not wait.
LOCK_WAITERS_MAX = 1_000
# Ids touched by recent writes, kept to find conflicts of open explicit transactions. Older ones
# take a byte for each id of the graph instead.
TOUCHED_IDS_MAX = 2_000_000
# Messages queued for the server loop. Further ones are dropped, since peers resend them.
INBOX_MESSAGES_MAX = 10_000
# The size limit of those messages. A leader may have far less in flight to one follower.
INBOX_BYTES_MAX = 64 * 2**20
# The log in memory and on disk: a snapshot is taken at this size even if there are fewer entries
# than log_size_snapshot_threshold.
LOG_BYTES_MAX = 512 * 2**20
# A starting server replays the log since its snapshot, so a checkpoint is due at this log size. A
# full snapshot waits until the log is also as large as the last snapshot: snapshots then cost the
# disk about as much as the log does.
LOG_REPLAYED_BYTES = 64 * 2**20
# A witness keeps the log in memory until it has copied a snapshot, which takes time in proportion
# to the graph's size. This bounds its memory where the graph is larger.
WITNESS_LOG_BYTES_MAX = 128 * 2**20
# A server that is told to stop takes a snapshot first if the log since the last one is longer.
LOG_LEFT_BYTES_MAX = 8 * 2**20
# The size of the log before a snapshot that is retained for followers that are a little behind,
# besides the bound in entries (a tenth of log_size_snapshot_threshold; etcd keeps 5,000 entries).
LOG_KEPT_BYTES_MAX = 64 * 2**20
# Unarchived entries are retained too, up to this size (``state_machine/log_archiving.py``).
LOG_UNARCHIVED_BYTES_MAX = 256 * 2**20
# A snapshot file that is being sent is kept for this time after the follower's last request.
SNAPSHOT_LEASE_SECONDS = 60.0
# Superseded snapshot files kept for such followers: bounds the disk space.
SNAPSHOT_LEASES_MAX = 2
# Registered functions (``user_code.py``) are in every server's memory and in snapshot headers.
FUNCTIONS_BYTES_MAX = 16 * 2**20
# Databases of a cluster, unless the operator says otherwise (Neo4j: 100). A start reads the list
# of them all, and SHOW DATABASES has a row for each database and server.
DATABASES_MAX = 20_000
# Even a tiny graph takes some 250 KB while it is open, and a few milliseconds to open. While more
# than OPEN_DATABASES_MIN are open, databases that have been idle for DATABASE_IDLE_SECONDS and hold
# at most CLOSED_DATABASE_BYTES_MAX are closed.
OPEN_DATABASES_MIN = 256
DATABASE_IDLE_SECONDS = 10.0
CLOSED_DATABASE_BYTES_MAX = 4 * 2**20
# A database is busy if it has at least 1 / BUSY_DATABASE_PARTS of a full batch of writes, or of the
# server's limit on open transactions. Other databases go first, and are refused only at twice the
# limits on waiting writes and open transactions.
BUSY_DATABASE_PARTS = 8
# How long a statement about the cluster (ADD SERVER, ...) may take.
ADMINISTRATION_SECONDS_MAX = 60.0
# The minimum number of new ids for reopening a graph after large work (``server/adoption.py``).
REOPENED_IDS_MIN = 200_000
# The minimum interval, in entries and in seconds, between comparisons of the servers' graphs: 1,000
# entries cost some 20 ms of a query thread (benchmarks/digest.py).
DIGEST_ENTRIES = 1_000
DIGEST_SECONDS = 10.0
# Written databases in one comparison; the others are in the next ones.
DIGEST_DATABASES_MAX = 64
# No writes are taken while less is free on the disk: room for the log until a snapshot frees some,
# and for that snapshot's beginning.
DISK_FREE_BYTES_MIN = 256 * 2**20
# How long SHOW STORAGE INFO (the original's limit) and SHOW TRANSACTIONS wait for a server.
INFORMATION_SECONDS_MAX = 1.0
# How long SHOW DATABASES waits for one server before it asks the next.
LISTING_SECONDS_MAX = 2.0
# The size of a transaction's metadata, which others can see; longer metadata is not kept. Neo4j's
# limit is 2,048 characters.
METADATA_BYTES_MAX = 4 * 2**10
# Backups being fetched from one server at once: each holds a root, and a core while it is made.
BACKUPS_MAX = 2
# An image that is being restored is in the log, and in the memory of every server, before it
# becomes the graph; a graph takes some ten times as much. So a file that is larger than the memory
# cannot become a graph there. Windows has no ``sysconf``, and runs no server.
RESTORE_BYTES_MAX = (
    os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") if hasattr(os, "sysconf") else 0
)
# One request of a restore, in PackStream bytes.
RESTORE_PART_BYTES_MAX = 1 * 2**20
# The idle timeout after which a restore is abandoned.
RESTORE_IDLE_SECONDS_MAX = 60.0

# The time for an actor's first answer. Ray replaces a worker that has not come up after a minute,
# so this allows three tries.
ACTOR_START_SECONDS_MAX = 200.0
