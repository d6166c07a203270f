"""Defines the base class of semantic analysis, with the state that all its checks share.

``expressions.py``, ``patterns.py``, ``projections.py`` and ``subqueries.py`` each add checks in a
subclass, and ``analysis.py`` is the entry point. The methods here raise errors with a position in
the query text, and record remarks.

A *remark* is an observation on a valid query, such as deprecated syntax, that may become a
notification (``remarks.py``). A *kind* is a static type, such as ``node`` or ``integer``.
"""

import re
from collections.abc import Collection, Mapping
from typing import Any, Final, NoReturn

from msgspec import Struct

from rayft.graph import gql
from rayft.graph.cypher.analysis.remarks import REMARKS_MAX, Remark
from rayft.graph.cypher.parser.did_you_mean import nearest
from rayft.graph.cypher.parser.lexer import locate, placed
from rayft.graph.cypher.runtime.procedure import Procedure
from rayft.graph.cypher.syntax import PathPattern
from rayft.graph.cypher.syntax.gds_names import GDS, missing_gds_name
from rayft.graph.cypher.syntax.replacements import replacement
from rayft.graph.errors import CypherSemanticError

# The maximum number of variables that one analysis may copy between scopes. Each subquery copies
# all variables in scope, so a query of one megabyte could cause billions of copies. For comparison,
# 1,000 subqueries with 100 variables need 100,000.
SCOPE_ENTRIES_MAX: Final = 5_000_000

# Variables in scope, each with its kind (see ``kinds.py``), in order of declaration.
Scope = dict[str, str]

_PROCEDURE_NOT_FOUND: Final = "Neo.ClientError.Procedure.ProcedureNotFound"


class ProcedureSignature(Struct, frozen=True):
    """The names and static types of a procedure's inputs and outputs, in order.

    The last ``optional`` inputs may be left out. ``memgraph`` marks Memgraph's procedures, which
    allow ``YIELD *`` even in the middle of a query.
    """

    name: str
    inputs: tuple[tuple[str, str], ...] = ()
    outputs: tuple[tuple[str, str], ...] = ()
    writes: bool = False
    optional: int = 0
    memgraph: bool = False
    on_request: tuple[str, ...] = ()  # the outputs that only a YIELD of their names gives

    @property
    def required(self) -> tuple[tuple[str, str], ...]:
        return self.inputs[: len(self.inputs) - self.optional]


def signature_of(name: str, procedure: Procedure, *, memgraph: bool = False) -> ProcedureSignature:
    """Return the signature of a procedure that statements call by ``name``."""
    return ProcedureSignature(
        name,
        procedure.inputs,
        procedure.outputs,
        procedure.writes,
        optional=len(procedure.defaults),
        memgraph=memgraph,
        on_request=procedure.on_request,
    )


class Base:
    """Holds the state of the analysis of one statement, and reports its errors and remarks."""

    def __init__(
        self,
        text: str,
        functions: Collection[str] | None,
        procedures: Mapping[str, ProcedureSignature] | None,
        literals: Mapping[str, Any],
    ) -> None:
        self.text = text
        self.functions = functions
        self.procedures = procedures
        self.literals = literals
        self.parameters: set[str] = set()
        self.remarks: dict[tuple[str, str, int], Remark] = {}  # by (kind, subject, position)
        self.dropped: set[str] = set()  # variables that a WITH has not passed on
        self.called: set[str] = set()  # the names of the called procedures
        self.library_functions: set[str] = set()  # such as ``apoc.text.join``
        self.uses_gds = False  # whether the statement uses Graph Data Science
        self._entries_copied = 0

    def fail(
        self,
        detail: str,
        message: str,
        position: int,
        code: str | None = None,
        diagnostics: gql.Diagnostics = gql.DEFAULT,
    ) -> NoReturn:
        """Refuse the query: ``detail`` is the openCypher TCK's name of the error."""
        if position >= 0 and self.text:
            message = f"{message} {locate(self.text, position)}"
            diagnostics = placed(diagnostics, self.text, position)
        raise CypherSemanticError(message, detail=detail, code=code, diagnostics=diagnostics)

    def place_of(self, name: str, position: int, after: str = "") -> int:
        """Find the offset of ``name`` in the query text, searching from ``position``.

        If ``after`` is given, the name must follow that keyword. Falls back to ``position``.
        """
        keyword = rf"\b{after}\s+" if after else r"(?<!\w)"
        name_match = re.compile(f"(?i:{keyword})`?({re.escape(name)})(?!\\w)").search(
            self.text, position
        )
        return name_match.start(1) if name_match and position >= 0 else position

    def remark(self, kind: str, subject: str, position: int) -> None:
        """Record a remark on valid code that could be improved; see ``remarks.py``."""
        if len(self.remarks) < REMARKS_MAX:
            key = (kind, subject, position)
            self.remarks.setdefault(key, Remark(kind, subject, position))

    def remark_on_name(self, kind: str, name: str, position: int) -> None:
        """Record a use of a label or type, to warn later if the graph does not have it."""
        if kind == "node" or kind == "relationship":
            self.remark("label" if kind == "node" else "type", name, position)

    def remark_on_search(self, path: PathPattern) -> None:
        """Record a remark if a shortest-path pattern is unbounded, or is a single fixed hop."""
        # ``hops`` is the (minimum, maximum) of ``*1..3``, or None for a plain relationship.
        step = path.singles[0] if path.shortest is not None and path.singles else None
        if step is not None and step.hops is None:
            self.remark("fixed", "", path.position)
        elif step is not None and step.hops is not None and step.hops[1] is None:
            self.remark("unbounded", "", path.position)

    def merged(self, *scopes: Scope) -> Scope:
        """Merge scopes into a new one. If a name occurs twice, the later scope's kind wins."""
        result: Scope = {}
        for scope in scopes:
            self._entries_copied += len(scope)
            result.update(scope)
        if self._entries_copied > SCOPE_ENTRIES_MAX:
            self.fail(
                "QueryTooComplex",
                "The query has too many clauses or subqueries for its number of variables: "
                "split it, or pass a list as a parameter and UNWIND it",
                -1,
            )
        return result

    def undefined(self, name: str, position: int, scope: Scope) -> NoReturn:
        """Refuse an undefined variable, and suggest one in scope that may have been meant."""
        hint = ""
        # Names that the parser has generated begin with a space, and are never suggested.
        known = [other for other in scope if not other.startswith(" ")]
        other_case = (other for other in known if other.lower() == name.lower())
        suggestion = next(other_case, None) or nearest(name, known)
        if suggestion is not None:
            hint = f": did you mean `{suggestion}`?"
        elif name in self.dropped:
            hint = ": WITH has not passed it on"
        self.fail("UndefinedVariable", f"Variable `{name}` not defined{hint}", position)

    def variable_kind(self, name: str, position: int, scope: Scope) -> str:
        """Return the kind of a variable, which must be in scope."""
        return scope.get(name) or self.undefined(name, position, scope)

    def bind(self, scope: Scope, name: str, kind: str, position: int) -> None:
        """Declare a variable that must be new."""
        if name in scope:
            place = self.place_of(name, position)
            self.fail("VariableAlreadyBound", f"Variable `{name}` already declared", place)
        scope[name] = kind

    def procedure(self, name: str, position: int) -> ProcedureSignature | None:
        """The signature of a procedure; ``None`` where procedures are not checked."""
        if self.procedures is None:
            return None
        signature = self.procedures.get(name)
        if signature is None:
            suggestion = nearest(name, sorted(p for p in self.procedures if not p.startswith("@")))
            hint = replacement(name) or (
                "" if suggestion is None else f": did you mean `{suggestion}`?"
            )
            if name.lower().startswith(GDS):
                hint = missing_gds_name(name, self.procedures)
            self.fail(
                "ProcedureNotFound",
                f"There is no procedure with the name `{name}` registered for this database{hint}",
                position,
                _PROCEDURE_NOT_FOUND,
            )
        return signature
