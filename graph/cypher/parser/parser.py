"""Parses statements and clauses. This module is the parser's top layer and its entry point.

The main flow is ``parse`` -> ``statement`` -> ``_query`` (NEXT) -> ``_union`` -> ``_single_query``
-> ``clause``. The table ``_CLAUSES`` at the end maps a clause's keyword to the method that parses
the rest, and that method gets the keyword's offset in the text as ``position``. Much newer syntax
is rewritten to basic clauses here: FILTER and LET, for example, become a WITH.

:func:`parse` turns text into a tree or raises ``CypherSyntaxError`` with the place shown. The
parser knows the grammar only. What needs scopes or meaning (undefined variables, misplaced
aggregates, what CREATE allows in a pattern) is left to ``analysis``.

::

    [OPTIONAL] CALL [(a, b | *)] { query } [IN [n CONCURRENT] TRANSACTIONS [OF n ROWS]
        [ON ERROR FAIL | CONTINUE | BREAK] [REPORT STATUS AS s]]
    FOREACH (x IN list | updating clauses)
    CYPHER [5 | 25] [option=value ...]     5: WITH must stand between writing and reading

The parser is one object in four layers, because patterns, expressions and clauses nest inside one
another: ``TokenCursor`` (``base.py``), ``PatternParser``, ``ExpressionParser`` and ``Parser``.
Top-level statements and individual clauses are parsed by functions that take the parser as an
argument: ``schema.py``, ``show.py``, ``clauses/load.py``, ``clauses/merge.py``,
``clauses/hints.py``, ``types.py``, ``clauses/directives.py``, and ``commands/`` for statements
about servers, users and transactions.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from rayft.graph import gql
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.parser.clauses.columns import column_names
from rayft.graph.cypher.parser.clauses.directives import (
    in_batches,
    read_directives,
    read_memory_limit,
)
from rayft.graph.cypher.parser.clauses.grouping import GroupBy, without_group_by
from rayft.graph.cypher.parser.clauses.hints import read_hints
from rayft.graph.cypher.parser.clauses.load import (
    CSV_FUNCTION_COLUMNS,
    read_load_csv,
    with_csv_columns,
)
from rayft.graph.cypher.parser.clauses.merge import read_merge, with_own_values
from rayft.graph.cypher.parser.clauses.search import (
    among_distinct_rows,
    read_search,
    read_search_after,
)
from rayft.graph.cypher.parser.clauses.sequences import (
    as_clauses,
    before_next,
    conditional_query,
    part_of,
)
from rayft.graph.cypher.parser.clauses.use import read_use
from rayft.graph.cypher.parser.clauses.vector_writes import read_vector_write
from rayft.graph.cypher.parser.commands.grammar import read_command, without_secrets
from rayft.graph.cypher.parser.drop_graph import read_drop_graph
from rayft.graph.cypher.parser.expressions import ExpressionParser
from rayft.graph.cypher.parser.graph_types import read_graph_type_command
from rayft.graph.cypher.parser.lexer import ANY_NAMES, syntax_error, tokenize
from rayft.graph.cypher.parser.options import read_options
from rayft.graph.cypher.parser.schema import read_schema_command
from rayft.graph.cypher.parser.show import read_show_clause
from rayft.graph.cypher.parser.sources import read_drop_source
from rayft.graph.cypher.parser.triggers import read_trigger_command
from rayft.graph.cypher.parser.ttl import read_ttl_command
from rayft.graph.cypher.syntax.commands import Command
from rayft.graph.cypher.syntax.trees import UPDATING, concludes
from rayft.graph.errors import CypherSyntaxError

# After NEXT, a query that begins with one of these keywords does not inherit the previous query's
# USE clause. Other queries, such as one that begins with FILTER, do inherit it.
_DOES_NOT_INHERIT_USE: Final = frozenset(
    {"CALL", "CREATE", "MATCH", "MERGE", "OPTIONAL", "RETURN", "UNWIND", "USE", "WHEN", "WITH"}
)
_READING: Final = (s.Match, s.Unwind, s.CallProcedure, s.CallSubquery)
# How many levels a nested clause counts towards DEPTH_MAX, according to its use of the stack.
_CLAUSE_LEVELS: Final = 4
# The number that IN CONCURRENT TRANSACTIONS stands for if it names none.
_CONCURRENCY_DEFAULT: Final = 8
# The clauses that do not count as one step. Consecutive CREATE clauses are planned as one.
_STEPS: Final = {"CREATE": 0, "INSERT": 0, "MERGE": 2, "OPTIONAL": 2}
_EVERYTHING: Final = s.Projection((), True, False, (), None, None)  # WITH *
# Keywords that may follow a projection, or stand alone between clauses.
_ORDERING: Final = frozenset({"LIMIT", "OFFSET", "ORDER", "SKIP"})


class Parser(ExpressionParser):
    """Parses clauses and statements."""

    # A generated clause that must precede the last one read, for GROUP BY or SEARCH.
    _inserted_clause: s.Clause | None = None
    # While the query after a NEXT is parsed, these are the columns of the query before it.
    _columns_before_next: Sequence[str] = ()
    # Maps the start and end offsets of each USE clause to its database. None disables collecting.
    uses: dict[tuple[int, int], str] | None = None
    _is_parallel = False  # the statement has ``CYPHER runtime=parallel``
    _is_optimized = True  # false if the statement has ``CYPHER optimizer=off``
    after_use = False  # a USE clause was read, and the query that it belongs to has not begun
    has_part_without_use = False  # some part of the statement has no USE clause

    def prefix(self) -> s.Mode:
        """Parse the optional prefixes of a statement: CYPHER, EXPLAIN or PROFILE, and USE."""
        mode = s.Mode.RUN
        begin = -1
        while self.at != begin:
            begin = self.at
            self.options()
            if mode is s.Mode.RUN and self.kinds[self.at] in ("EXPLAIN", "PROFILE"):
                mode = s.Mode[self.kinds[self.at]]
                self.at += 1
            elif not self.after_use:
                read_use(self)
        self.has_part_without_use = not self.after_use
        return mode

    def statement(self) -> s.Statement | Command:
        """Parse a whole statement. Each kind of command is tried in turn, and a query last."""
        mode = self.prefix()
        statement = (
            read_command(self, mode)
            or read_trigger_command(self, mode)
            or read_drop_graph(self, mode)
            or read_drop_source(self, mode)
            or read_schema_command(self, mode)
            or read_ttl_command(self, mode)
            or read_graph_type_command(self, mode)
            or self._with_directives(mode)
        )
        if self.accept(";"):
            while self.accept(";"):
                pass
            if self.kinds[self.at] != "EOF":
                self.error(
                    "Several statements in one text: send them one at a time",
                    diagnostics=gql.SEVERAL_STATEMENTS,
                )
        if self.kinds[self.at] != "EOF":
            self._fail_at_end(statement)
        return statement

    def _with_directives(self, mode: s.Mode) -> s.Query:
        """Parse a query with Memgraph's directives before and after it."""
        rows = read_directives(self) if self.kinds[self.at] == "NAME" else None
        if self.kinds[self.at] == "USE" and self.at and self.values[0].upper() == "USING":
            self.error("Write USE before USING")
        self.has_part_without_use = False  # any part of the query that has no USE sets this again
        query = self._query()
        if self.kinds[self.at] == "NAME":
            read_memory_limit(self, "QUERY")
        query = query if rows is None else in_batches(self, query, rows)
        return replace(
            query,
            mode=mode,
            version=self.cypher_version,
            is_parallel=self._is_parallel,
            is_optimized=self._is_optimized,
        )

    def _fail_at_end(self, statement: s.Statement | Command) -> None:
        """Raise the most helpful error for text that is left over after a statement."""
        if not isinstance(statement, s.Query):
            self.fail("the end of the command")
        clauses = statement.parts[-1].clauses
        if isinstance(clauses[-1], s.Finish) and self.kinds[self.at] in _CLAUSES:
            self.error(
                "FINISH can only be used at the end of the query",
                detail="InvalidClauseComposition",
            )
        if isinstance(clauses[-1], s.Return):
            if self.kinds[self.at] in _CLAUSES and self.kinds[self.at] not in _ORDERING:
                self.error(
                    "RETURN can only be used at the end of the query",
                    detail="InvalidClauseComposition",
                )
            follows = _what_follows(clauses[-1].projection)
            self.fail("an operator", *follows, "UNION", "end of input")
        self._check_supported()
        self.fail("an operator", "a clause such as MATCH, SET or RETURN", "end of input")

    # ------------------------------------------------------------------ before a query

    def options(self) -> None:
        """Parse ``CYPHER 5 runtime=slotted``.

        :raises CypherSyntaxError: there is no such version or option.
        """
        version, options = read_options(self)
        self._is_parallel |= options.get("runtime") == "parallel"
        self._is_optimized &= options.get("optimizer") != "off"
        if version is not None:
            self.cypher_version = version
            self.memgraph = False

    # ------------------------------------------------------------------ queries

    def query(self) -> s.Query:
        """Parse a subquery, which does not see the columns before an enclosing NEXT."""
        # ``has_part_without_use`` is restored, too, since a subquery inherits the enclosing query's
        # USE.
        around = self._columns_before_next, self.has_part_without_use
        self._columns_before_next = ()
        query = self._query()
        self._columns_before_next, self.has_part_without_use = around
        return query

    def _query(self) -> s.Query:
        """Parse a query, or several that NEXT joins, which are rewritten to one."""
        query = self._union()
        before = self._columns_before_next
        clauses: list[s.Clause] = []  # the clauses of all queries before the last NEXT
        while self.accept_word("NEXT"):
            position = self.starts[self.at - 1]
            if not concludes(query.parts[-1].clauses[-1]):
                self.error(
                    "A query before NEXT must end with RETURN, FINISH or an updating clause",
                    at=self.at - 1,
                    detail="InvalidClauseComposition",
                )
            clauses += before_next(query, self._columns_before_next, position)
            self._columns_before_next = column_names(query, self._columns_before_next)
            self.after_use = self.kinds[self.at] not in _DOES_NOT_INHERIT_USE
            query = self._union()
        if clauses:
            query = s.Query(
                (
                    s.SingleQuery(
                        (*clauses, *as_clauses(query, self._columns_before_next, position))
                    ),
                ),
                (),
            )
        self._columns_before_next = before
        return query

    def _union(self) -> s.Query:
        """Parse a query with any number of UNIONs, or a conditional query that begins with WHEN."""
        read_use(self)
        if self.kinds[self.at] == "WHEN":
            return self._union_part(may_choose=True)
        first = self._union_part()
        if self.kinds[self.at] != "UNION":
            return first
        queries = [first]
        union_all: list[bool] = []
        while self.accept("UNION"):
            union_all.append(self.accept("ALL"))
            if not union_all[-1]:
                self.accept("DISTINCT")
            queries.append(self._union_part())
        parts = [
            part_of(query, self._columns_before_next, self.starts[self.at]) for query in queries
        ]
        return s.Query(tuple(parts), tuple(union_all))

    def _union_part(self, *, may_choose: bool = False) -> s.Query:
        """Parse one part of a UNION: clauses, or ``{ query }`` with a UNION of its own."""
        read_use(self)
        has_use = self.after_use
        had_part_without_use = self.has_part_without_use
        self.after_use = False
        if self.accept("{"):
            query = self._in_braces()
        else:
            chooses = may_choose and self.accept("WHEN")
            query = self._conditional() if chooses else s.Query((self._single_query(),), ())
            self.has_part_without_use = True
        if has_use:
            self.has_part_without_use = had_part_without_use
        return query

    def _conditional(self) -> s.Query:
        """Parse the rest of ``WHEN predicate THEN query ... ELSE query`` after the first WHEN."""
        position = self.starts[self.at - 1]
        predicates: list[s.Expression] = []
        branches: list[s.Query] = []
        while True:
            predicates.append(self.expression())
            self.expect("THEN")
            branches.append(self._union_part())
            if not self.accept("WHEN"):
                break
        if self.accept("ELSE"):
            branches.append(self._union_part())
        return conditional_query(predicates, branches, self._columns_before_next, position)

    def _in_braces(self) -> s.Query:
        outer_depth = self._enter_nested_clauses()
        query = self._query()
        self._leave_nested_clauses(outer_depth)
        self.expect("}")
        return query

    def _single_query(self) -> s.SingleQuery:
        """Parse clauses up to a RETURN or FINISH, or to the first token that begins none."""
        outer_csv_functions = self.csv_functions
        clauses: list[s.Clause] = []
        while (clause := self.clause() or self._search_after(clauses)) is not None:
            # Only CYPHER 5 demands a WITH between writing and reading. Otherwise one is inserted.
            wrote = bool(clauses) and isinstance(clauses[-1], UPDATING)
            if wrote and isinstance(clause, _READING) and self.cypher_version != "5":
                clauses.append(s.With(_EVERYTHING, None, position=clause.position))
            if self._inserted_clause is not None:
                clauses += among_distinct_rows(clauses, self._inserted_clause)
                self._inserted_clause = None
            clauses.append(clause)
            if isinstance(clause, (s.Return, s.Finish)):
                break
        if not clauses:
            self._check_supported()
            self.fail(
                "a clause such as MATCH, CREATE, MERGE, UNWIND, WITH, CALL or RETURN",
                diagnostics=gql.UNEXPECTED_END if self.kinds[self.at] == "EOF" else gql.DEFAULT,
            )
        self.csv_functions = outer_csv_functions
        return s.SingleQuery(tuple(clauses))

    def _search_after(self, clauses: list[s.Clause]) -> s.Clause | None:
        self._inserted_clause, clause = read_search_after(self, clauses)
        return clause

    def clause(self) -> s.Clause | None:
        """Parse one clause, or return None if none is next. It may set ``_inserted_clause``."""
        at = self.at
        reader = _CLAUSES.get(self.kinds[at])
        if reader is None:
            if self.kinds[at] != "NAME":
                return None
            if self.accept_word("NODETACH"):
                self.expect("DELETE")
                self.count_steps()
                return self._delete(self.starts[at])
            if (load := read_load_csv(self)) is not None:
                self.count_steps()
            return load
        self.count_steps(_STEPS.get(self.kinds[at], 1))
        self.at = at + 1
        return reader(self, self.starts[at])

    def _check_supported(self) -> None:
        if self.values[self.at].upper() == "START":
            self.error("START is not supported: use MATCH")

    # ------------------------------------------------------------------ reading clauses

    def _where(self) -> s.Expression | None:
        return self.expression() if self.accept("WHERE") else None

    def _optional(self, position: int) -> s.Clause:
        if self.accept("CALL"):
            return self.optional_call(position)
        if not self.accept("MATCH"):
            self.fail("MATCH", "CALL")
        return self._match(position, optional=True)

    def _match(self, position: int, optional: bool = False) -> s.Clause:
        patterns = self.match_patterns()
        hints = read_hints(self)
        match = s.Match(patterns, self._where(), optional, hints, position=position)
        self._inserted_clause, clause = read_search(self, match)
        return clause

    def _unwind(self, position: int) -> s.Clause:
        source = self.expression()
        self.expect("AS", "an operator")
        return s.Unwind(source, self.any_name("a variable"), position=position)

    def _with(self, position: int) -> s.Clause:
        projection, keys = self._projection_and_keys()
        clause = s.With(with_csv_columns(self, projection), self._where(), position=position)
        if keys is not None:
            self._inserted_clause, clause = without_group_by(self, clause, keys)
        return clause

    def _filter(self, position: int) -> s.Clause:
        self.accept("WHERE")
        return s.With(_EVERYTHING, self.expression(), "FILTER", position=position)

    def _let(self, position: int) -> s.Clause:
        projection = replace(_EVERYTHING, items=self.list_of(self._let_item))
        return s.With(projection, None, "LET", position=position)

    def _let_item(self) -> s.ProjectionItem:
        position = self.starts[self.at]
        name = self.name("a variable")
        self.expect("=")
        return s.ProjectionItem(self.expression(), name, True, position=position)

    def _for(self, position: int) -> s.Clause:
        variable = self.name("a variable")
        self.expect("IN")
        return s.Unwind(self.expression(), variable, "FOR", position=position)

    def _return(self, position: int) -> s.Clause:
        projection, keys = self._projection_and_keys()
        clause = s.Return(projection, position=position)
        if keys is not None:
            self._inserted_clause, clause = without_group_by(self, clause, keys)
        return clause

    def _finish(self, position: int) -> s.Clause:
        return s.Finish(position=position)

    def projection(self) -> s.Projection:
        return self.ordering(self._columns())

    def _projection_and_keys(self) -> tuple[s.Projection, GroupBy | None]:
        projection = self._columns()
        if self.kinds[self.at + 1] != "BY" or not self.accept_word("GROUP"):
            return self.ordering(projection), None
        self.at += 1
        keys = GroupBy(self.at, self._grouping_keys())
        return self.ordering(projection), keys

    def _columns(self) -> s.Projection:
        distinct = self.distinct()
        if self.kinds[self.at + 1] not in ("(", "EOF") and not self.names_variable(self.at):
            self.accept("ALL")  # the opposite of DISTINCT
        star = self.accept("*")
        items: list[s.ProjectionItem] = []
        if not star:
            items.append(self._projection_item())
        while self.accept(","):
            items.append(self._projection_item())
        return s.Projection(tuple(items), star, distinct, (), None, None)

    def _grouping_keys(self) -> list[s.Expression] | None:
        """Parse the keys after GROUP BY. Return None for GROUP BY ALL."""
        if self.kinds[self.at] == "ALL" and self.kinds[self.at + 1] != "(":
            self.at += 1
            return None
        if self.kinds[self.at] == "(" and self.kinds[self.at + 1] == ")":
            self.at += 2
            return []
        return list(self.list_of(self.expression))

    def ordering(self, projection: s.Projection) -> s.Projection:
        """Parse any ORDER BY, SKIP and LIMIT, and add them to a projection."""
        order_by: tuple[s.SortItem, ...] = ()
        if self.accept("ORDER"):
            self.expect("BY")
            order_by = self.list_of(self._sort_item)
        skip = self.expression() if self.accept("SKIP") or self.accept("OFFSET") else None
        limit = self.expression() if self.accept("LIMIT") else None
        return replace(projection, order_by=order_by, skip=skip, limit=limit)

    def _ordering_alone(self, position: int) -> s.Clause:
        """Parse ORDER BY, SKIP or LIMIT between clauses, as if they followed ``WITH *``."""
        self.at -= 1
        word = self.kinds[self.at]
        return s.With(self.ordering(_EVERYTHING), None, word, position=position)

    def _projection_item(self) -> s.ProjectionItem:
        """Parse a column. Without an alias, it is named after its variable or its text."""
        begin = self.at
        expression = self.expression()
        last = self.at - 1
        position = self.starts[begin]
        if self.accept("AS"):
            return s.ProjectionItem(expression, self.any_name("an alias"), True, position=position)
        while self.kinds[begin] == "(":  # parentheses do not change a variable's name
            begin += 1
        if isinstance(expression, s.Variable) and expression.name == self.values[begin]:
            return s.ProjectionItem(expression, expression.name, False, position=position)
        if isinstance(expression, s.MapProjection):
            # The column of a map projection such as ``n {.title}`` is named n, even in WITH.
            name = self.values[begin]
            return s.ProjectionItem(expression, name, True, position=position)
        written = self.tokens.text[position : self.tokens.ends[last]]
        return s.ProjectionItem(expression, written, False, position=position)

    def _sort_item(self) -> s.SortItem:
        expression = self.expression()
        if self.accept("DESC") or self.accept("DESCENDING"):
            return s.SortItem(expression, True)
        if not self.accept("ASC"):
            self.accept("ASCENDING")
        return s.SortItem(expression, False)

    def procedure_call(self, position: int) -> s.CallProcedure:
        parts = self.list_of(lambda: self.any_name("a procedure name"), ".")
        arguments = self._arguments() if self.accept("(") else None
        if self.kinds[self.at] == "NAME":
            read_memory_limit(self, "PROCEDURE")
        yields: tuple[tuple[str, str], ...] | None = None
        where: s.Expression | None = None
        all_columns = False
        if self.accept("YIELD"):
            all_columns = self.kinds[self.at] == "*"
            yields = self.yield_items()
            where = self._where()
        name = ".".join(parts)
        return s.CallProcedure(name, arguments, yields, where, all_columns, position=position)

    def yield_items(self) -> tuple[tuple[str, str], ...] | None:
        """Parse YIELD items such as ``a, b AS c``. Return None for ``*``, and () for ``-``."""
        if self.accept("*"):
            return None
        if self.accept("-"):
            return ()
        return self.list_of(self._yield_item)

    def _yield_item(self) -> tuple[str, str]:
        column = self.any_name("a column")
        name = self.any_name("a variable") if self.accept("AS") else self.record_variable(column)
        return column, name

    def _arguments(self) -> tuple[s.Expression, ...]:
        if self.accept(")"):
            return ()
        arguments = self.list_of(self.expression)
        self.expect(")", "','")
        return arguments

    # ------------------------------------------------------------------ writing clauses

    def _create(self, position: int) -> s.Clause:
        return s.Create(self.patterns(is_matched=False), position=position)

    def _merge(self, position: int) -> s.Clause:
        pattern = self.path()
        on_create: list[s.SetItem] = []
        on_match: list[s.SetItem] = []
        while self.accept("ON"):
            items = on_create if self.expect_word("CREATE", "MATCH") == "CREATE" else on_match
            self.expect("SET")
            items += self.list_of(self._set_item)
        return s.Merge(
            with_own_values(pattern), tuple(on_create), tuple(on_match), position=position
        )

    def _set(self, position: int) -> s.Clause:
        return s.Set(self.list_of(self._set_item), position=position)

    def _set_item(self) -> s.SetItem:
        at = self.at
        position = self.starts[at]
        if self.kinds[at] in ANY_NAMES:
            follows = self.kinds[at + 1]
            if follows == "=" or follows == "+=":
                variable = self.name("a variable")
                self.at += 1
                value = self.expression()
                only_map = self.cypher_version == "25"
                return s.SetProperties(
                    variable, value, follows == "+=", only_map, position=position
                )
            if follows == ":" or follows == "IS":
                variable = self.name("a variable")
                return s.SetLabels(variable, *self.label_list("SET"), position=position)
        target = self._property_target("SET", at)
        if self.accept("+="):
            return s.AddToMap(target, self.expression(), position=position)
        self.expect("=")
        value = self.expression()
        if isinstance(target, s.Index):
            return s.SetDynamicProperty(target.subject, target.index, value, position=position)
        return s.SetProperty(target.subject, target.key, value, position=position)

    def _remove(self, position: int) -> s.Clause:
        return s.Remove(self.list_of(self._remove_item), position=position)

    def _remove_item(self) -> s.RemoveItem:
        at = self.at
        position = self.starts[at]
        if self.kinds[at] in ANY_NAMES and self.kinds[at + 1] in (":", "IS"):
            variable = self.name("a variable")
            return s.RemoveLabels(variable, *self.label_list("REMOVE"), position=position)
        target = self._property_target("REMOVE", at)
        if isinstance(target, s.Index):
            return s.RemoveDynamicProperty(target.subject, target.index, position=position)
        return s.RemoveProperty(target.subject, target.key, position=position)

    def _property_target(self, clause: str, at: int) -> s.Property | s.Index:
        target = self.target()
        if not isinstance(target, (s.Property, s.Index)):
            form = "n.key = value, n = map, n += map" if clause == "SET" else "n.key"
            what = "labels take" if isinstance(target, s.HasLabels) else "this is"
            hint = "a variable" if isinstance(target, s.HasLabels) else "no property"
            self.error(f"{clause} takes {form} or n:Label; {what} {hint}", at=at)
        return target

    def _delete(self, position: int) -> s.Clause:
        return s.Delete(self.list_of(self.expression), False, position=position)

    def _detach_delete(self, position: int) -> s.Clause:
        self.expect("DELETE")
        return s.Delete(self.list_of(self.expression), True, position=position)

    # ------------------------------------------------------------------ CALL

    def call(self, position: int) -> s.Clause:
        """Parse what follows CALL."""
        if self.kinds[self.at] in ("{", "("):
            return self._subquery_call(position, False)
        begin = self.at
        called = read_merge(self._call_of_version(position))
        if not isinstance(called, s.CallProcedure):
            return called
        *before, last = read_vector_write(self, called, begin)
        self._inserted_clause = before[0] if before else None
        return last

    def _call_of_version(self, position: int) -> s.CallProcedure:
        """Parse a procedure call. Under CYPHER 25, ``dbms.components`` is another procedure."""
        call = self.procedure_call(position)
        differs = self.cypher_version == "25" and call.name == "dbms.components"
        return replace(call, name="@" + call.name) if differs else call

    def optional_call(self, position: int) -> s.Clause:
        """Parse what follows OPTIONAL CALL."""
        if self.kinds[self.at] in ("{", "("):
            return self._subquery_call(position, True)
        call = self._call_of_version(position)
        if not call.yields:
            self.error("OPTIONAL CALL of a procedure needs YIELD with the names of its columns")
        # Rewrite the call to OPTIONAL CALL (*) { CALL procedure() YIELD x RETURN x }.
        items = tuple(
            s.ProjectionItem(s.Variable(name, position=position), name, True, position=position)
            for _, name in call.yields
        )
        ending = s.Return(s.Projection(items, False, False, (), None, None), position=position)
        query = s.Query((s.SingleQuery((call, ending)),), ())
        return s.CallSubquery(query, (), True, True, position=position)

    def _subquery_call(self, position: int, optional: bool) -> s.CallSubquery:
        imports: tuple[s.Variable, ...] | None = None
        everything = False
        if self.accept("("):
            everything = self.accept("*")
            imports = () if everything else self._imports()
            self.expect(")", *([] if everything else ["','"]))
        self.expect("{")
        outer_csv_functions = self.csv_functions
        if imports is None and self.kinds[self.at] != "WITH":
            self.csv_functions = ()  # without imports, linenumber() and file() are null inside
        outer_depth = self._enter_nested_clauses()
        query = self.query()
        self.csv_functions = outer_csv_functions
        self._leave_nested_clauses(outer_depth)
        if not self.accept("}"):
            if isinstance(query.parts[-1].clauses[-1], s.Return):
                self.fail("an operator", "','", "ORDER BY", "SKIP", "LIMIT", "UNION", "'}'")
            self.fail("an operator", "a clause such as MATCH, SET or RETURN", "'}'")
        transactions = self._in_transactions() if self.accept("IN") else None
        return s.CallSubquery(query, imports, everything, optional, transactions, position=position)

    def _imports(self) -> tuple[s.Variable, ...]:
        found: list[s.Variable] = []
        while self.kinds[self.at] != ")":
            position = self.starts[self.at]
            found.append(s.Variable(self.name("a variable"), position=position))
            if not self.accept(","):
                break
        found.extend(s.Variable(CSV_FUNCTION_COLUMNS[function]) for function in self.csv_functions)
        return tuple(found)

    def _enter_nested_clauses(self) -> int:
        """Begin parsing nested clauses, and return the previous ``clause_depth``, to restore later.

        Each expression in them gets its own check against the nesting limit. If the clauses are
        inside an expression, as in ``EXISTS { }``, the check of that outer expression covers them.
        """
        outer_depth = self.clause_depth
        is_outside_expression = self.depth == outer_depth
        self.deeper(_CLAUSE_LEVELS)
        if is_outside_expression:
            self.clause_depth = self.depth
        return outer_depth

    def _leave_nested_clauses(self, outer_depth: int) -> None:
        self.clause_depth = outer_depth
        self.depth -= _CLAUSE_LEVELS

    # ------------------------------------------------------------------ IN TRANSACTIONS

    def _in_transactions(self) -> s.InTransactions:
        concurrency: s.Expression | None = None
        if not self.accept_word("TRANSACTIONS"):
            if self.accept_word("CONCURRENT"):
                concurrency = s.Literal(_CONCURRENCY_DEFAULT)
            else:
                concurrency = self.expression()
                if not self.accept_word("CONCURRENT"):
                    self.fail("CONCURRENT TRANSACTIONS")
            self.expect_word("TRANSACTIONS")
        rows: s.Expression | None = None
        on_error: str | None = None
        retried = False
        status: str | None = None
        while True:
            if rows is None and self.accept_word("OF"):
                rows = self.expression()
                if not (self.accept_word("ROWS") or self.accept_word("ROW")):
                    self.fail("ROWS")
            elif on_error is None and self.accept("ON"):
                on_error, retried = self._on_error()
            elif self.accept_word("DISJOINT"):
                self._disjoint()
            elif status is None and self.accept_word("REPORT"):
                self.expect_word("STATUS")
                self.expect("AS")
                status = self.name("a variable")
            else:
                return s.InTransactions(rows, concurrency, on_error or "fail", status, retried)

    def _disjoint(self) -> None:
        """Skip ``DISJOINT BY ...``. It avoids lock conflicts, but batches run serially here."""
        self.expect("BY")
        if self.accept_word("AUTO") or self.accept_any("NONE"):
            return
        self.expect("(")
        self.list_of(self.expression)
        self.expect(")")

    def _on_error(self) -> tuple[str, bool]:
        """Parse ON ERROR, and return its action and whether a failed batch is retried first."""
        self.expect_word("ERROR")
        words = ("CONTINUE", "BREAK", "FAIL")
        retried = self.accept_word("RETRY")
        if retried:
            # The retry duration is ignored. No batch waits for a lock, and a lost leader ends the
            # whole statement, so only the action after THEN matters.
            if self.accept("FOR") or self.kinds[self.at] in ("INTEGER", "FLOAT", "PARAMETER"):
                self.expression()
                if not any(map(self.accept_word, ("SECONDS", "SECOND", "SEC"))):
                    self.fail("SECONDS")
            if not self.accept("THEN"):
                return "fail", True
        found = next((word for word in words if self.accept_word(word)), None)
        if found is None:
            self.fail(*words, "RETRY")
        return found.lower(), retried

    # ------------------------------------------------------------------ FOREACH

    def foreach(self, position: int) -> s.Clause:
        """Parse what follows FOREACH."""
        self.expect("(")
        variable = self.name("a variable")
        self.expect("IN")
        source = self.expression()
        self.expect("|", "an operator")
        outer_depth = self._enter_nested_clauses()
        clauses: list[s.Clause] = []
        while True:
            at = self.at
            clause = self.clause()
            if clause is None:
                break
            if not isinstance(clause, UPDATING):
                self.error(
                    "Only updating clauses can stand inside FOREACH: "
                    "CREATE, MERGE, SET, REMOVE, DELETE and FOREACH",
                    at=at,
                    detail="InvalidClauseComposition",
                    diagnostics=gql.INVALID_FOREACH,
                )
            clauses.append(clause)
        self._leave_nested_clauses(outer_depth)
        if not clauses:
            self.fail("CREATE", "MERGE", "SET", "REMOVE", "DELETE", "FOREACH")
        self.expect(")", "an operator", "an updating clause")
        return s.Foreach(variable, source, tuple(clauses), position=position)


def parse(
    text: str,
    own_functions: Mapping[str, str] | None = None,
    version: str = "",
    *,
    memgraph: bool = False,
) -> s.Statement | Command:
    """Parse one statement into a syntax tree.

    :param text: one statement; a semicolon may follow it. At most ``lexer.TEXT_CHARS_MAX``
        characters.
    :param own_functions: maps the lower-case names of user-defined functions to their names in the
        tree. They never get the special syntax of a built-in, such as ``project(path)``.
    :param version: the Cypher version if the text names none. Empty accepts both versions.
    :param memgraph: whether a text that names no version has Memgraph's meaning (``dialect.py``).
    :raises CypherSyntaxError: the text is no statement. The message says what was found and
        what was expected, and shows the place; ``detail`` is the openCypher TCK's name. A text
        that may hold a password is never quoted.

    Grammar: openCypher 9, and the schema and administration commands of Neo4j 5 and Memgraph.
    """
    try:
        parser = Parser(tokenize(text))
        parser.own_functions = own_functions or {}
        parser.cypher_version = version
        parser.memgraph = memgraph
        return parser.statement()
    except CypherSyntaxError as error:
        raise without_secrets(error, text) from None
    except RecursionError:
        # The parser's own nesting limit prevents this, unless the caller's stack was already deep.
        raise syntax_error(
            text, 0, "The query is nested too deeply", detail="NestedTooDeeply"
        ) from None


def _what_follows(projection: s.Projection) -> tuple[str, ...]:
    """The keywords that could still follow a RETURN with this projection, for an error."""
    if projection.limit is not None:
        return ()
    if projection.skip is not None:
        return ("LIMIT",)
    if projection.order_by:
        return ("','", "SKIP", "LIMIT")
    return ("','", "ORDER BY", "SKIP", "LIMIT")


_CLAUSES: Final[dict[str, Callable[[Parser, int], s.Clause]]] = {
    "CALL": Parser.call,
    "CREATE": Parser._create,
    "DELETE": Parser._delete,
    "DETACH": Parser._detach_delete,
    "FILTER": Parser._filter,
    "FINISH": Parser._finish,
    "FOR": Parser._for,
    "FOREACH": Parser.foreach,
    "INSERT": Parser._create,
    "LET": Parser._let,
    "LIMIT": Parser._ordering_alone,
    "MATCH": Parser._match,
    "MERGE": Parser._merge,
    "OFFSET": Parser._ordering_alone,
    "OPTIONAL": Parser._optional,
    "ORDER": Parser._ordering_alone,
    "REMOVE": Parser._remove,
    "RETURN": Parser._return,
    "SET": Parser._set,
    "SHOW": read_show_clause,
    "SKIP": Parser._ordering_alone,
    "UNWIND": Parser._unwind,
    "WITH": Parser._with,
}
