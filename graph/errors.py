"""The engine's exception hierarchy.

::

    GraphError                       carries the Neo4j status code a Bolt client is shown
    ├── CypherError                  the query is wrong; nothing was done
    │   ├── CypherSyntaxError        the text cannot be parsed
    │   └── CypherSemanticError      it parses, but means nothing (undefined variable, ...)
    ├── CypherTypeError              a value has the wrong type at run time
    │   └── NestedValueError         only a database with nested properties can store it
    ├── CypherArgumentError          a value is out of range, a parameter is missing
    │   └── InvalidOffsetError       a UTC offset is out of range, or does not fit its time zone
    ├── ConstraintError              a constraint would be broken; nothing was done
    │   ├── RequiredPropertyError    a property is missing or of a wrong type, whatever others do
    │   │   └── GraphTypeError       a label is missing, or a closed schema lacks a name
    │   └── ConnectedNodeError       a deleted node still has relationships
    ├── SchemaError                  an index or constraint exists already, or not at all
    ├── ConflictError                another transaction changed the same data first; retry
    ├── LimitError                   a budget was used up: time, memory, depth, size
    └── CorruptionError              damaged bytes: write set or snapshot image

Every error of this tree says that the statement was *not done*. Unknown outcomes exist only
where there is a network, so they are a matter of ``rayft.actors.base.errors``.
"""

import re
from typing import Any, NamedTuple

from rayft.graph import gql
from rayft.graph.limits import WRITE_SET_BYTES_MAX

# Matches the sentence of an error message that states the outcome ("Nothing was done."), as worded
# by this release and all earlier ones.
_OUTCOME = re.compile(
    r"(?<!\S)Nothing (?:of it |of \w+ transaction )?was (?:done|changed)(?:; [a-z ]+)?\.(?!\S)"
)
# Errors with these codes can quote users' text, which may match ``_OUTCOME`` by accident.
_QUOTING_CODES = re.compile(r"\.(?:Procedure|Schema|Statement)\.")


def message_of(error: BaseException) -> str:
    """The message of any error, without the code that the Neo4j driver puts into its text."""
    return str(getattr(error, "message", None) or error)


def code_of(error: BaseException | None) -> str:
    """The status code of an engine, handle or driver error; empty for any other."""
    return str(getattr(error, "code", None) or "")


class ErrorText(NamedTuple):
    """An error message in three parts: the cause, the outcome (nothing was done) and the remedy.

    The outcome describes a single request. A caller that has committed earlier ones replaces
    ``outcome``, or quotes ``reason`` in a message of its own.
    """

    cause: str
    remedy: str = ""
    outcome: str = "Nothing was done."

    @staticmethod
    def of_it(cause: str, remedy: str = "") -> ErrorText:
        """Build a message with the outcome "Nothing of it was done."

        ``cause`` must name the transaction or the statement to which "it" refers.
        """
        return ErrorText(cause, remedy, "Nothing of it was done.")

    @staticmethod
    def parse(message: str) -> ErrorText:
        """Decode a message. Bolt and the replies of all releases carry it as a single string.

        ``outcome`` is empty if the message does not state that nothing was done.
        """
        if not (matches := list(_OUTCOME.finditer(message))):
            return ErrorText(message, outcome="")
        last = matches[-1]  # any earlier match is part of text that the cause quotes
        return ErrorText(message[: last.start()].rstrip(), message[last.end() :].lstrip(), last[0])

    @staticmethod
    def from_error(error: BaseException) -> ErrorText:
        """Split the message of an engine, handle or driver error into its parts."""
        if isinstance(error, GraphError) and (parts := error.parts) is not None:
            return parts
        return ErrorText.parse(message_of(error))

    @property
    def reason(self) -> str:
        """The cause and the remedy without a final period, for use inside another message."""
        return f"{self.cause} {self.remedy}".rstrip(". ")

    def __str__(self) -> str:
        return " ".join(filter(None, (self.cause, self.outcome, self.remedy)))


class GraphError(Exception):
    """Base of all engine errors. ``code`` is a Neo4j status code.

    ``entity`` is the node or relationship that refused a write, such as ``("node", 5)``.
    """

    code = "Neo.DatabaseError.Statement.ExecutionFailed"
    entity: tuple[str, int] | None = None
    # These are plain tuples, which older releases can unpickle.
    _parts: tuple[str, ...] = ()
    _diagnostics: tuple[Any, ...] = ()

    def __init__(
        self,
        message: str | ErrorText,
        *,
        code: str | None = None,
        diagnostics: gql.Diagnostics = gql.DEFAULT,
        entity: tuple[str, int] | None = None,
    ) -> None:
        self.message = str(message)
        super().__init__(self.message)
        if isinstance(message, ErrorText):
            self._parts = tuple(message)
        if code is not None:
            self.code = code
        if diagnostics != gql.DEFAULT:
            self._diagnostics = tuple(diagnostics)
        if entity is not None:
            self.entity = entity

    @property
    def diagnostics(self) -> gql.Diagnostics:
        """The error's GQLSTATUS, and its position in the statement."""
        return gql.Diagnostics(*self._diagnostics)

    @property
    def parts(self) -> ErrorText | None:
        """The message split into cause, remedy and outcome; None if it states no outcome.

        Also None if the outcome sentence could be part of quoted user text.
        """
        if not self._parts and _QUOTING_CODES.search(self.code):
            return None
        parts = ErrorText(*self._parts) if self._parts else ErrorText.parse(self.message)
        return parts if parts.outcome else None


class CypherError(GraphError):
    """The query text is wrong. ``detail`` is the openCypher TCK's name of the error."""

    code = "Neo.ClientError.Statement.SyntaxError"

    def __init__(
        self,
        message: str,
        *,
        detail: str = "",
        code: str | None = None,
        diagnostics: gql.Diagnostics = gql.DEFAULT,
    ) -> None:
        super().__init__(message, code=code, diagnostics=diagnostics)
        self.detail = detail


class CypherSyntaxError(CypherError):
    """The text cannot be parsed; the message has a caret under the place."""


class CypherSemanticError(CypherError):
    """The text parses but has no meaning: undefined variable, misplaced aggregate, ..."""


class CypherTypeError(GraphError):
    """A value has the wrong type for the operation at run time."""

    code = "Neo.ClientError.Statement.TypeError"


class NestedValueError(CypherTypeError):
    """A map or a nested list is to be stored in a database without the option for such values."""


class CypherArgumentError(GraphError):
    """A value has the right type but is invalid for the operation, or a parameter is missing."""

    code = "Neo.ClientError.Statement.ArgumentError"


class InvalidOffsetError(CypherArgumentError):
    """A UTC offset is out of range, or does not fit its value or time zone."""


class ConstraintError(GraphError):
    """A uniqueness constraint would be broken, or a node to be deleted still has relationships."""

    code = "Neo.ClientError.Schema.ConstraintValidationFailed"


class RequiredPropertyError(ConstraintError):
    """An entity lacks a property that a constraint requires, or has one of a wrong type.

    The transaction itself caused the violation, so a retry would fail again.
    """


class GraphTypeError(RequiredPropertyError):
    """A node lacks a required label, or an entity has a name that a closed schema does not declare.

    ``redacted`` is the message for a user from whom data is hidden.
    """

    def __init__(self, message: str, *, redacted: str = "", code: str | None = None) -> None:
        super().__init__(message, code=code)
        self.redacted = redacted or message


class ConnectedNodeError(ConstraintError):
    """A transaction deletes a node that still has relationships."""


class SchemaError(GraphError):
    """An index or constraint exists already, or is not there."""

    code = "Neo.ClientError.Schema.EquivalentSchemaRuleAlreadyExists"


class ConflictError(GraphError):
    """Another transaction changed the same entity since this one began. Retry is safe."""

    code = "Neo.TransientError.Transaction.Outdated"


class LimitError(GraphError):
    """A budget (time, memory, depth, size) was used up."""

    code = "Neo.TransientError.General.MemoryPoolOutOfMemoryError"


def too_large(message: str | ErrorText) -> LimitError:
    """The error for a value that exceeds a fixed size limit. Drivers need not retry."""
    return LimitError(message, code="Neo.ClientError.General.LimitReached")


def write_set_too_large() -> LimitError:
    """Build the error for a transaction whose write set exceeds the size limit."""
    return too_large(
        f"A transaction may write at most {WRITE_SET_BYTES_MAX} bytes. Write in smaller batches."
    )


class CorruptionError(GraphError):
    """A write set or a snapshot image is damaged, or is not in the expected format."""

    code = "Neo.DatabaseError.General.UnknownError"
