"""The limits and timeouts of servers and gateways, each with its rationale.

This file has only constants. To change a limit, change its number here, and search for its name to
find where it is enforced. A *gateway* is the process that speaks Bolt and HTTP to clients. A
*server* is a member of a Raft group, and holds the graphs. A *long write* is one that runs in the
background on a copy-on-write *fork* of the graph, so that it does not block other writes. Figures
in brackets, as in "(Neo4j: 30 s)", are the defaults of other databases.
"""

# --- gateway -----------------------------------------------------------------
# The limit on logged-in clients of one gateway (PostgreSQL: 100; Redis: 10,000). A connection takes
# about 30 kB, and costs nothing else while idle. One client address may use half of the limit,
# which leaves room for others.
CONNECTIONS_MAX = 4_000
CONNECTIONS_PER_ADDRESS_MAX = 2_000
# The limit on connections that have not logged in yet. It is high because all clients reconnect at
# once when a gateway has died.
UNAUTHENTICATED_MAX = 2_000
# Descriptors that a gateway needs besides its connections: Ray's, logs, libraries.
OTHER_DESCRIPTORS = 512
# A connection that has not logged in within this time is closed (Neo4j: 30 s).
AUTHENTICATION_SECONDS_MAX = 30.0
# The timeout for a client that is idle or does not read its results.
IDLE_SECONDS_MAX = 30 * 60.0
# The longest silence towards a client that waits for an answer. After it, drivers on Bolt 5
# consider the gateway's host lost. TCP alone would let them wait for ever, because a peer with
# nothing to send never learns that the other host has lost power.
SILENCE_SECONDS_MAX = 15
# The same limit for a database inside a program (``rayft.open``). Its clients are on its own host,
# where a socket closes as soon as the process dies. Silence only means that the process is slow.
IN_PROCESS_SILENCE_SECONDS_MAX = 20 * 60
# The time to live of a routing table, after which drivers ask for a new one (Neo4j: 300 s).
ROUTING_TABLE_SECONDS = 300
# Until this time after the loss of a leader, requests for a routing table wait for a new leader.
ELECTION_WAIT_SECONDS = 3.0
# If a gateway's own server has stepped down and no new leader is known within this time, routing
# drivers are sent to other gateways. An election among connected servers takes less.
ISOLATED_SECONDS = 1.0
# An isolated gateway (see ISOLATED_SECONDS) may have writes of routing drivers that its server has
# already proposed. After this timeout, their outcome is reported as unknown.
ISOLATED_WRITE_SECONDS = 3.0
# The time that a client gets to read the last data before a closing connection is aborted.
CLOSE_SECONDS_MAX = 5.0
# The size limits of a WebSocket frame before login and after login, and of the HTTP request that
# opens the connection. A frame is buffered until it is complete. The JavaScript driver sends frames
# of 1,400 bytes.
UNAUTHENTICATED_FRAME_BYTES_MAX = 64 * 1024
CLIENTS_FRAME_BYTES_MAX = 16 * 2**20
HTTP_REQUEST_BYTES_MAX = 64 * 1024  # has room for the largest token, in base64
# The size limit of a Query API request's body, which equals that of a Bolt message, and the timeout
# for receiving the body.
HTTP_BODY_BYTES_MAX = 16 * 2**20
HTTP_BODY_SECONDS_MAX = 60.0
# Files that are uploaded through the web page are imported by a process on a server's host. These
# are the limits on the upload's size, and on that process's memory and running time.
UPLOAD_BYTES_MAX = 64 * 2**20
UPLOAD_PROCESS_BYTES_MAX = 2**30
UPLOAD_SECONDS_MAX = 1800.0
# The limit on the rows, in typed JSON, of which such a process writes a file for the web page.
DOWNLOAD_BYTES_MAX = 2**30
# The limit on a gateway's explicit HTTP transactions, which outlive their connections.
HTTP_TRANSACTIONS_MAX = 500
# The limit on buffered WebSocket pongs for a client that sends pings and does not read.
UNREAD_PONG_BYTES_MAX = 64 * 1024
# How many bytes of a refused request are read before the socket is closed. Closing a socket with
# unread data would discard the response.
REFUSED_BYTES_READ = 16 * 1024
# The limit on distinct pairs of address and reason logged per second for closed connections.
ENDS_LOGGED_MAX = 10
# A stopping gateway lets its clients finish their work for at most DRAIN_SECONDS_MAX. While clients
# are connected, it waits at least DRAIN_SECONDS_MIN, so that active ones are told to go elsewhere.
DRAIN_SECONDS_MAX = 5.0
DRAIN_SECONDS_MIN = 1.0
# The limit on one gateway's unanswered requests. Beyond it, clients get a transient error.
OUTSTANDING_REQUESTS_MAX = 10_000
# When the gateway has buffered this many unread bytes for a client, it stops fetching results for
# that client. One more reply may still arrive. The socket's own buffer keeps fast clients busy.
WRITE_BUFFER_BYTES_MAX = 64 * 1024
# The limit on the total size of one gateway's unanswered requests. Beyond it, clients get a
# transient error.
OUTSTANDING_BYTES_MAX = 512 * 2**20
# The maximum number of requests in one message from a gateway to a server.
BATCH_REQUESTS_MAX = 1_024

# --- server ------------------------------------------------------------------
# Rows travel in pieces of about this size; a larger result is asked for piece by piece.
REPLY_BYTES_MAX = 256 * 1024
# A gateway asks another host for larger replies, and for more rows than its client has asked for
# (``gateway/session/read_ahead.py``). Its results share READ_AHEAD_BYTES_MAX, which is half of what
# a server keeps for a gateway until it is acknowledged. Replies in columns grow on one host, too.
LARGE_REPLY_BYTES_MAX = 4 * 2**20
READ_AHEAD_BYTES_MAX = 16 * 2**20
READ_AHEAD_ROWS_MAX = 2**18
# The first reply of a read is small, so that the client gets its first rows while the rest is being
# computed.
FIRST_REPLY_BYTES_MAX = 16 * 1024
# The limit on log entries that are executed speculatively, before they are replicated. Each keeps a
# version of the graph.
SPECULATIONS_MAX = 64
# While a batch is being replicated, the next one starts at once if at least this many requests are
# waiting, and fewer than LARGE_BATCHES_MAX are uncommitted. That is enough to fill the pipeline
# (execute, sync, send, apply). Distant servers get further batches (``raft/window.py``).
OVERLAPPING_BATCH_MIN = 128
LARGE_BATCHES_MAX = 4
# No further batch starts for the sake of distant servers while this many bytes are uncommitted.
OVERLAPPING_BYTES_MAX = 16 * 2**20
# The limit on the uncommitted batches of one CALL IN CONCURRENT TRANSACTIONS.
CONCURRENT_BATCHES_MAX = 16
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
# The limit on the total size of waiting writes, whose parameters stay in memory until they run.
WAITING_WRITES_BYTES_MAX = 256 * 2**20
# The limit on requests in one write batch. It bounds the time until the queue is checked again.
WRITE_BATCH_MAX = 512
# The limit on a batch's expected processor time, and the limit while a server has several tenants.
# A quiet tenant's write waits for a few batches, whereas a lone tenant gains by large ones.
WRITE_BATCH_SECONDS_MAX = 0.1
SHARED_BATCH_SECONDS_MAX = 0.008
# The limit on a write's processor time while it runs alone and blocks other writes. A slower write
# is aborted, and restarted in the background (``state_machine/commit/long_writes.py``). This wastes
# the first attempt, but only once for each query plan.
TRIAL_SECONDS = 0.015
# Processor time is only counted after this wall-clock time, because reading it is a system call.
TRIAL_UNCOUNTED_SECONDS = 0.001
# The wall-clock equivalent of TRIAL_SECONDS, for a write that mostly waits.
TRIAL_ELAPSED_SECONDS_MAX = 0.25
# A statement or COMMIT that works on more than this many rows at once runs concurrently with other
# writes. So does CREATE INDEX or CREATE CONSTRAINT in a graph with more than this many entities.
# This number of rows takes some tens of milliseconds.
LONG_WRITE_ROWS_MIN = 20_000
# The timeouts of one trigger run. Runs in a serializable COMMIT block all writes to their database.
TRIGGER_SECONDS_MAX = 60.0
SERIAL_TRIGGER_SECONDS_MAX = 2.0
# When a trigger's backlog reaches either limit, transactions that would fire it are refused. Every
# server has the backlog in memory, and writes it with each checkpoint.
TRIGGER_BACKLOG_MAX = 10_000
TRIGGER_BACKLOG_BYTES_MAX = 64 * 2**20
# While a trigger cannot run because its user is missing, new runs are dropped once the database's
# trigger backlogs exceed ``memoryLimit`` divided by this number. The rest of the memory is left for
# writes, which must continue.
AWAITED_BACKLOG_PARTS = 4
# How long ``status`` reports that a trigger has dropped a run or has run too long.
FAILURE_SHOWN_SECONDS = 600.0
# The time budget for a database's trigger backlogs in one batch, and the retry delay of a backlog
# that is blocked.
TRIGGER_BATCH_SECONDS = 0.1
TRIGGER_RETRY_SECONDS = 1.0
# The limit on concurrent long writes, each of which runs on a fork of the graph. Others queue.
LONG_WRITES_MAX = 16
# While a long write runs, other writes are buffered so that it can catch up with them. If they
# exceed this size, the finished long write is instead applied to the newest state, while other
# writes wait.
MISSED_BYTES_MAX = 64 * 2**20
# The usual and the smallest size of one part of a staged write set (``commit/staging.py``), and the
# limit on the uncommitted parts. A long write of more than two usual parts can be staged.
STAGED_PART_BYTES = 2**20
STAGED_PART_BYTES_MIN = 2**17
STAGED_PARTS_MAX = 16
# A short write whose write set is larger than this becomes a long write, if it would be staged.
LONG_WRITE_BYTES_MIN = 2 * STAGED_PART_BYTES
# Other clients count as writing for this time after their last write.
OTHER_WRITES_SECONDS = 2.0
# The limit on small Append messages in flight to a near follower. Later entries are batched.
APPENDS_IN_FLIGHT_MAX = 4
# The size limit of the uncommitted entries in the leader's log.
UNCOMMITTED_BYTES_MAX = 256 * 2**20
# The size limit of one transaction's writes, which must fit beside other uncommitted ones.
TRANSACTION_BYTES_MAX = 192 * 2**20
# The size limit of the queries and parameters that a transaction records, so that it can run them
# again on a newer state.
RECORDING_BYTES_MAX = 64 * 2**20
# The limits on one server's open cursors and explicit transactions. Each pins a version of the
# graph.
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
# How long a read waits on one server whose graph exceeds the staleness bound, and how long it waits
# in total while its gateway tries other servers.
FRESHNESS_SECONDS_MAX = 1.0
STALE_SECONDS_MAX = 5.0
# A follower that is busy applying entries for longer than this refuses reads, which then go to
# another server.
APPLY_WAIT_SECONDS_MAX = 0.25
# The default duration of the leader's read lease. After a heartbeat round has confirmed the leader,
# followers elect no other one for this time, so dozens of reads can skip their own rounds. The
# lease delays a failover by at most this time. Between distant hosts the default lease is longer.
READ_LEASE_MS = 50
READ_LEASE_MS_MAX = 1_000
# How long a gateway keeps telling other servers that its stalled server is alive. The server then
# counts as dead, since a stalled leader serves nobody and may never recover.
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
# The longest time for which a leader holds a request that waits for commits. It does not notice
# that the client of such a request has gone, and a gateway that shuts down waits for the answer.
CHANGE_WAIT_SECONDS_MAX = 5.0
# The number of such requests on one leader. Each takes about 1 KiB.
CHANGE_WAITERS_MAX = 50_000
# The memory limit of one query, for rows held by sorting, grouping, collecting, or a write's
# result.
QUERY_BYTES_MAX = 1 * 2**30
# The size limit of one query's spill files. An endless sort reaches it well before its timeout.
QUERY_DISK_BYTES_MAX = 8 * 2**30
# A request above this size is not parsed and decoded in the scheduler's lane for short statements
# (``execution/scheduler.py``).
SHORT_REQUEST_BYTES_MAX = 16 * 1024
# The limit on one server's concurrent graph algorithms, each of which has a process of its own.
ALGORITHM_TASKS_MAX = 2
# The number of visits to nodes or relationships up to which an algorithm runs in the server's own
# process: about 10 ms, which is also the overhead of a task in another process.
ALGORITHM_STEPS_HERE = 10_000_000
# A transaction loses its locks when it has been idle for this time while another one waits for
# them. One thread may have begun both, and would wait for itself.
LOCK_IDLE_SECONDS_MAX = 3.0
# A busy transaction loses its locks after it has kept others waiting for this time.
LOCK_SECONDS_MAX = 30.0
# The length of a database's lock queue at which further autocommit writes do not wait.
LOCK_WAITERS_MAX = 1_000
# The limit on ids that are remembered from recent writes, to detect conflicts with open explicit
# transactions. Older writes are summarized instead, at one byte for each id of the graph.
TOUCHED_IDS_MAX = 2_000_000
# The limit on messages queued for the server loop. Further ones are dropped; peers resend them.
INBOX_MESSAGES_MAX = 10_000
# The limit on the total size of the queued messages. A leader's limit on bytes in flight to one
# follower is far lower.
INBOX_BYTES_MAX = 64 * 2**20
# The log size at which a snapshot is taken even if there are fewer entries than
# log_size_snapshot_threshold. It bounds the log in memory and on disk.
LOG_BYTES_MAX = 512 * 2**20
# A checkpoint is due when the log since the last one reaches this size, which bounds the replay at
# startup.
LOG_REPLAYED_BYTES = 64 * 2**20
# A witness keeps its log in memory, and compacts it by copying the leader's snapshot. It normally
# waits until the log is as large as the last snapshot, but no longer than until it has this size.
WITNESS_LOG_BYTES_MAX = 128 * 2**20
# The limit on the log since the last snapshot while a server frees as much memory as it can.
LOG_LEFT_BYTES_MAX = 8 * 2**20
# After a snapshot, the newest entries that it covers are retained for slightly lagging followers.
# They are limited to this size, and in number to a tenth of log_size_snapshot_threshold (etcd keeps
# 5,000 entries).
LOG_KEPT_BYTES_MAX = 64 * 2**20
# The size limit of the entries that are retained after a snapshot because they are not archived yet
# (``state_machine/log_archiving.py``).
LOG_UNARCHIVED_BYTES_MAX = 256 * 2**20
# A snapshot file that is being sent is kept for this time after the follower's last request.
SNAPSHOT_LEASE_SECONDS = 60.0
# The limit on superseded snapshot files that are kept for followers still fetching them. It bounds
# the disk space.
SNAPSHOT_LEASES_MAX = 2
# The limit on the total size of registered functions (``user_code.py``), which are held in every
# server's memory and in snapshot headers.
FUNCTIONS_BYTES_MAX = 16 * 2**20
# The default limit on a cluster's databases (Neo4j: 100). A starting server reads the list of all
# databases, and SHOW DATABASES has a row for each database and server.
DATABASES_MAX = 20_000
# Even a tiny graph takes some 250 KB while it is open, and a few milliseconds to open. While more
# than OPEN_DATABASES_MIN are open, databases that have been idle for DATABASE_IDLE_SECONDS and hold
# at most CLOSED_DATABASE_BYTES_MAX are closed.
OPEN_DATABASES_MIN = 256
DATABASE_IDLE_SECONDS = 10.0
CLOSED_DATABASE_BYTES_MAX = 4 * 2**20
# A database that holds less than 1 / RESERVE_PARTS of TRANSACTIONS_MAX or of
# WAITING_WRITES_BYTES_MAX may go on until the server has twice that limit. So one database cannot
# use up the memory of the others.
RESERVE_PARTS = 8
# How long a statement about the cluster (ADD SERVER, ...) may take.
ADMINISTRATION_SECONDS_MAX = 60.0
# After a bulk load, a graph is reopened from its checkpoint to free fragmented heap memory
# (``server/adoption.py``). This needs at least this many new node and relationship ids.
REOPENED_IDS_MIN = 200_000
# The minimum interval, in entries and in seconds, between comparisons of the servers' graphs: 1,000
# entries cost some 20 ms of a query thread (benchmarks/digest.py).
DIGEST_ENTRIES = 1_000
DIGEST_SECONDS = 10.0
# The limit on changed databases in one digest comparison. The rest wait for later comparisons.
DIGEST_DATABASES_MAX = 64
# Writes are refused while the disk has less free space than this. The reserve is for the log until
# a snapshot frees space, and for the beginning of that snapshot.
DISK_FREE_BYTES_MIN = 256 * 2**20
# How long SHOW STORAGE INFO, SHOW TRANSACTIONS and similar requests wait for a server.
INFORMATION_SECONDS_MAX = 1.0
# How long SHOW DATABASES waits for one server before it asks the next.
LISTING_SECONDS_MAX = 2.0
# The size limit of a transaction's metadata, which others can see. Larger metadata is dropped.
# Neo4j's limit is 2,048 characters.
METADATA_BYTES_MAX = 4 * 2**10
# The limit on concurrent backups from one server. Each pins a version of the graph, and uses one
# core while it is made.
BACKUPS_MAX = 2
# Likewise for the copies of embedded replicas, which are counted apart to hold up no backup.
REPLICA_COPIES_MAX = 4
# The size limit of one part of a restore. A client may join several parts into one
# RESTORE DATABASE PART request.
RESTORE_PART_BYTES_MAX = 1 * 2**20
RESTORE_PARTS_JOINED_MAX = 8
# The idle timeout after which a restore is abandoned.
RESTORE_IDLE_SECONDS_MAX = 60.0

# The time for an actor's first answer. Ray replaces a worker that has not come up after a minute,
# so this allows three tries.
ACTOR_START_SECONDS_MAX = 200.0
