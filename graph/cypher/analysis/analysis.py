"""Semantic analysis: checks the rules that the grammar cannot express.

:func:`analyse` walks the clauses in order with a *scope*: the variables that exist, each with its
static type, called its *kind* (``kinds.py``). A clause reads the scope, may add to it, and WITH
replaces it. Each file has one subject: expressions, patterns, projections, and here the clauses and
how they may follow one another.

Errors are ``CypherSemanticError`` with a message in Neo4j's manner and ``detail``, the name that
the openCypher TCK gives the error. Errors that depend on values, such as a parameter of the wrong
type or a negative LIMIT from a parameter, are detected at run time.

``_Analysis`` has one method for each clause, which ``_CLAUSES`` selects. Its base classes supply
``kind_of``, which checks an expression, ``bind``, which declares a new variable, and ``fail``,
which raises an error. *GDS* is the library of Graph Data Science procedures.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any, Final

from rayft.graph import gql
from rayft.graph.cypher import syntax
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.analysis.base import ProcedureSignature, Scope
from rayft.graph.cypher.analysis.expressions import STORED, is_volatile_builtin
from rayft.graph.cypher.analysis.remarks import Remark, old_alternatives
from rayft.graph.cypher.analysis.subqueries import QueryPosition, SubqueryAnalysis
from rayft.graph.cypher.syntax.clauses import RANKED_SEARCHES
from rayft.graph.cypher.syntax.gds_names import GDS
from rayft.graph.cypher.syntax.kinds import ANY, SUBGRAPH, element, family, is_one_of, shown
from rayft.graph.cypher.syntax.trees import PATTERNS, UPDATING, concludes, only_adds, walk
from rayft.graph.cypher.syntax.variables import descendants, free_variables
from rayft.graph.supervision import count_work

_READING: Final = (s.Match, s.Unwind, s.CallProcedure, s.CallSubquery)
_ENTITY: Final = frozenset({"node", "relationship"})
_DELETABLE: Final = frozenset({"node", "relationship", "path"})
_NODE: Final = frozenset({"node"})
_STRING: Final = frozenset({"string"})
_MAP: Final = frozenset({"map"})
_SETTABLE: Final = frozenset({"map", "node", "relationship"})
# A procedure's argument that is declared as a float also accepts an integer.
_NUMBER_FAMILIES: Final = {"float": frozenset({"float", "integer"})}


class Access(Enum):
    """What a statement does to the graph."""

    READ = "read"
    WRITE = "write"
    SCHEMA = "schema"
    SHOW = "show"


@dataclass(frozen=True, slots=True)
class Analysed:
    """A statement that has passed semantic analysis, with what was found out about it.

    ``columns`` are the names of the result columns, in order. There are none for a statement that
    returns nothing, or for SHOW without YIELD, whose columns are defined elsewhere. ``parameters``
    names all parameters, including those that replace literals. ``in_transactions`` says that the
    statement has CALL IN TRANSACTIONS. ``remarks`` are possible improvements (``remarks.py``).
    """

    statement: s.Statement
    columns: tuple[str, ...]
    access: Access
    parameters: frozenset[str]
    in_transactions: bool = False
    calls: frozenset[str] = frozenset()  # the procedures that it calls, at any depth
    remarks: tuple[Remark, ...] = ()
    # Whether the statement calls a ``gds`` procedure, or a function that uses the GDS catalog.
    uses_gds: bool = False
    only_gds_writes: bool = False  # whether it writes, and does so only through ``gds`` calls
    # The library functions that the statement calls, such as ``apoc.text.join``.
    functions: frozenset[str] = frozenset()


def analyse(
    statement: s.Statement,
    text: str = "",
    *,
    functions: Collection[str] | None = None,
    procedures: Mapping[str, ProcedureSignature] | None = None,
    literals: Mapping[str, Any] | None = None,
) -> Analysed:
    """Run the semantic analysis of a parsed statement.

    :param text: the source text of ``statement``, used to show the position of an error.
    :param functions: names of all functions, in lower case, or a mapping from them to the least
        and greatest number of arguments; ``None``: any name will do.
    :param procedures: signatures by name; ``None``: procedures are not checked.
    :param literals: the literals that ``normalise`` replaced with parameters. They are type-checked
        as if they were still in the text.
    :raises CypherSemanticError: the statement is invalid.
    """
    analysis = _Analysis(text, functions, procedures, literals or {})
    if isinstance(statement, s.SchemaCommand):
        name = statement.name
        name_parameter = {name.name} if isinstance(name, s.Parameter) else set()
        if statement.options is not None:
            analysis.kind_of(statement.options, {})
        return Analysed(
            statement, (), Access.SCHEMA, frozenset({*name_parameter, *analysis.parameters})
        )
    if isinstance(statement, s.ShowCommand):
        columns = analysis.show(statement)
        return Analysed(statement, columns, Access.SHOW, frozenset(analysis.parameters))
    analysis.version = statement.version
    columns = analysis.query(statement, {}, QueryPosition.STATEMENT)
    gds_writes = any(
        name.startswith(GDS) and procedures is not None and procedures[name].writes
        for name in analysis.called
    )
    access = Access.WRITE if analysis.writes or gds_writes else Access.READ
    parameters = frozenset(analysis.parameters)
    called = frozenset(analysis.called)
    remarks = (*analysis.remarks.values(), *old_alternatives(text))
    in_transactions = analysis.in_transactions
    only_gds_writes = gds_writes and not analysis.writes
    return Analysed(
        statement,
        columns,
        access,
        parameters,
        in_transactions,
        called,
        remarks,
        analysis.uses_gds,
        only_gds_writes,
        frozenset(analysis.library_functions),
    )


class _Analysis(SubqueryAnalysis):
    """Checks clauses and queries."""

    def __init__(
        self,
        text: str,
        functions: Collection[str] | None,
        procedures: Mapping[str, ProcedureSignature] | None,
        literals: Mapping[str, Any],
    ) -> None:
        super().__init__(text, functions, procedures, literals)
        self.scope: Scope = {}
        self.imported: Scope = {}

    # ------------------------------------------------------------------ queries

    def _union_before(self, part: s.SingleQuery) -> int:
        """The position of the UNION keyword before a part."""
        begin = part.clauses[0].position
        return self.text.upper().rfind("UNION", 0, max(begin, 0))

    def query(self, query: s.Query, imported: Scope, place: QueryPosition) -> tuple[str, ...]:
        """Check a query and the branches of its UNION, and return its column names.

        ``imported`` are the outer variables that a subquery sees, and ``place`` says where the
        query stands.
        """
        self.place = place
        if len(set(query.union_all)) > 1:
            self.fail(
                "InvalidClauseComposition",
                "Invalid combination of UNION and UNION ALL: use one of them",
                self._union_before(query.parts[-1]),
                diagnostics=gql.MIXED_UNIONS,
            )
        first_columns: tuple[str, ...] | None = None
        for part in query.parts:
            self.standalone = (
                len(query.parts) == len(part.clauses) == 1 and place is QueryPosition.STATEMENT
            )
            columns = self._single_query(part, imported)
            if first_columns is None:
                first_columns = columns
            elif set(columns) != set(first_columns):
                self.fail(
                    "DifferentColumnsInUnion",
                    "All sub queries in an UNION must have the same return column names",
                    self._union_before(part),
                )
            if len(query.parts) > 1 and self.in_transactions and place is QueryPosition.STATEMENT:
                self.fail(
                    "InvalidClauseComposition",
                    "CALL { ... } IN TRANSACTIONS in a UNION is not supported",
                    part.clauses[0].position,
                )
        return first_columns or ()

    def _single_query(self, part: s.SingleQuery, imported: Scope) -> tuple[str, ...]:
        """Check one branch of a UNION, or a query without one. Return its column names."""
        self.scope = self.merged(imported)
        self.imported = imported
        self.columns = ()
        self._check_composition(part.clauses)
        for clause in self.begin_part(part):
            self.check_clause(clause)
        return self.columns

    def check_clause(self, clause: s.Clause) -> None:
        count_work()
        _CLAUSES[type(clause)](self, clause)

    def _check_composition(self, clauses: tuple[s.Clause, ...]) -> None:
        """Check the order of the clauses, and the last one. Record whether the query writes."""
        last_update: s.Clause | None = None
        for clause in clauses:
            if isinstance(clause, UPDATING):
                if self.read_only:
                    self.fail(
                        "InvalidClauseComposition",
                        "A subquery of EXISTS, COUNT or COLLECT cannot contain an updating clause",
                        clause.position,
                    )
                last_update = clause
                self.writes = True
            elif isinstance(clause, s.With):
                last_update = None
            elif last_update is not None and isinstance(clause, _READING):
                self.fail(
                    "InvalidClauseComposition",
                    f"WITH is required between {_keyword(last_update)} and {_keyword(clause)}",
                    clause.position,
                    diagnostics=gql.MISSING_WITH,
                )
        self._check_no_write_before_transactions(clauses)
        last = clauses[-1]
        called_alone = self.standalone and isinstance(last, s.CallProcedure)
        if not (concludes(last) or called_alone or self.place is QueryPosition.EXPRESSION):
            self.fail(
                "InvalidClauseComposition",
                f"Query cannot conclude with {_keyword(last)} (must be a RETURN clause, "
                "a FINISH clause, an updating clause, a subquery call without RETURN or a "
                "procedure call on its own)",
                last.position,
                diagnostics=gql.INCOMPLETE_QUERY,
            )

    def _check_no_write_before_transactions(self, clauses: tuple[s.Clause, ...]) -> None:
        """Refuse writes before CALL IN TRANSACTIONS, which the inner transactions could not see."""
        wrote = False
        for clause in clauses:
            if isinstance(clause, s.CallSubquery) and clause.transactions is not None:
                if wrote:
                    self.fail(
                        "InvalidClauseComposition",
                        "CALL { ... } IN TRANSACTIONS after a write clause is not supported",
                        clause.position,
                    )
            else:
                wrote = wrote or self._clause_writes(clause)

    def _clause_writes(self, clause: s.Clause) -> bool:
        """Whether a clause writes, either itself or through a subquery or a procedure."""
        if isinstance(clause, s.CallSubquery):
            return any(
                self._clause_writes(each) for part in clause.query.parts for each in part.clauses
            )
        if isinstance(clause, s.CallProcedure):
            signature = None if self.procedures is None else self.procedures.get(clause.name)
            return signature is not None and signature.writes
        return isinstance(clause, UPDATING)

    # ------------------------------------------------------------------ reading clauses

    def _match(self, clause: s.Match) -> None:
        self.match_patterns(clause.patterns, self.scope)
        self.remark_on_match(clause, self.scope)
        self.condition(clause.where, self.scope)

    def _unwind(self, clause: s.Unwind) -> None:
        kind = self.kind_of(clause.source, self.scope)
        # A value that is not a list counts as a list with one element.
        element_kind = element(kind) if is_one_of(kind, frozenset({"list"})) else kind
        self.bind(self.scope, clause.variable, element_kind, clause.position)

    def _with(self, clause: s.With) -> None:
        """Check a WITH. It replaces the scope, unless it is a ``WITH *`` that merges no rows."""
        self.check_shadowing(clause)
        if only_adds(clause.projection):
            self.extend_scope(clause, self.scope)
            return
        columns = self.projection(clause, self.scope, self.imported)
        before = self.scope.keys()
        self.scope = self.merged(self.imported, columns)
        self.dropped |= before - self.scope.keys()

    def _finish(self, clause: s.Finish) -> None:
        self.columns = ()

    def _return(self, clause: s.Return) -> None:
        if self.place is QueryPosition.CALL:
            for item in clause.projection.items:
                if not item.aliased and not isinstance(item.expression, s.Variable):
                    self.fail(
                        "NoExpressionAlias",
                        "Expression in CALL { RETURN ... } must be aliased (use AS)",
                        item.position,
                    )
        # In these subqueries, ``RETURN *`` leaves out the variables that were imported.
        star_skips_imports = self.place in (QueryPosition.CALL, QueryPosition.COLLECT)
        columns = self.projection(clause, self.scope, self.imported, star_skips_imports)
        self.scope = columns
        self.columns = tuple(columns)

    def _call_procedure(self, clause: s.CallProcedure) -> None:
        """Check a procedure call, and add the columns that it yields to the scope."""
        signature = self.procedure(clause.name, clause.position)
        self.called.add(clause.name)
        if clause.name in RANKED_SEARCHES.values():
            self._check_search(clause)
        kinds = [self.kind_of(argument, self.scope) for argument in clause.arguments or ()]
        if signature is not None:
            self._check_arguments(clause, signature, kinds)
            if signature.writes and self.read_only:
                self.fail(
                    "InvalidClauseComposition",
                    f"{clause.name} changes the graph, which an expression must not do",
                    clause.position,
                )
            if clause.name.startswith(GDS):
                self.uses_gds = True
            elif signature.writes:
                self.writes = True
        # Bring the outputs into scope: those that YIELD names, or else all the default ones.
        outputs = dict(signature.outputs) if signature is not None else {}
        if signature is not None and clause.yields is None:
            outputs = {name: outputs[name] for name in outputs if name not in signature.on_request}
        if clause.yields is not None:
            for column, name in clause.yields:
                if signature is not None and column not in outputs:
                    self.fail(
                        "UndefinedVariable",
                        f"Unknown procedure output: `{column}`. {clause.name} gives "
                        f"{', '.join(outputs) or 'no rows'}",
                        self.place_of(column, clause.position),
                        diagnostics=gql.UNKNOWN_PROCEDURE_OUTPUT,
                    )
                self.bind(self.scope, name, outputs.get(column, ANY), clause.position)
        # A CALL that is the whole statement returns the outputs even without YIELD.
        elif self.standalone:
            self.scope.update(outputs)
        elif clause.all_columns:
            if signature is not None and not signature.memgraph:
                self.fail(
                    "UnexpectedSyntax",
                    "YIELD * can only be used where the procedure is called on its own: "
                    "name the columns",
                    clause.position,
                )
            for column, kind in outputs.items():
                self.bind(self.scope, column, kind, clause.position)
        self.condition(clause.where, self.scope)
        if self.standalone:
            self.columns = tuple(self.scope)

    def _check_search(self, clause: s.CallProcedure) -> None:
        """Check a SEARCH that is restricted to the matches of a MATCH pattern.

        ``parser/clauses/search.py`` has rewritten the SEARCH as a procedure call.

        Its first two arguments say what is searched for. Any further argument holds the MATCH.
        """
        arguments = clause.arguments or ()
        # ``yields[0][1]`` is the variable for the first output, the entity that is searched.
        if arguments[2:] and clause.yields and (searched := clause.yields[0][1]) in self.scope:
            self.fail(
                "VariableAlreadyBound",
                f"`{searched}` is already bound, so SEARCH has nothing to choose from. Put SEARCH "
                f"after the MATCH that introduces `{searched}`, or directly after WITH DISTINCT "
                f"{searched}",
                clause.position,
            )
        search_variables = free_variables(arguments[:2])
        for node in descendants(arguments[2:]):
            if isinstance(node, syntax.FunctionCall) and is_volatile_builtin(node.name):
                self.fail(
                    "UnexpectedSyntax",
                    "SEARCH evaluates its MATCH twice, so the matches cannot depend on "
                    f"{node.name}(). Collect them, and call rayft.search.nodes(queries, limit, "
                    "{among: list})",
                    node.position,
                )
            if (
                isinstance(node, (syntax.NodePattern, syntax.RelationshipPattern))
                and node.variable in search_variables
                and node.variable not in self.scope
            ):
                self.fail(
                    "UndefinedVariable",
                    f"SEARCH needs `{node.variable}` before it matches its pattern, but only that "
                    f"pattern binds the variable. Find `{node.variable}` in an earlier MATCH",
                    node.position,
                )

    def _check_arguments(
        self, clause: s.CallProcedure, signature: ProcedureSignature, kinds: list[str]
    ) -> None:
        """Check the number of a procedure call's arguments, and their ``kinds``."""
        inputs = signature.inputs
        # Without parentheses, the arguments are the parameters of the same names.
        if clause.arguments is None:
            if self.standalone:
                self.parameters.update(name for name, _ in signature.required)
            elif signature.required:
                self.fail(
                    "InvalidArgumentPassingMode",
                    "Procedure call inside a query does not support passing arguments "
                    "implicitly: write them in parentheses",
                    clause.position,
                )
            return
        required_count = len(signature.required)
        if not required_count <= len(kinds) <= len(inputs):
            numbers = (
                f"{required_count} to {len(inputs)}" if signature.optional else str(required_count)
            )
            self.fail(
                "InvalidNumberOfArguments",
                f"Procedure {clause.name} takes {numbers} argument(s), not {len(kinds)}",
                clause.position,
            )
        if kinds and inputs[-1] == SUBGRAPH and is_one_of(kinds[0], _MAP):
            # The subgraph is declared as the last argument, but a call may pass it first. That
            # shifts the other arguments, so their types are not checked.
            return
        for argument, kind, (_, wanted) in zip(clause.arguments, kinds, inputs, strict=False):
            allowed = _NUMBER_FAMILIES.get(wanted, frozenset({family(wanted)}))
            if wanted == "map" and clause.name.startswith("apoc."):
                # APOC accepts an entity in place of a map, and uses its properties.
                allowed |= {"node", "relationship"}
            if wanted != ANY and not is_one_of(kind, allowed):
                self.mismatch(
                    argument,
                    kind,
                    shown(wanted),
                    gql.OPERAND_TYPE_MISMATCH if wanted == "list" else gql.WRONG_TYPE,
                )

    # ------------------------------------------------------------------ updating clauses

    def _create(self, clause: s.Create) -> None:
        self.create_patterns(clause.patterns, self.scope, "CREATE")

    def _merge(self, clause: s.Merge) -> None:
        self.create_patterns((clause.pattern,), self.scope, "MERGE")
        for item in (*clause.on_create, *clause.on_match):
            self._set_item(item)
            if not isinstance(item, s.SetLabels):
                for part in walk(item.value):
                    if isinstance(part, PATTERNS):
                        self.fail(
                            "UnexpectedSyntax",
                            "A pattern or subquery cannot appear in ON CREATE SET or ON MATCH SET: "
                            "write SET after the MERGE",
                            part.position,
                        )

    def _set(self, clause: s.Set) -> None:
        for item in clause.items:
            self._set_item(item)

    def _set_item(self, item: syntax.SetItem) -> None:
        """Check one item of SET: ``n.x = v``, ``n[key] = v``, a whole map, or labels."""
        if isinstance(item, (s.SetProperty, s.SetDynamicProperty)):
            self._expect_kind(
                self.kind_of(item.subject, self.scope), _ENTITY, item.subject.position
            )
            if isinstance(item, s.SetDynamicProperty):
                self._check_dynamic_key(item.key)
            self.kind_of(item.value, self.scope)
        elif isinstance(item, syntax.AddToMap):
            self._expect_kind(
                self.kind_of(item.subject, self.scope), _ENTITY, item.subject.position
            )
            if not is_one_of(self.kind_of(item.value, self.scope), _MAP):
                self.fail("InvalidArgumentType", syntax.AddToMap.MISUSE, item.value.position)
        elif isinstance(item, s.SetProperties):
            subject = self.variable_kind(item.variable, item.position, self.scope)
            self._expect_kind(subject, _ENTITY, item.position)
            kind = self.kind_of(item.value, self.scope)
            self._expect_kind(kind, _MAP if item.only_map else _SETTABLE, item.value.position)
            if kind in _ENTITY and isinstance(item.value, s.Variable):
                self.remark("entity", item.value.name, item.position)
        else:
            self._check_label_item(item)

    def _check_label_item(self, item: s.SetLabels | s.RemoveLabels) -> None:
        subject = self.variable_kind(item.variable, item.position, self.scope)
        self._expect_kind(subject, _NODE, item.position)
        for names in item.dynamic:
            self.names_of_labels(names, self.scope)

    def _check_dynamic_key(self, key: syntax.Expression) -> None:
        self._expect_kind(self.kind_of(key, self.scope), _STRING, key.position)

    def _remove(self, clause: s.Remove) -> None:
        for item in clause.items:
            if isinstance(item, s.RemoveLabels):
                self._check_label_item(item)
            else:
                kind = self.kind_of(item.subject, self.scope)
                self._expect_kind(kind, _ENTITY, item.subject.position)
                if isinstance(item, s.RemoveDynamicProperty):
                    self._check_dynamic_key(item.key)

    def _delete(self, clause: s.Delete) -> None:
        for expression in clause.expressions:
            if isinstance(expression, (s.HasLabels, s.MatchesLabels)):
                self.fail(
                    "InvalidDelete",
                    "DELETE does not support removing labels from a node: use REMOVE",
                    expression.position,
                )
            kind = self._kind_of_entity(expression)
            self._expect_kind(kind, _DELETABLE, expression.position)

    def _kind_of_entity(self, expression: syntax.Expression) -> str:
        """The kind of an expression to delete. A property can never hold an entity."""
        kind = self.kind_of(expression, self.scope)
        return STORED if self.is_stored(expression, self.scope) else kind

    def _expect_kind(self, kind: str, allowed: frozenset[str], position: int) -> None:
        """Raise a type mismatch error unless a value of this kind may be one of ``allowed``."""
        if not is_one_of(kind, allowed):
            wanted = " or ".join(shown(each) for each in sorted(allowed))
            is_operand = allowed in (_DELETABLE, _SETTABLE)
            self.fail(
                "InvalidArgumentType",
                f"Type mismatch: expected {wanted} but was {shown(kind)}",
                position,
                diagnostics=gql.OPERAND_TYPE_MISMATCH if is_operand else gql.WRONG_TYPE,
            )

    # ------------------------------------------------------------------ SHOW

    def show(self, command: s.ShowCommand) -> tuple[str, ...]:
        """Check the YIELD, WHERE and RETURN of a SHOW command, and return its column names.

        Nothing is checked unless YIELD lists the columns.
        """
        if command.yields is None:
            return ()
        for _, name in command.yields:
            self.bind(self.scope, name, ANY, -1)
        self.condition(command.where, self.scope)
        if command.returns is None:
            return tuple(self.scope)
        return tuple(self.projection(s.Return(command.returns), self.scope, {}))


def _keyword(clause: s.Clause) -> str:
    if isinstance(clause, s.Match):
        return "OPTIONAL MATCH" if clause.optional else "MATCH"
    if isinstance(clause, (s.CallProcedure, s.CallSubquery)):
        return "CALL"
    if isinstance(clause, (s.With, s.Unwind)):
        return clause.word
    return type(clause).__name__.upper()


_CLAUSES: Final[dict[type, Callable[[_Analysis, Any], None]]] = {
    s.CallProcedure: _Analysis._call_procedure,
    s.CallSubquery: _Analysis.call_subquery,
    s.Create: _Analysis._create,
    s.Delete: _Analysis._delete,
    s.Finish: _Analysis._finish,
    s.Foreach: _Analysis.foreach,
    s.Match: _Analysis._match,
    s.Merge: _Analysis._merge,
    s.Remove: _Analysis._remove,
    s.Return: _Analysis._return,
    s.Set: _Analysis._set,
    s.Unwind: _Analysis._unwind,
    s.With: _Analysis._with,
}
