"""The errors that the Python handle raises.

::

    RayftError
    ├── QueryError            the database refused a query, or was lost while running it
    │   └── MergeConflictError    a branch and its parent have changed the same things
    ├── NotReachable          no database was found, or it does not answer any more
    ├── ParameterError        a parameter cannot be sent (a TypeError, too)
    └── ResultError           a result lacks the rows that were asked for (a ValueError, too)

All of them can be pickled, so they come out of Ray's tasks and actors with their types.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from rayft.actors.base.errors import RayftError
from rayft.bolt import status as codes
from rayft.bolt.status import retryable


class QueryError(RayftError):
    """A query failed. ``code`` is a Neo4j status code, and ``message`` describes the cause.

    ``outcome`` is ``"not done"`` if the query certainly had no effect, and ``"unknown"`` if it may
    have been committed. ``retryable`` is true if it had no effect and may succeed when it is run
    again.
    """

    def __init__(self, code: str, message: str, outcome: str = "") -> None:
        super().__init__(message)
        # The handle reports one error code for timeouts, whether the client or the server set the
        # limit.
        by_client = code == codes.TRANSACTION_TIMED_OUT_BY_CLIENT
        self.code = codes.TRANSACTION_TIMED_OUT if by_client else code
        self.message = message
        # This code means that the query may have committed, or did commit but lost its rows.
        unknown = code == codes.COMMIT_OUTCOME_UNKNOWN
        self.outcome = outcome or ("unknown" if unknown else "not done")
        self.retryable = self.outcome == "not done" and retryable(code)

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.code, self.message, self.outcome)


class MergeConflictError(QueryError):
    """A branch was not merged, because its parent has changed the same things. Nothing was done.

    ``conflicts`` has the first 10,000 rows of SHOW BRANCH CONFLICTS, as ``Branch.conflicts``
    returns them.
    """

    def __init__(self, code: str, message: str, conflicts: Sequence[Any] = ()) -> None:
        super().__init__(code, message)
        self.conflicts = list(conflicts)

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.code, self.message, self.conflicts)


class NotReachable(RayftError):
    """No database was found, or it does not answer. The request was certainly not executed."""


class ResultError(RayftError, ValueError):
    """A result does not have exactly one row where one was expected, or is incomplete."""


def timed_out(cause: str) -> QueryError:
    """Return the error for a call whose timeout has passed, and which had no effect."""
    return QueryError(
        codes.TRANSACTION_TIMED_OUT,
        f"The timeout has passed, and {cause}. Nothing was done. Try again, with a longer timeout "
        "if the database is only busy.",
    )
