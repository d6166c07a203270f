"""Rights: what a statement or a procedure may require of the user who runs it.

The engine knows no users. Each procedure names the right that it requires, and each call asks the
``Authorize`` function of the running statement (``QueryLimits.authorize``). A nested statement,
passed to a procedure as a string, shares the outer statement's budget, and so is checked by the
same function.
"""

from collections.abc import Callable
from enum import Enum

# The suffix that distinguishes a function's name from a procedure's.
FUNCTION_SUFFIX = "()"


class Right(Enum):
    """A right that a role can grant. The values are the names that users write."""

    READ = "read"
    WRITE = "write"  # nodes, relationships, their labels, types and properties
    LOAD = "load"  # files of the import directory
    SCHEMA = "schema"  # indexes and constraints
    ADMINISTER = "administer"  # users, servers, backups, changes, other users' transactions

    __hash__ = object.__hash__  # ``Enum.__hash__`` is a slower call into Python code


# Takes a right and the name of the procedure or function that requires it. Raises GraphError if
# the user lacks the right.
type Authorize = Callable[[Right, str], None]
