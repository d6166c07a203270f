"""The Neo4j status codes with which Rayft reports errors, and which of them allow a retry.

A driver decides by the code alone what it does next, so the choice of a code is a promise:

* *retryable* (see :func:`retryable`): a managed transaction is run again, from its beginning.
  Such a code
  says that the transaction was **not** done;
* ``Cluster.NotALeader`` and ``General.ForbiddenOnReadOnlyDatabase``: the driver also forgets this
  server as a writer and asks for a new routing table; ``General.DatabaseUnavailable``: it forgets
  this server altogether until the next table;
* ``Security.*`` and a few more end routing at once instead of trying the next server;
* ``Transaction.TransactionCommitFailed`` is for a commit whose outcome is **unknown**. It is a
  DatabaseError, which no driver retries; a retry could do the write twice.

From Bolt 5.7 on a failure has a GQLSTATUS as well: two characters for the condition and three for
the subcondition. It tells people and programs more than the code does, but no driver acts on it.
``GQL_STATUSES`` has one for each code that we use; where the engine knows openCypher's name of an
error, that has a status of its own, which becomes the *cause* of the general one.

Source: Neo4j status codes, https://neo4j.com/docs/status-codes/current/, and the rules which the
official drivers share for retries.
"""

from typing import Any

from rayft.bolt.gql_errors import MEANINGS, chain
from rayft.graph import gql

# The request or the protocol
REQUEST_INVALID = "Neo.ClientError.Request.Invalid"
REQUEST_INVALID_FORMAT = "Neo.ClientError.Request.InvalidFormat"

# Authentication and authorization
UNAUTHORIZED = "Neo.ClientError.Security.Unauthorized"
AUTHORIZATION_EXPIRED = "Neo.ClientError.Security.AuthorizationExpired"
FORBIDDEN_IN_TRANSACTION = "Neo.ClientError.Transaction.ForbiddenDueToTransactionType"
FORBIDDEN = "Neo.ClientError.Security.Forbidden"
TOKEN_EXPIRED = "Neo.ClientError.Security.TokenExpired"  # noqa: S105  # drivers fetch a new token
CREDENTIALS_EXPIRED = "Neo.ClientError.Security.CredentialsExpired"
AUTHENTICATION_RATE_LIMIT = "Neo.ClientError.Security.AuthenticationRateLimit"

# Leadership, availability and databases
NOT_A_LEADER = "Neo.ClientError.Cluster.NotALeader"
FORBIDDEN_ON_READ_ONLY_DATABASE = "Neo.ClientError.General.ForbiddenOnReadOnlyDatabase"
LEADER_SWITCH = "Neo.TransientError.Transaction.LeaderSwitch"
DATABASE_UNAVAILABLE = "Neo.TransientError.General.DatabaseUnavailable"
DATABASE_NOT_FOUND = "Neo.ClientError.Database.DatabaseNotFound"
DATABASE_LIMIT_REACHED = "Neo.DatabaseError.Database.DatabaseLimitReached"
EXISTING_ALIAS = "Neo.ClientError.Database.ExistingAliasFound"
EXISTING_DATABASE = "Neo.ClientError.Database.ExistingDatabaseFound"
BRANCH_CHANGED = "Neo.ClientError.Database.BranchChanged"
SEVERAL_CLIENTS = "Neo.ClientError.Database.SeveralClients"
MERGE_CONFLICT = "Neo.ClientError.Database.MergeConflict"
PAST_UNAVAILABLE = "Neo.ClientError.Database.PastUnavailable"

# Transactions and bookmarks
INVALID_BOOKMARK = "Neo.ClientError.Transaction.InvalidBookmark"
INVALID_BOOKMARK_MIXTURE = "Neo.ClientError.Transaction.InvalidBookmarkMixture"
TRANSACTION_NOT_FOUND = "Neo.ClientError.Transaction.TransactionNotFound"
TRANSACTION_TERMINATED = "Neo.ClientError.Transaction.Terminated"
TRANSACTION_TIMED_OUT = "Neo.ClientError.Transaction.TransactionTimedOut"
TRANSACTION_TIMED_OUT_BY_CLIENT = TRANSACTION_TIMED_OUT + "ClientConfiguration"
UNSUPPORTED_COMMAND = "Neo.ClientError.Statement.UnsupportedAdministrationCommand"
DEADLOCK_DETECTED = "Neo.TransientError.Transaction.DeadlockDetected"
OUTDATED = "Neo.TransientError.Transaction.Outdated"
COMMIT_OUTCOME_UNKNOWN = "Neo.DatabaseError.Transaction.TransactionCommitFailed"

# Resources
MEMORY_POOL_OUT_OF_MEMORY = "Neo.TransientError.General.MemoryPoolOutOfMemoryError"
NO_THREADS_AVAILABLE = "Neo.TransientError.Request.NoThreadsAvailable"

# Statements
STATEMENT_ACCESS_MODE = "Neo.ClientError.Statement.AccessMode"
STATEMENT_SYNTAX_ERROR = "Neo.ClientError.Statement.SyntaxError"
STATEMENT_TYPE_ERROR = "Neo.ClientError.Statement.TypeError"
STATEMENT_ARGUMENT_ERROR = "Neo.ClientError.Statement.ArgumentError"
STATEMENT_EXECUTION_FAILED = "Neo.DatabaseError.Statement.ExecutionFailed"
CONSTRAINT_VALIDATION_FAILED = "Neo.ClientError.Schema.ConstraintValidationFailed"
PROCEDURE_NOT_FOUND = "Neo.ClientError.Procedure.ProcedureNotFound"

UNKNOWN_ERROR = "Neo.DatabaseError.General.UnknownError"

# Two codes that began as TransientError and were moved to ClientError in Neo4j 5; drivers treat the
# old spelling as the new one.
LOCK_CLIENT_STOPPED = "Neo.TransientError.Transaction.LockClientStopped"
_TERMINATED_BEFORE_5 = "Neo.TransientError.Transaction.Terminated"

_NEVER = frozenset({LOCK_CLIENT_STOPPED, _TERMINATED_BEFORE_5})
_ALWAYS = frozenset({AUTHORIZATION_EXPIRED, NOT_A_LEADER, FORBIDDEN_ON_READ_ONLY_DATABASE})


def retryable(code: str) -> bool:
    """Whether drivers retry a managed transaction that has failed with ``code``."""
    if code in _NEVER:
        return False
    return code in _ALWAYS or code.startswith("Neo.TransientError.")


# The first two characters of a GQLSTATUS, in words.
_CONDITIONS = {
    "08": "connection exception",
    "22": "data exception",
    "25": "invalid transaction state",
    "42": "syntax error or access rule violation",
    "50": "general processing exception",
    "51": "system configuration or operation exception",
    "52": "procedure exception",
    "G1": "dependent object error",
}

_CLIENT = "Neo.ClientError."
_TRANSIENT = "Neo.TransientError."
_DATABASE = "Neo.DatabaseError."
_ARITHMETIC_ERROR = _CLIENT + "Statement.ArithmeticError"
_UNEXPECTED = ("50N42", "unexpected error")

# The GQLSTATUS and its description for each Neo4j code that the servers use.
GQL_STATUSES: dict[str, tuple[str, str]] = {
    REQUEST_INVALID: ("08N06", "protocol error"),
    REQUEST_INVALID_FORMAT: ("08N06", "protocol error"),
    UNAUTHORIZED: ("42NFF", "permission/access denied"),
    AUTHORIZATION_EXPIRED: ("42NFE", "auth info expired"),
    TOKEN_EXPIRED: ("42NFE", "auth info expired"),
    FORBIDDEN: ("42NFF", "permission/access denied"),
    CREDENTIALS_EXPIRED: ("42NFD", "credentials expired"),
    AUTHENTICATION_RATE_LIMIT: ("42NFF", "permission/access denied"),
    NOT_A_LEADER: ("08N07", "not the leader"),
    FORBIDDEN_ON_READ_ONLY_DATABASE: ("08N08", "database is read only"),
    _CLIENT + "General.WriteOnReadOnlyAccessDatabase": ("08N08", "database is read only"),
    LEADER_SWITCH: ("51N34", "write transaction failed due to leader change"),
    DATABASE_UNAVAILABLE: ("08N09", "database unavailable"),
    DATABASE_NOT_FOUND: ("22N51", "graph reference not found"),
    EXISTING_ALIAS: ("42N87", "database or alias with similar name exists"),
    BRANCH_CHANGED: ("25N11", "conflicting transaction state"),
    SEVERAL_CLIENTS: ("25N11", "conflicting transaction state"),
    MERGE_CONFLICT: ("25N11", "conflicting transaction state"),
    PAST_UNAVAILABLE: ("22N51", "graph reference not found"),
    EXISTING_DATABASE: ("42N87", "database or alias with similar name exists"),
    DATABASE_LIMIT_REACHED: ("51N55", "cannot create additional database"),
    INVALID_BOOKMARK: ("08N12", "failed to parse bookmark"),
    INVALID_BOOKMARK_MIXTURE: ("08N12", "failed to parse bookmark"),
    _TRANSIENT + "Transaction.BookmarkTimeout": (
        "08N13",
        "database not up to requested bookmark",
    ),
    TRANSACTION_NOT_FOUND: ("25N04", "specified transaction does not exist"),
    TRANSACTION_TERMINATED: ("25N14", "transaction termination client error"),
    TRANSACTION_TIMED_OUT: ("25N14", "transaction termination client error"),
    TRANSACTION_TIMED_OUT_BY_CLIENT: ("25N14", "transaction termination client error"),
    _CLIENT + "Transaction.TransactionTerminated": ("25N05", "transaction closed"),
    _CLIENT + "Transaction.TransactionMarkedAsFailed": ("25N05", "transaction closed"),
    _CLIENT + "Transaction.ForbiddenDueToTransactionType": (
        "25N01",
        "invalid combination of statement types",
    ),
    _DATABASE + "Transaction.TransactionStartFailed": ("25N17", "implicit transaction required"),
    _CLIENT + "Transaction.TransactionHookFailed": ("25N02", "unable to complete transaction"),
    DEADLOCK_DETECTED: ("50N05", "deadlock detected"),
    OUTDATED: ("25N11", "conflicting transaction state"),
    _CLIENT + "Transaction.ImportOutdated": ("25N11", "conflicting transaction state"),
    _CLIENT + "Transaction.TransactionAccessedConcurrently": (
        "25N11",
        "conflicting transaction state",
    ),
    COMMIT_OUTCOME_UNKNOWN: ("08007", "transaction resolution unknown"),
    MEMORY_POOL_OUT_OF_MEMORY: ("51N66", "resource exhaustion"),
    NO_THREADS_AVAILABLE: ("51N38", "failed to acquire execution thread"),
    _CLIENT + "General.LimitReached": ("51N66", "resource exhaustion"),
    STATEMENT_SYNTAX_ERROR: ("42001", "invalid syntax"),
    _CLIENT + "Statement.SemanticError": ("42000", ""),
    _CLIENT + "Statement.AccessMode": ("42N02", "writing in read access mode"),
    _CLIENT + "Statement.ParameterMissing": ("42N51", "invalid parameter"),
    _CLIENT + "Statement.UnsupportedAdministrationCommand": ("51N31", "not supported"),
    _CLIENT + "Statement.UnsupportedOperationError": ("51N31", "not supported"),
    STATEMENT_TYPE_ERROR: ("22G03", "invalid value type"),
    STATEMENT_ARGUMENT_ERROR: ("22N11", "invalid argument"),
    _ARITHMETIC_ERROR: ("22000", ""),
    _CLIENT + "Statement.EntityNotFound": ("25N13", "cannot access entity after removal"),
    _CLIENT + "Statement.ExternalResourceFailed": ("22N43", "unable to load external resource"),
    STATEMENT_EXECUTION_FAILED: ("50N07", "execution failed"),
    PROCEDURE_NOT_FOUND: ("42N08", "no such procedure"),
    _CLIENT + "Procedure.ProcedureCallFailed": ("52N02", "procedure execution client error"),
    CONSTRAINT_VALIDATION_FAILED: ("50N14", "constraint violation"),
    _CLIENT + "Schema.EquivalentSchemaRuleAlreadyExists": (
        "22N70",
        "equivalent index already exists",
    ),
    _CLIENT + "Statement.PropertyNotFound": ("22N11", "invalid argument"),
    _CLIENT + "General.InvalidArguments": ("22N11", "invalid argument"),
    _CLIENT + "Schema.IndexAlreadyExists": ("22N70", "equivalent index already exists"),
    _CLIENT + "Schema.IndexWithNameAlreadyExists": ("22N71", "duplicated index name"),
    _CLIENT + "Schema.ConstraintWithNameAlreadyExists": ("22N67", "duplicated constraint name"),
    _CLIENT + "Schema.IndexNotFound": ("22N69", "index does not exist"),
    _CLIENT + "Schema.ConstraintNotFound": ("22N64", "constraint does not exist"),
    _CLIENT + "Schema.ForbiddenOnConstraintIndex": ("22NBC", "index belongs to constraint"),
    _CLIENT + "Schema.RepeatedPropertyInCompositeSchema": (
        "22N76",
        "index contains duplicated tokens",
    ),
    _CLIENT + "Schema.TokenNameError": ("42I11", "invalid name"),
    _CLIENT + "Schema.ConstraintAlreadyExists": ("22N65", "equivalent constraint already exists"),
    _DATABASE + "Schema.ConstraintCreationFailed": ("50N11", "constraint creation failed"),
    _DATABASE + "Schema.ConstraintDropFailed": ("50N12", "constraint drop failed"),
    _DATABASE + "Schema.IndexCreationFailed": ("51N62", "index is in a failed state"),
    _DATABASE + "Schema.IndexDropFailed": ("50N10", "index drop failed"),
    _DATABASE + "ChangeDataCapture.Disabled": ("51N68", "CDC is disabled for this database"),
    _CLIENT + "ChangeDataCapture.InvalidIdentifier": ("52N26", "invalid change identifier"),
    UNKNOWN_ERROR: _UNEXPECTED,
}

# The GQLSTATUS and its description for each of openCypher's error names that has an equivalent.
_CAUSES: dict[str, tuple[str, str]] = {
    "ColumnNameConflict": ("42N38", "duplicate return item name"),
    "CreatingVarLength": ("42I41", "invalid use of variable length relationship"),
    "DifferentColumnsInUnion": ("42N39", "incompatible return column names"),
    "InvalidAggregation": ("42I24", "invalid use of aggregate function"),
    "InvalidNumberLiteral": ("42I07", "invalid integer literal"),
    "InvalidNumberOfArguments": (
        "42I13",
        "invalid number of procedure or function arguments",
    ),
    "InvalidParameterUse": ("42N32", "invalid use of parameter map"),
    "NoExpressionAlias": ("42N21", "unaliased return item"),
    "NoSingleRelationshipType": ("42I14", "invalid number of relationship types"),
    "NoVariablesInScope": ("42I37", "invalid use of `RETURN *`"),
    "RequiresDirectedRelationship": ("42I56", "invalid relationship direction"),
    "UndefinedVariable": ("42N62", "variable not defined"),
    "UnexpectedSyntax": ("42I06", "invalid input"),
    "UnknownFunction": ("42N48", "no such function"),
    "VariableAlreadyBound": ("42N59", "variable already defined"),
}


def gql_failure(
    code: str, message: str, detail: str = "", diagnostics: gql.Diagnostics = gql.DEFAULT
) -> dict[str, Any]:
    """Build FAILURE's metadata for Bolt 5.7 and later. ``detail`` is openCypher's error name."""
    classification = {"ClientError": "CLIENT_ERROR", "TransientError": "TRANSIENT_ERROR"}.get(
        code.split(".")[1] if code.count(".") == 3 else "", "DATABASE_ERROR"
    )
    status = GQL_STATUSES.get(code, _UNEXPECTED)
    general, particular = chain(code, detail, diagnostics)
    if general:
        status = (general, MEANINGS[general])
    cause = (particular, MEANINGS[particular]) if particular else _CAUSES.get(detail)
    record: dict[str, Any] = {"_classification": classification}
    if diagnostics.position is not None:
        line, column, offset = diagnostics.position
        record["_position"] = {"offset": offset, "line": line, "column": column}
    failure = {"neo4j_code": code} | _described(status, message, record)
    if cause is not None:
        failure["cause"] = _described(cause, message, record)
    return failure


def _described(gql: tuple[str, str], message: str, record: dict[str, Any]) -> dict[str, Any]:
    status, particular = gql
    condition = _CONDITIONS[status[:2]]
    return {
        "gql_status": status,
        "description": f"error: {condition} - {particular}"
        if particular
        else f"error: {condition}",
        "message": message,
        "diagnostic_record": record,
    }
