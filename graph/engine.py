"""The engine's interface: prepare a statement, run it in a transaction, read its result.

    engine = Engine()
    prepared = engine.prepare("MATCH (n:User {id: $id}) RETURN n.name")
    transaction = Transaction(engine, root, allocator, now=now, random=random)
    result = transaction.run(prepared, {"id": 1})
    for count, columns in result.chunks(): ...

An ``Engine`` holds nothing but caches; any number of threads may use it. A ``Transaction`` belongs
to one thread at a time. It runs statements over one root, changes that root as it goes, and records
the changes in ``write_set``, which can be applied to other roots. (A *root* is one version of the
graph.) Results of reads are lazy: cursors over a root that nobody changes any more, so they may be
pulled later and in another thread. A write runs to its end in ``run`` and holds its rows. If a
write starts while cursors are open, the transaction goes on with a fork of its root and leaves the
old one to them.
"""

import threading
from collections import OrderedDict
from collections.abc import Mapping, Sequence
from dataclasses import fields, is_dataclass, replace
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any

from cachetools import LRUCache

from rayft._lazy_modules import LazyModule
from rayft.graph.authorization.rights import FUNCTION_SUFFIX, Right
from rayft.graph.cypher.analysis.analysis import Analysed, analyse
from rayft.graph.cypher.analysis.base import ProcedureSignature, signature_of
from rayft.graph.cypher.binder.literals import literal_reads, values_read, with_values
from rayft.graph.cypher.codegen import ADAPTIVE, Policy
from rayft.graph.cypher.functions.definition import Functions
from rayft.graph.cypher.functions.registry import arities
from rayft.graph.cypher.parser.normalise import normalise
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.cypher.plan import HIDDEN
from rayft.graph.cypher.runtime.budget import Budget, QueryLimits
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.procedure import Procedure, Procedures
from rayft.graph.cypher.statements.prepared import Executable, Prepared, Shape
from rayft.graph.cypher.syntax import Mode, Query, ShowCommand
from rayft.graph.cypher.syntax.commands import Command
from rayft.graph.errors import CypherError, CypherSemanticError
from rayft.graph.lazy_mapping import LazyMapping
from rayft.graph.library.apoc.periodic import StatementReader, Unfolded, has_periodic_call, unfold
from rayft.graph.library.procedures.load_csv import NO_FILES
from rayft.graph.library.procedures.show import procedure_name, show_query
from rayft.graph.library.procedures.vector_procedures import VECTOR_SEARCHES
from rayft.graph.result import Result
from rayft.graph.storage.store import Root
from rayft.graph.supervision import supervised
from rayft.graph.transactions.in_transactions import BatchedStatement, BatchStep, pieces_of
from rayft.graph.transactions.transaction import Transaction

if TYPE_CHECKING:
    from rayft.graph.library.procedures import schema_show
    from rayft.graph.registry import procedures as library
else:
    library = LazyModule("rayft.graph.registry.procedures")
    schema_show = LazyModule("rayft.graph.library.procedures.schema_show")

__all__ = [
    "KEPT_CHARS_MAX",
    "BatchStep",
    "BatchedStatement",
    "Engine",
    "Prepared",
    "QueryLimits",
    "Result",
    "Transaction",
]

_TEXTS_MAX = 1_000
_SHAPES_MAX = 1_000
# The longest statement text that is cached. Without a limit, 1,000 texts of the maximum length that
# the parser accepts would fill a gibibyte.
KEPT_CHARS_MAX = 16_384
# The detail of an error that any other way of preparing the statement would raise, too.
_TOO_COMPLEX = "QueryTooComplex"

# A statement's text. It is wrapped in a tuple if the statement is prepared without the optimizer.
_Key = str | tuple[str]


class Engine:
    """Parses and analyses statements, and caches the results. Thread-safe."""

    # The policy for running statements as generated functions. Set it before the first statement.
    code_generation: Policy = ADAPTIVE
    # A user's procedure that may write can also be called where only reads are allowed. If such a
    # procedure exists, this is a second engine, in which the procedure is read-only. Set it before
    # the first statement.
    read_only_engine: Engine | None = None

    def __init__(
        self,
        procedures: Procedures | None = None,
        functions: Functions | None = None,
        load: Procedure = NO_FILES,
    ) -> None:
        """Create an engine with ``procedures`` and ``functions`` besides the built-in ones."""
        # User-defined scalar functions, keyed by lower-case name.
        self.user_functions: Functions = dict(functions or {})
        self._given = dict(procedures or {}), load
        # The procedure library is imported lazily, because that is slow. The built-in vector search
        # procedures are available without it, unless a given procedure has the same name.
        self._vector_searches = {
            n: p for n, p in VECTOR_SEARCHES.items() if n not in (procedures or ())
        }
        signatures = {
            name: signature_of(name, search) for name, search in self._vector_searches.items()
        }
        self._procedures = LazyMapping(lambda: self._library[0], self._vector_searches)
        self._signatures = LazyMapping(lambda: self._library[1], signatures)
        # A user function keeps working if a later release adds a built-in of the same name. In that
        # case syntax trees spell the user function's name in upper case, so that nothing mistakes
        # it for the built-in.
        self._user_function_names = {
            n: n.upper() if n in arities() else n for n in self.user_functions
        }
        self._user_functions_by_tree_name = {
            self._user_function_names[name]: f for name, f in self.user_functions.items()
        }
        own = {n: (f.min_args, f.max_args) for n, f in self._user_functions_by_tree_name.items()}
        self._functions = LazyMapping(lambda: {**arities(), **own}, arities(libraries=False))
        # The Cypher version of statements that name none; empty accepts both. Set it before use.
        self.default_version = ""
        # Whether statements that name no version have Memgraph's semantics. Set it before use.
        self.memgraph = False
        self._lock = threading.Lock()
        # Prepared statements by their exact text. Each statement reads this cache without the lock,
        # which is six times as fast as an ``LRUCache``.
        self._texts: OrderedDict[_Key, Prepared] = OrderedDict()
        # Prepared statements by their *shape*: the text with its literals replaced by parameters.
        self._shapes: LRUCache[str, Prepared] = LRUCache(_SHAPES_MAX)

    @cached_property
    def _library(self) -> tuple[Procedures, Mapping[str, ProcedureSignature]]:
        return library.procedure_library(*self._given, self.user_functions, self._clear_caches)

    def prepare(
        self,
        text: str,
        read_only: bool = False,
        is_optimized: bool = True,
        limits: QueryLimits | None = None,
    ) -> Prepared:
        """Parse and analyse a statement, or take it from the cache.

        With ``read_only``, user-defined procedures are treated as read-only, so calling one does
        not make the statement a write. Without ``is_optimized``, the statement is prepared as if it
        had ``CYPHER optimizer=off``.

        Raises:
            CypherError: the text is wrong; the message shows where.
            LimitError: the time of ``limits`` has run out, or the statement was cancelled.
        """
        if read_only and (other := self.read_only_engine) is not None:
            other.default_version = self.default_version
            other.memgraph = self.memgraph
            return other.prepare(text, is_optimized=is_optimized, limits=limits)
        key: _Key = text if is_optimized else (text,)
        try:
            self._texts.move_to_end(key)
            return self._texts[key]
        except KeyError:  # not cached, or another thread has just evicted it
            pass
        try:
            prepare = partial(self._prepare, text, is_optimized)
            if limits is None:
                prepared = prepare()
            else:
                prepared = supervised(lambda: Budget(limits).check(), prepare)
        except CypherError as error:
            if self.read_only_engine is None or error.detail == _TOO_COMPLEX:
                raise
            # Retry with read-only procedures, which may also be called inside an expression.
            prepared = self.prepare(text, read_only=True, is_optimized=is_optimized, limits=limits)
        if len(text) <= KEPT_CHARS_MAX:
            with self._lock:
                self._texts[key] = prepared
                if len(self._texts) > _TEXTS_MAX:
                    self._texts.popitem(last=False)
        return prepared

    def planned_read(self, text: str, root: Root) -> tuple[Prepared, Executable] | None:
        """Return a cached read statement and its plan, or None if either is not cached.

        Also returns None if the statement calls a library function, or a procedure other than a
        vector search. This method only looks into the caches: it takes no lock, and parses and
        plans nothing.
        """
        found = self._texts.get(text)
        if found is None or found.kind != "read" or found.mode is not Mode.RUN:
            return None
        analysed = found.shape.analysed
        if analysed.functions or (
            analysed.calls and analysed.calls.difference(self._vector_searches)
        ):
            return None
        plan = found.shape.planned(root)
        return None if plan is None else (found, plan)

    def _clear_caches(self) -> str:
        with self._lock:
            count = len(self._texts)
            self._texts.clear()
            self._shapes.clear()
        return f"Query caches successfully cleared of {count} queries."

    def _prepare(self, text: str, is_optimized: bool) -> Prepared:
        """Prepare a text that is not cached, reusing a statement that differs only in literals."""
        if not is_optimized:  # such statements are rare, and share no shapes
            return self._parse_and_analyse(text, {}, is_optimized=False)
        key, literals = normalise(text)
        if (known := self._cached_shape(key)) is None:
            try:
                known = self._parse_and_analyse(key, literals)
            except CypherError as error:
                if not literals or error.detail == _TOO_COMPLEX:
                    raise
                # Retry with the original text instead of the parameterised one. The error must
                # quote what the client wrote, and may also depend on the literals.
                return self._parse_and_analyse(text, {})
            self._cache_shape(key, known)
        if known.shape.reads and (values := values_read(known.shape.reads, literals)):
            known = self._specialised(known, f"{key} {values}", values)
        return replace(known, literals=literals, text=text) if literals else known

    def _specialised(self, general: Prepared, key: str, values: Mapping[str, Any]) -> Prepared:
        """Return the statement in which the planner sees ``values`` instead of parameters."""
        if (known := self._cached_shape(key)) is None:
            shape = general.shape
            analysed = replace(shape.analysed, statement=with_values(shape.statement, values))
            known = replace(general, shape=self._shape(analysed, shape.text))
            self._cache_shape(key, known)
        return known

    def _cached_shape(self, key: str) -> Prepared | None:
        with self._lock:
            return self._shapes.get(key)

    def _cache_shape(self, key: str, prepared: Prepared) -> None:
        if len(key) <= KEPT_CHARS_MAX:
            with self._lock:
                self._shapes[key] = prepared

    def _parse_and_analyse(
        self, text: str, literals: Mapping[str, Any], is_optimized: bool = True
    ) -> Prepared:
        statement = parse(
            text, self._user_function_names, self.default_version, memgraph=self.memgraph
        )
        if isinstance(statement, Command):
            raise _not_for_engine(statement.name)
        if "`" + HIDDEN in text:
            _refuse_hidden(statement)
        show: str | None = None
        if isinstance(statement, ShowCommand):
            show = statement.what
            if show not in schema_show.SHOW_COLUMNS:
                raise _not_for_engine(f"SHOW {show.upper()}")
            columns = schema_show.SHOW_COLUMNS[show]
            statement = show_query(
                statement, columns, schema_show.DEFAULT_COLUMNS.get(show, ()), text
            )
        if isinstance(statement, Query) and not is_optimized:
            statement = replace(statement, is_optimized=False)
        analysed = analyse(
            statement,
            text,
            functions=self._functions,
            procedures=self._signatures,
            literals=literals,
        )
        shown_text = text if show is None else ""  # the client did not write SHOW's rewritten text
        shape = self._shape(analysed, shown_text)
        shape.reads = literal_reads(statement, literals)
        kind = "show" if show is not None else analysed.access.value
        return Prepared(shape, kind, analysed.columns, statement.mode, text=text)

    def _shape(self, analysed: Analysed, text: str) -> Shape:
        shape = Shape(analysed, self._procedures, self._user_functions_by_tree_name, text)
        if has_periodic_call(analysed.statement):
            shape.unfold = partial(self._unfold, is_optimized=shape.is_optimized)
        if analysed.in_transactions or shape.unfold is not None:
            shape.pieces = pieces_of(shape)
        return shape

    def _unfold(
        self, call: Sequence[Any], context: Context, *, is_optimized: bool
    ) -> tuple[Shape, Unfolded]:
        """Expand a call such as ``apoc.periodic.iterate`` into the equivalent batched statement.

        ``call`` holds the name of the procedure and its arguments.
        """
        check = partial(analyse, functions=self._functions, procedures=self._signatures)
        reader = StatementReader(lambda query: check(query).columns, self.memgraph, context)
        unfolded = unfold(call, reader)
        is_optimized = is_optimized and unfolded.query.is_optimized
        analysed = check(replace(unfolded.query, is_optimized=is_optimized))
        # Check the rights up front, so that no batch is committed before a refusal.
        for name in analysed.calls:
            context.budget.require(self._procedures[name].right, name)
        for name in analysed.functions:
            context.budget.require(Right.READ, name + FUNCTION_SUFFIX)
        shape = Shape(analysed, self._procedures, self._user_functions_by_tree_name)
        shape.pieces = pieces_of(shape)
        return shape, unfolded

    def show(
        self,
        command: ShowCommand,
        columns: tuple[str, ...],
        rows: Sequence[tuple[Any, ...]],
        shown: tuple[str, ...] = (),
        earlier: tuple[str, ...] = (),
    ) -> Prepared:
        """Prepare a SHOW command whose rows the caller has already computed.

        YIELD, WHERE and RETURN of the command are applied to ``rows``. ``shown`` are the columns to
        return without a YIELD list; empty means all. Each row begins with the columns ``earlier``,
        which preceding commands yielded.

        Raises:
            CypherError: YIELD names a column that is not among ``columns``.
        """
        _refuse_hidden(command)
        name = procedure_name(command)
        if earlier:
            kept = tuple((HIDDEN + column, column) for column in earlier)
            command = replace(command, yields=kept + (command.yields or ()))
            columns = (*(column for column, _ in kept), *columns)
        outputs = tuple((column, "any") for column in columns)
        procedure = Procedure(name, (), outputs, lambda root, arguments: rows)
        analysed = analyse(show_query(command, columns, shown), functions=self._functions)
        shape = Shape(analysed, {name: procedure}, self._user_functions_by_tree_name)
        return Prepared(shape, "show", analysed.columns, Mode.RUN)


def _not_for_engine(name: str) -> CypherError:
    return CypherSemanticError(
        f"{name} is answered by a server, not by the engine: send it as a statement of its own,"
        " with literals or parameters as its arguments.",
        detail="UnexpectedSyntax",
    )


def _refuse_hidden(node: Any) -> None:
    """Refuse variables and columns whose names begin with @, which the engine reserves.

    Raises:
        CypherSemanticError: the statement has such a name.
    """
    if isinstance(node, tuple):
        for part in node:
            _refuse_hidden(part)
    elif is_dataclass(node) and not isinstance(node, type):
        for item in fields(node):
            value = getattr(node, item.name)
            if item.name in ("name", "variable", "accumulator") and isinstance(value, str):
                if value.startswith(HIDDEN):
                    raise CypherSemanticError(
                        f"The name `{value}` cannot be used: names of variables and columns must"
                        f" not begin with {HIDDEN}",
                        detail="UnexpectedSyntax",
                    )
            else:
                _refuse_hidden(value)
