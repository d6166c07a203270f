"""The requests that a gateway sends to a server: one class for each kind.

A class's ``tag`` and the names of its fields are its form on the wire (``codec.py``), so they never
change. A receiver skips the fields that it does not know, and gives those that are missing their
defaults. A new field therefore needs a default under which the request means what it meant before.

``replies.py`` has the answers.
"""

from msgspec import Struct

from rayft.actors.database.auth.users import CLUSTER

# The value of ``staleness_ms_max`` for a read that accepts arbitrarily stale data.
ANY_STALENESS = 2**32 - 1


class Statement(Struct, omit_defaults=True, gc=False):
    """A statement of a client, and the form in which the client wants its result."""

    query: str = ""
    parameters: bytes = b""  # a PackStream map
    dialect: int = 0  # the encoding of values, as an index into ``dialects.DIALECTS``
    rows: int = -1  # how many rows the first reply may have; -1 means all
    qid: int = -1  # Bolt's number of the result in an explicit transaction, else -1
    # The notifications that the client has disabled (``bolt.notifications``).
    notifications: int = 0
    reads_lists: bool = False  # the client has asked for ``LISTS_PATCH``; older servers skip this


class TokenUser(Struct, frozen=True, gc=False):
    """A user who has logged on with a token, which the gateway has verified."""

    name: str
    roles: tuple[str, ...] = ()


class Request(Struct, kw_only=True, omit_defaults=True, gc=False, tag_field="kind", tag=0):
    """The fields that all requests have. The gateway fills them in when it sends a request."""

    id: int = 0  # rises with every request of a gateway, and is never used twice
    # Each attempt to send the request has its own number, which the reply repeats. Otherwise a
    # deposed leader's late refusal could be mistaken for the answer of its successor.
    attempt: int = 0
    term: int = 0  # the term in which the server must lead; 0 if it need not lead
    acknowledged: int = 0  # the gateway has answered its clients for all ids below this one
    login: int = CLUSTER  # the requesting client's login number (``auth/users.py``)
    token_user: TokenUser | None = None  # the requesting user, if ``login`` is NOBODY
    impersonated: str = ""  # the user with whose rights the request is to run
    connection: int = 0  # the client's connection, which owns its cursors and transactions
    timeout_ms: int = 0  # 0 means the server's limit
    # For requests about one database: its name or alias. Empty means the user's home database.
    # Requests that continue a transaction are in that transaction's database.
    database: str = ""
    group: int = 0  # the Raft group that receives the request, and that its bookmark will name

    @property
    def size(self) -> int:
        """The approximate size in bytes of the request's variable-length data."""
        return 0


class StateRequest(Request, kw_only=True, tag=-1):
    """The base of requests that read the database's state, with their freshness requirements."""

    read_only: bool = False  # any server may answer; otherwise only the leader does
    # With ``read_only``: only the leader answers, once a majority has confirmed that it leads.
    linearizable: bool = False
    # With ``read_only``: the greatest age of the state when the request arrives. 0 asks for a
    # linearizable read on any server, and -1 leaves the limit to the server.
    staleness_ms_max: int = -1
    bookmark: int = 0  # a log index that the state must include


# --- Transactions ---------------------------------------------------------------------------------


class MovedHead(Struct, array_like=True):
    """The first field of ``Begin.moved``. ``readers/moving.py`` defines the others."""

    database: int  # the number of the database in which the transaction began


class Begin(StateRequest, kw_only=True, tag=1):
    """Begin a transaction, whose id is this request's, and run its first statement if it has one.

    The reply is that of the statement.
    """

    statement: Statement | None = None
    autocommit: bool = False  # the transaction is committed when the statement has run
    serializable: bool = False  # see ``execution/isolation/recording.py``
    idempotency_key: bytes = b""  # at most one transaction with this key is ever committed
    # The client's transaction metadata as a PackStream map, for the change log and the past.
    metadata: bytes = b""
    client_address: str = ""  # both ends of the client's connection, for the change log
    gateway_address: str = ""
    only_if_small: bool = False  # the server answers DECLINED if the statement may take long
    catalog_only: bool = False  # the client is in read mode: only projections may be changed
    # For a transaction that began in a reader and continues here: its original id, which clients
    # know, and the state that the reader handed over (``readers/moving.py``).
    first_id: int = 0
    moved: bytes = b""

    @property
    def size(self) -> int:
        statement = self.statement
        if statement is None:
            return 0
        return len(statement.query) + len(statement.parameters) + len(self.moved)


class _WithStatement(Request, kw_only=True, tag=-2):
    """The base class of requests that carry a statement."""

    statement: Statement

    @property
    def size(self) -> int:
        return len(self.statement.query) + len(self.statement.parameters)


class Run(_WithStatement, kw_only=True, tag=2):
    """Run a statement in an open transaction."""

    transaction: int


class Pull(Request, kw_only=True, tag=3):
    """Fetch more rows of a result. ``cursor`` is the id of the request that made the result."""

    cursor: int
    rows: int = -1
    bytes_max: int = 0  # asks for a larger reply than usual


class Discard(Request, kw_only=True, tag=4):
    """End a result without its remaining rows."""

    cursor: int


class Commit(Request, kw_only=True, tag=5):
    """Commit an open transaction. The reply's ``index`` is its bookmark."""

    transaction: int
    metadata: bytes = b""  # replaces ``Begin.metadata`` after a call of ``tx.setMetaData``


class Rollback(Request, kw_only=True, tag=6):
    """Roll an open transaction back."""

    transaction: int


class Release(Request, kw_only=True, tag=7):
    """Close a transaction that has not written, and that the gateway has ended. No reply."""

    transaction: int


class KeepAlive(Request, kw_only=True, tag=15):
    """Tell a transaction that its client is reading rows that the gateway holds. No reply."""

    transaction: int


class Cancel(Request, kw_only=True, tag=8):
    """Drop the cursors, transactions and running statements of ``connection``. It has no reply."""


class Outcome(StateRequest, kw_only=True, tag=9):
    """Ask a leader whether this gateway's request ``write`` was committed in an earlier term.

    ``statement`` is the original statement of an autocommit write, without its parameters.
    """

    write: int
    statement: Statement | None = None


class Settle(Request, kw_only=True, tag=10):
    """Ask whether the transaction with this idempotency key was committed.

    If it was not, the leader ensures that it never will be.
    """

    idempotency_key: bytes
    since: int = 0  # a log index from before the transaction was first sent


class ReadPart(_WithStatement, kw_only=True, tag=11):
    """Read one of several parts of a result, in the state of an open transaction.

    The transaction may belong to another gateway. With ``for_reader``, the server only checks the
    request, and answers DECLINED. That reply has the snapshot's log index in ``index``, the
    database's name in ``database``, and its number in ``rows``. The request to a reader then
    carries these as ``index``, ``database`` and ``number``.
    """

    gateway: int
    transaction: int
    part: int  # from 0
    parts: int
    for_reader: bool = False
    index: int = 0
    number: int = 0


class ShowTransactions(Request, tag=12):
    """List the transactions on a server, as rows of ``running_transactions.ROW``."""


class Terminate(Request, kw_only=True, tag=13):
    """Terminate transactions by their ids. The reply maps each id to its outcome."""

    names: list[str]


class QueryStatistics(Request, kw_only=True, tag=14):
    """Fetch a server's query statistics (``query_totals.py``), or ``reset`` them."""

    reset: bool = False


# --- Servers --------------------------------------------------------------------------------------


class RaftInfo(Request, tag=20):
    """Ask whether a server leads, and for its term."""


class StorageInfo(Request, tag=21):
    """Ask a server for the sizes of its graph, memory and files."""


class FreeMemory(Request, tag=28):
    """Have a server release its unused memory. The reply comes when that is done."""


class EraseDeletedData(Request, kw_only=True, tag=29):
    """Have a server erase deleted data from its files, at least up to log index ``after``.

    The reply has the index of a clean checkpoint, and the places that may still hold deleted data.
    """

    only: str = ""  # the one database whose graph is rewritten; empty for all
    after: int = 0
    awaits_archive: bool = True  # false once another server has answered with ``KEPT_FOR_ARCHIVE``


KEPT_FOR_ARCHIVE = (
    "It keeps its log until `rayft backup --every` has archived it, or until that archive is a day "
    "behind. Make sure that the command runs, and try again."
)


class Administer(Request, kw_only=True, tag=22):
    """Have the leader execute a statement about servers. The reply has columns and rows."""

    query: str
    repeated: bool = False  # an earlier leader may have executed it
    with_notes: bool = False  # SHOW SERVERS adds the column ``notes``
    any_id: bool = False  # see ``raft.messages.AddMember``


class Restart(Request, tag=23):
    """Ask a server to shut down cleanly and restart."""


class ProxyHeartbeat(Request, kw_only=True, tag=24):
    """Say that the gateway's own server runs, but is stalled (``raft/stalls.py``). It has no reply.

    ``server_term`` and ``leader`` are what that server knew when it stalled.
    """

    server: int
    server_term: int
    leader: int


class WatchReaders(Request, tag=25):
    """Subscribe to the list of a local server's readers, which comes as ``Status.READERS``."""


# --- Databases ------------------------------------------------------------------------------------


class FindDatabase(StateRequest, tag=37):
    """Resolve ``database`` as ``Begin`` would, with the same errors.

    The reply's value is the one record, as ``directory.encode_records`` writes it.
    """


class ShowDatabases(StateRequest, kw_only=True, tag=38):
    """List the databases that the user may see, optionally filtered by ``names``.

    The reply's value is a map: ``records`` (``directory.encode_records``), the name of the user's
    ``home`` database, and whether the ``DatabaseDirectory`` is ``inherited``.
    """

    names: list[str] | None = None  # an empty name stands for the home database
    for_aliases: bool = False  # whether a grant or denial of SHOW ALIAS applies to this request


class ShowBranches(StateRequest, kw_only=True, tag=45):
    """List the branches that the user may see, optionally only those of ``parent``.

    The reply's value is a map: ``records``, and the ``bytes`` of memory that each takes by itself.
    """

    parent: str = ""


class ShowPast(StateRequest, kw_only=True, tag=50):
    """List the visible databases that retain history for time travel, or only ``name``.

    The reply has one list per database: its name, its retention in seconds, its oldest point in
    time in milliseconds since 1970, and the size and size limit of its history in bytes.
    """

    name: str = ""


class ChangeDatabases(Request, kw_only=True, tag=39):
    """Have the leader create, alter or drop a database, an alias or a branch.

    The reply has a body only if nothing was changed.
    """

    change: bytes  # see ``databases/changes.py``
    metadata: bytes = b""  # as in ``Begin``, for a merge, a revert or a reset


class Backup(StateRequest, kw_only=True, tag=30):
    """Stream a backup of a server's graph, as rows of bytes (``execution/backup.py``)."""

    statement: Statement
    for_replica: bool = False  # asks for the copy of an embedded replica instead of a backup file


class BackupLog(_WithStatement, kw_only=True, tag=31):
    """Read committed log entries from the leader, for an archive (``log_archiving.py``)."""


class Restore(_WithStatement, kw_only=True, tag=32):
    """Have the leader take one step of a restore."""


class ChangeLog(Request, kw_only=True, tag=33):
    """Configure change data capture, or apply a source cluster's transactions on a standby."""

    change: bytes  # a PackStream map: see ``cdc.py``

    @property
    def size(self) -> int:
        return len(self.change)


class AwaitChanges(StateRequest, kw_only=True, tag=51):
    """Have the leader answer once a database has a commit after ``since``, or after ``wait_ms``.

    The reply's value is a map (``state_machine/change_waiters.py``).
    """

    since: str = ""  # the identifier of a change; empty for the newest one
    wait_ms: int = 0
    # An embedded replica sends a ``CommitsWanted`` in place of ``since`` and ``bytes_max``, and
    # gets a ``CommitsFound`` (``replica_messages.py``).
    replica: bytes = b""
    token_ms_left: int = 0  # with ``replica`` and ``token_user``: the time until the token expires

    @property
    def size(self) -> int:
        return len(self.since) + len(self.replica)


class ShowReplicas(Request, tag=52):
    """List the embedded replicas that follow this server, as maps. The reply comes at once."""


class Register(Request, kw_only=True, tag=34):
    """Register a user-defined function, or unregister it if ``registration`` is empty."""

    name: str
    registration: bytes = b""
    is_restored: bool = False  # the function is stored without being loaded, on any server
    replaces: bool = True  # whether it may take the place of another one of that name
    is_dry_run: bool = False

    @property
    def size(self) -> int:
        return len(self.registration)


class SetLanguage(Request, kw_only=True, tag=35):
    """Set the default version of Cypher."""

    version: int


class ShowLanguage(Request, tag=36):
    """Ask a server for the default version of Cypher, as far as it knows."""


# --- Users ----------------------------------------------------------------------------------------


class Identify(StateRequest, kw_only=True, tag=40):
    """Look up a user's password hash and status, for a login (``user_registry.py``).

    With ``read_only`` the server answers at once from what it knows.
    """

    name: str


class ShowUsers(StateRequest, kw_only=True, tag=41):
    """List users, roles or privileges (``user_registry.shown_users``)."""

    with_hashes: bool = False
    wanted: str = "users"  # or "roles", "members" (roles and users), or "privileges"
    # The users or roles whose privileges are listed. If both are empty, all roles are.
    users: list[str] = []
    roles: list[str] = []


class ShowMyself(StateRequest, kw_only=True, tag=42):
    """Describe the user who asks."""

    with_privileges: bool = False
    # The request fails unless the user may call these procedures and functions in the gateway.
    calls: list[str] = []
    functions: list[str] = []


class ChangeUsers(Request, kw_only=True, tag=43):
    """Have the leader change users."""

    change: bytes  # a PackStream map: see ``user_changes.change_record``


class ChangeOwnPassword(Request, kw_only=True, tag=44):
    """Have the leader change the password of the user who asks."""

    change: bytes


# --- Groups ---------------------------------------------------------------------------------------


class ReadCatalog(StateRequest, kw_only=True, tag=60):
    """Ask for a ``groups.status.GroupStatus``, as JSON. With ``read_only`` it comes at once."""

    with_counts: bool = False
    sizes_of: list[int] = []  # the numbers of the databases to measure; needs ``read_only``


class ChangeGroups(Request, kw_only=True, tag=61):
    """Have the first group change the catalog. The reply has a body only if nothing was changed."""

    change: bytes  # JSON: see ``groups/changes.py``


class ReadCopy(StateRequest, kw_only=True, tag=62):
    """Ask the first group for the delta that group ``target`` needs after version ``since``."""

    target: int
    since: int


class TakeCopy(Request, kw_only=True, tag=63):
    """Ask a group other than the first to commit a ``SharedStateDelta``.

    The reply has a body only if the delta did not apply.
    """

    copy: bytes


class KeepCatalog(Request, kw_only=True, tag=64):
    """Have a host's server of the first group store the catalog (``storage/catalog_file.py``).

    The reply lists the directories of dropped groups that the host still has.
    """

    catalog: bytes


class MoveStep(Request, kw_only=True, tag=70):
    """Run one step of a database move on a leader. The reply is a MessagePack ``MoveAnswer``."""

    step: bytes  # MessagePack: see ``moves/protocol.py``

    @property
    def size(self) -> int:
        return len(self.step)


# --- Jobs -----------------------------------------------------------------------------------------


class ShowJobs(Request, tag=80):
    """List a group's jobs that the user may see, as maps (``jobs/rows.py``). It comes at once."""


class ReportJob(Request, kw_only=True, tag=81):
    """Have the leader record a job's report."""

    report: str  # JSON: see ``jobs/reports.py``

    @property
    def size(self) -> int:
        return len(self.report)


class ForgetJob(Request, kw_only=True, tag=82):
    """Have the leader forget the jobs with this id or name. The reply lists their ids."""

    job: str

    @property
    def size(self) -> int:
        return len(self.job)


# The requests that may change the state shared by all groups. The reply's ``head`` reports such a
# change (``groups/status.py``).
SHARED_CHANGES = (ChangeDatabases, ChangeOwnPassword, ChangeUsers, Register, Restore, SetLanguage)
_WITH_STATEMENT = (Begin, _WithStatement, Outcome, Backup)


class Unknown(Request, tag=-3):
    """Stands for a request of a kind that only a newer version knows. It is never sent."""


def statement_of(request: Request | None) -> Statement | None:
    """The statement that a request carries, if any."""
    return request.statement if isinstance(request, _WITH_STATEMENT) else None


def is_of_replica(request: Request) -> bool:
    """Whether a request asks for the copy or the commits of an embedded replica."""
    if type(request) is Backup:
        return request.for_replica
    return type(request) is AwaitChanges and bool(request.replica)


def first_id_of(request: Request) -> int:
    """The id under which a request was first sent."""
    return (request.first_id if isinstance(request, Begin) else 0) or request.id
