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
# A client that does nothing for so long, or does not read its results, is disconnected.
IDLE_SECONDS_MAX = 30 * 60.0
# A client that waits for an answer hears something within so long, or it may take its gateway's
# host for lost. Drivers do, on Bolt 5: TCP alone would let them wait for ever, because whoever has
# nothing to send never learns that the other host has lost its power.
SILENCE_SECONDS_MAX = 15
# Drivers ask for a new routing table when theirs is so old (Neo4j: 300 s).
ROUTING_TABLE_SECONDS = 300
# For so long after the loss of a leader, a request for a routing table waits for the next one.
ELECTION_WAIT_SECONDS = 3.0
# When a gateway's own server has stepped down and no other leader is heard of for so long, drivers
# that route are sent to other gateways. An election among connected servers takes less.
ISOLATED_SECONDS = 1.0
# Their writes that the server had proposed by then wait so long, and then have an unknown outcome.
ISOLATED_WRITE_SECONDS = 3.0
# What was sent last may take so long to be read before a connection that is closed is cut.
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
# Explicit transactions of one gateway that were begun by HTTP: nobody's connection ends them.
HTTP_TRANSACTIONS_MAX = 500
# Answers to pings that a client does not read.
UNREAD_PONG_BYTES_MAX = 64 * 1024
# Of a request that is refused so much is read, so that the answer is not lost.
REFUSED_BYTES_READ = 16 * 1024
# Different reasons for ending connections that the log tells of in one second.
ENDS_LOGGED_MAX = 10
# A gateway that ends lets its clients finish what is under way: not longer than the one, and not
# shorter than the other, in which active clients hear that they are to go elsewhere.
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
# send, apply), few enough that what waits gathers into large batches.
SPECULATIONS_MAX = 4
# Requests that must wait before a batch is executed while another one replicates.
OVERLAPPING_BATCH_MIN = 128
# Group commit, as with PostgreSQL's commit_delay and commit_siblings. While so many other young
# transactions are open, a write waits for at most so long until the batch has so many writes.
GROUP_COMMIT_SIBLINGS_MIN = 8
GROUP_COMMIT_SIBLING_AGE_SECONDS_MAX = 0.1
GROUP_COMMIT_SECONDS_MAX = 0.015
GROUP_COMMIT_WRITES = 32
# While batches of writes follow one another within this time, followers learn that one is committed
# from the next one. After the last one they are told so much later.
COMMIT_DELAY_MS = 10
# Write requests waiting to be executed; beyond it they are refused as overloaded.
WAITING_WRITES_MAX = 20_000
# Their bytes: a client's parameters are in memory until they are executed.
WAITING_WRITES_BYTES_MAX = 256 * 2**20
# Requests executed in one batch: bounds the time between two looks at the queue.
WRITE_BATCH_MAX = 512
# Processor time after which a write is taken off the head, and runs beside the others
# (``state_machine/commit/long_writes.py``). So much is lost, once for each plan.
TRIAL_SECONDS = 0.015
# The count begins after so long by the clock: asking for processor time is a system call.
TRIAL_UNCOUNTED_SECONDS = 0.001
# The same by the clock, for a write that mostly waits.
TRIAL_ELAPSED_SECONDS_MAX = 0.25
# A statement or COMMIT that works on more rows at once runs beside other writes, and so does CREATE
# INDEX or CREATE CONSTRAINT in a graph with more entities. So many take some tens of milliseconds.
LONG_WRITE_ROWS_MIN = 20_000
# One run of a trigger. Those of a serializable COMMIT hold up all writes of their database.
TRIGGER_SECONDS_MAX = 60.0
SERIAL_TRIGGER_SECONDS_MAX = 2.0
# The backlog of one trigger, from which on the transactions that would fire it are refused. Every
# server has it in memory, and writes it with each checkpoint.
TRIGGER_BACKLOG_MAX = 10_000
TRIGGER_BACKLOG_BYTES_MAX = 64 * 2**20
# While runs wait for a user, further ones are given up when the backlogs have one part in so many
# of a ``memoryLimit``. The rest is for the writes, which must go on.
AWAITED_BACKLOG_PARTS = 4
# ``status`` shows for so long that a trigger has given up a run, or has run too long.
FAILURE_SHOWN_SECONDS = 600.0
# A database's backlogs are worked off for so long in one batch. One that must wait rests so long.
TRIGGER_BATCH_SECONDS = 0.1
TRIGGER_RETRY_SECONDS = 1.0
# Long writes that run at one time, each on a fork of the graph. Further ones queue.
LONG_WRITES_MAX = 16
# Of other writes so much is kept for a long one to catch up with. Beyond it, the long one is
# applied to the head in the end, while other writes wait.
MISSED_BYTES_MAX = 64 * 2**20
# A long write of more than two parts is staged while others write (``commit/staging.py``).
STAGED_PART_BYTES = 2**20
# Others count as writing for so long after their last write.
OTHER_WRITES_SECONDS = 2.0
# Small Appends on their way to one follower: later entries gather and travel together.
APPENDS_IN_FLIGHT_MAX = 4
# The leader's log beyond its commit index.
UNCOMMITTED_BYTES_MAX = 256 * 2**20
# What a single transaction may write: it must find room beside others' that are under way.
TRANSACTION_BYTES_MAX = 192 * 2**20
# Queries and parameters that a transaction keeps, to run them again on a newer state.
RECORDING_BYTES_MAX = 64 * 2**20
# Open cursors and explicit transactions of one server; each holds a root of the graph.
CURSORS_MAX = 10_000
TRANSACTIONS_MAX = 1_000
# An explicit transaction that is not used for so long is rolled back (Neo4j: none; PostgreSQL's
# idle_in_transaction_session_timeout is what operators set to about this).
TRANSACTION_IDLE_SECONDS_MAX = 60.0
# A cursor whose client does not pull for so long is closed.
CURSOR_IDLE_SECONDS_MAX = 300.0
# A query may run for so long unless its client asks for less (Memgraph: 600 s; Neo4j: none).
QUERY_SECONDS_MAX = 600.0
# How old the graph may be that a server shows on its own, unless a read says otherwise: longer than
# any election, so that reads go on during one, and short enough for a server that is cut off to be
# noticed before its clients have built much on what it shows.
READ_STALENESS_SECONDS_MAX = 30.0
# How long a read waits on a server whose graph is older than that, and how long in all, while its
# gateway asks others.
FRESHNESS_SECONDS_MAX = 1.0
STALE_SECONDS_MAX = 5.0
# A follower that has been applying entries for so long refuses reads, and another server is asked.
APPLY_WAIT_SECONDS_MAX = 0.25
# How long followers elect nobody else after a round of reads, unless the operator says otherwise:
# a leader that has died is replaced so much later at most, and of the reads that come one after the
# other one in dozens needs a round.
READ_LEASE_MS = 50
READ_LEASE_MS_MAX = 1_000
# For so long a gateway vouches for its stalled server. Then that counts as dead: a leader that is
# stalled serves nobody, and may be stalled for good.
STALL_SECONDS_MAX = 30.0
# How long a server that has just started, and finds no leader, refuses to show what it has: others
# may have more. Longer than an election, and shorter than a gateway goes on asking.
ALONE_SECONDS = 3.0
# How long a read that must show everything waits for a leader: longer than any election takes, and
# not so long that a page which could show older data hangs.
LEADER_SECONDS_MAX = 10.0
# How long a read waits until the log is applied up to its bookmark (Neo4j: 30 s). A bookmark from
# another cluster, or from before a recovery, may ask for what will never be.
BOOKMARK_SECONDS_MAX = 30.0
# Memory of one query: rows held by sorting, grouping, collecting, or by the result of a write.
QUERY_BYTES_MAX = 1 * 2**30
# Its temporary files. A sort of endless rows reaches this long before its timeout.
QUERY_DISK_BYTES_MAX = 8 * 2**30
# A larger request is not parsed and decoded in the short lane (``execution/scheduler.py``).
SHORT_REQUEST_BYTES_MAX = 16 * 1024
# For so long a statement in a query thread keeps others waiting (``execution/query_threads.py``).
TURN_SECONDS = 0.005
# Statements that have outlasted their first turn. Each holds a thread; further ones are refused.
LONG_STATEMENTS_MAX = 200
# Query threads besides theirs, for statements that have just begun.
SPARE_QUERY_THREADS = 56
# Graph algorithms that run beside a server at one time, each in a process of its own.
ALGORITHM_TASKS_MAX = 2
# Looks at a node or relationship up to which an algorithm runs in the server's own process: some
# 10 ms, which is also what a task costs.
ALGORITHM_STEPS_HERE = 10_000_000
# A transaction loses its locks when it has been idle for so long while another one waits for them.
# One thread may have begun both, and would wait for itself.
LOCK_IDLE_SECONDS_MAX = 3.0
# A busy one loses them when it has kept others waiting for so long.
LOCK_SECONDS_MAX = 30.0
# While so many wait for the locks of a database, further autocommit writes do not wait.
LOCK_WAITERS_MAX = 1_000
# Ids touched by recent writes, kept to find conflicts of open explicit transactions. Older ones
# take a byte for each id of the graph instead.
TOUCHED_IDS_MAX = 2_000_000
# Messages for the server loop that it has not taken; peers resend, so what is above is dropped.
INBOX_MESSAGES_MAX = 10_000
# Their bytes: what a leader may have on its way to a follower is far less.
INBOX_BYTES_MAX = 64 * 2**20
# The log in memory and on disk: a snapshot is taken at this size even if there are fewer entries
# than log_size_snapshot_threshold.
LOG_BYTES_MAX = 512 * 2**20
# A server that starts applies the log since its snapshot. So that is no longer than this, or than
# the snapshot if that is larger: snapshots then cost the disk about as much as the log does.
LOG_REPLAYED_BYTES = 64 * 2**20
# A witness keeps the log in memory until it has copied a snapshot, which takes as long as the graph
# is large. This bounds its memory where the graph is larger.
WITNESS_LOG_BYTES_MAX = 128 * 2**20
# A server that is told to stop takes a snapshot first if the log since the last one is longer.
LOG_LEFT_BYTES_MAX = 8 * 2**20
# Of the log before a snapshot this much stays for followers that are a little behind, besides the
# bound in entries (a tenth of log_size_snapshot_threshold; etcd keeps 5,000 entries).
LOG_KEPT_BYTES_MAX = 64 * 2**20
# What is not archived yet stays as well, within this limit (``state_machine/log_archiving.py``).
LOG_UNARCHIVED_BYTES_MAX = 256 * 2**20
# A snapshot file that a follower is being sent is not removed before it has not asked for so long.
SNAPSHOT_LEASE_SECONDS = 60.0
# Superseded snapshot files kept for such followers: bounds the disk space.
SNAPSHOT_LEASES_MAX = 2
# What users register (``user_code.py``) is in the memory of all servers, and in snapshots' heads.
FUNCTIONS_BYTES_MAX = 16 * 2**20
# Databases of a cluster, unless the operator says otherwise (Neo4j: 100). A start reads the list
# of them all, and SHOW DATABASES has a row for each database and server.
DATABASES_MAX = 20_000
# Even a tiny graph takes some 250 KB while it is open, and a few milliseconds to open. So beyond so
# many, those are closed that no request has named for so long, if their data is so small.
OPEN_DATABASES_MIN = 256
DATABASE_IDLE_SECONDS = 10.0
CLOSED_DATABASE_BYTES_MAX = 4 * 2**20
# A database is busy if it has one part in so many of a full batch of writes, or of the server's
# open transactions. The others go before it, and may exceed those limits by as much again.
BUSY_DATABASE_PARTS = 8
# How long a statement about the cluster (ADD SERVER, ...) may take.
ADMINISTRATION_SECONDS_MAX = 60.0
# A graph is reopened after large work if it has used so many new ids (``server/adoption.py``).
REOPENED_IDS_MIN = 200_000
# The servers compare their graphs when so many entries and seconds have passed since the last
# time: 1,000 entries cost some 20 ms of a query thread (benchmarks/digest.py).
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
# What a client may say of a transaction for others to see; a longer text is not kept. Neo4j's limit
# is 2,048 characters.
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
# A restore whose client is silent for so long is given up.
RESTORE_IDLE_SECONDS_MAX = 60.0

# The time for an actor's first answer. Ray replaces a worker that has not come up after a minute,
# so this allows three tries.
ACTOR_START_SECONDS_MAX = 200.0
