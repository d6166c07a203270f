"""Parses patterns: label expressions, nodes, relationships, path searches, paths and selectors.

::

    (a:A|B&!C {x: 1} WHERE a.y > 2)             a node; its labels: see ``labels``
    -[r:R|S*1..3 {x: 1}]->                      a relationship, here of variable length
    *BFS ..5 (e, n, p | n.age > 17)             a path with the fewest relationships
    *WSHORTEST 10 (e, n | e.km) total (e, n, p, w | w < 99)  the lightest path, its weight, a filter
    *ALLSHORTEST (e, n | 1)                     all lightest paths
    (a)-[r:R WHERE r.w > 1]->{1,3}(b)           a quantified relationship
    (a) ((x)-[:R]->(y)-[:S]->(z) WHERE x.i < z.i)+ (b)      a quantified path
    SHORTEST 2 GROUPS (a)--+(b)                 a selector
    ANY SHORTEST (p = (a)--+(b) WHERE length(p) % 2 = 0)    tested before one is selected

The same parser serves MATCH, CREATE, MERGE and pattern expressions. The analysis checks what each
of them allows, because it can explain an error in terms of the clause. In the tree, nodes and steps
always alternate. So the parser inserts an anonymous node between two quantified paths, and where a
quantified path begins or ends the pattern.

Label expressions have two styles: the older lists (``:A:B`` for a node, ``:R|:S`` for a
relationship), and operators such as ``&`` and ``!``. A mixture such as ``:A|B:C`` is ambiguous, so
it is refused with a suggested correction. In the WHERE of a comprehension, ``|`` may also begin the
projection, as in ``[x IN list WHERE x:A | x.name]``. The last bar does that, and ``separator`` is
its token index.

The main flow is ``match_patterns`` -> ``path`` -> ``chain``, which calls ``node`` and
``relationship`` in turn. A *step* is what stands between two nodes: a relationship or a quantified
path. The class inherits the token cursor (``base.py``): ``at`` is the index of the next token, and
``kinds[at]`` its kind. ``climb(1)`` parses a whole nested expression. ``deeper`` adds to the
nesting depth, which is limited, and the caller subtracts the same amount when it is done.
"""

from abc import abstractmethod
from dataclasses import replace
from typing import Final

from rayft.graph import gql
from rayft.graph.cypher.parser.base import TokenCursor
from rayft.graph.cypher.parser.lexer import ANY_NAMES, NAMES, RESERVED
from rayft.graph.cypher.syntax import (
    AnyLabel,
    Binary,
    Direction,
    DynamicLabels,
    Expression,
    FunctionCall,
    LabelName,
    LabelTerm,
    Lambda,
    Literal,
    NodePattern,
    NotLabel,
    Parameter,
    PathMode,
    PathPattern,
    PathSearch,
    PathSelector,
    Property,
    QuantifiedPath,
    RelationshipPattern,
    Variable,
)
from rayft.graph.cypher.syntax.label_logic import joined, names_of
from rayft.graph.errors import CypherSyntaxError
from rayft.graph.limits import PATTERN_STEPS_MAX
from rayft.graph.supervision import EXPRESSION_WORK, count_work

LABEL: Final = "a label"
TYPE: Final = "a relationship type"
# If one of these follows ``| name``, that bar is a comprehension's separator, not a label operator.
_NO_LABEL_BEFORE: Final = frozenset({".", ":", "(", "[", "{", "=", "IN", "IS"})
LABEL_BEGIN: Final = ANY_NAMES | {"!", "%", "(", "$", "PARAMETER"}
Hops = tuple[int | None, int | None]
_WEIGHTED: Final = {"WSHORTEST": "lightest", "ALLSHORTEST": "all lightest"}
# Kuzu's keywords that may follow the asterisk.
_KUZU_ADVICE: Final = {
    "SHORTEST": "MATCH p = ANY SHORTEST (a)-[:R]->{1,5}(b)",
    "ALL": "MATCH p = ALL SHORTEST (a)-[:R]->{1,5}(b)",
    "TRAIL": "MATCH p = TRAIL (a)-[:R]->{1,5}(b)",
    "ACYCLIC": "MATCH p = ACYCLIC (a)-[:R]->{1,5}(b)",
}
_PATHS_MAX: Final = 2**31 - 1  # the default limit of *KSHORTEST
# Tokens that can follow the variable of a node or relationship pattern.
NODE_INSIDE: Final = frozenset([")", ":", "{", "IS", "PARAMETER", "WHERE"])
_RELATIONSHIP_INSIDE: Final = NODE_INSIDE - {")"} | {"]", "*"}
_DIRECTIONS: Final = {
    (False, False): Direction.BOTH,
    (False, True): Direction.OUT,
    (True, False): Direction.IN,
    (True, True): Direction.BOTH,
}
_SHORTEST: Final = {"SHORTESTPATH": "one", "ALLSHORTESTPATHS": "all"}
_REPEATED: Final = {"+": (1, None), "*": (0, None)}
_RELATIONSHIP_BEGIN: Final = frozenset(["-", "["])
# The hidden variable for the path in an expression such as length(shortestPath(...)).
SHORTEST_VALUE: Final = "@shortest"
Bounds = tuple[int, int | None]
Steps = list[RelationshipPattern | QuantifiedPath]


def _with_length_limit(condition: Lambda | None, hops: Parameter | None) -> Lambda | None:
    """Extend a relationship's filter so that it limits each path to ``hops`` relationships."""
    if hops is None:
        return condition
    given = condition.variables if condition else ()
    place = hops.position
    # The limit needs the lambda's third variable, the path. Hidden names fill the missing ones.
    names = (*given, *(" relationship", " node", " path")[len(given) :])
    length = FunctionCall("length", (Variable(names[2], position=place),), False, position=place)
    test: Expression = Binary("<=", length, hops, position=place)
    if condition is not None:
        test = Binary("AND", test, condition.body, position=place)
    return Lambda(names, test, position=place)


class PatternParser(TokenCursor):
    """Parses patterns. ``ExpressionParser`` parses the expressions in them."""

    # While a comprehension's WHERE is parsed, the token index of the ``|`` that ends it.
    separator: int | None = None
    # The property map before a lambda, as in Memgraph's -[*BFS {open: true} (r, n | ...)]-.
    _properties_before_lambda: Expression | None = None
    # The number of paths that Memgraph's *KSHORTEST asks for. ``path`` turns it into a selector.
    _paths_wanted: Expression | None = None

    @abstractmethod
    def expression(self) -> Expression:
        """Parse a whole expression."""

    @abstractmethod
    def map_literal(self) -> Expression:
        """Parse ``{key: value, ...}``."""

    @abstractmethod
    def climb(self, minimum: int) -> Expression:
        """Parse an expression whose operators have a precedence of at least ``minimum``."""

    # ------------------------------------------------------------------ label expressions

    def labels(self, what: str = LABEL) -> LabelTerm:
        """Parse a label expression, including its leading colon or IS.

        :param what: ``LABEL`` or ``TYPE``. Only labels allow ``:A:B``, which means both labels.
        Only types allow ``:R|:S``, which means either type.
        """
        begin = self.at
        self.at = begin + 1
        term = self._alternatives(what)
        if self.kinds[self.at] != ":":
            return term
        return self._colon_list(term, begin, what)

    def _colon_list(self, term: LabelTerm, begin: int, what: str) -> LabelTerm:
        """Parse the rest of a list such as ``:A:B``, whose first label is ``term``."""
        terms = [term]
        colons: list[int] = []
        while self.kinds[self.at] == ":":
            colons.append(self.at)
            self.at += 1
            terms.append(self._alternatives(what))
        if what == TYPE:
            self.error("A relationship has one type: write alternatives as :R|S", at=colons[0])
        plain = all(isinstance(each, (LabelName, DynamicLabels)) for each in terms)
        if not plain or self.kinds[begin] == "IS":
            self.error(
                "':' between labels cannot be mixed with |, &, !, % or IS: "
                f"write {self._with_ampersands(begin, colons)}",
                at=colons[0],
                detail="InvalidLabelExpression",
            )
        return joined("&", terms, self.starts[begin])

    def _with_ampersands(self, begin: int, colons: list[int]) -> str:
        """Return the label expression's text with ``&`` for its inner colons, as a suggestion."""
        text = ""
        at = self.starts[begin]
        for colon in colons:
            text += self.tokens.text[at : self.starts[colon]] + "&"
            at = self.ends[colon]
        return text + self.tokens.text[at : self.ends[self.at - 1]]

    def label_list(self, clause: str) -> tuple[tuple[str, ...], tuple[Expression, ...]]:
        """Parse the labels of SET or REMOVE after a colon or IS, both static and dynamic ones."""
        begin = self.at
        names: dict[str, None] = {}
        dynamic: list[Expression] = []
        while self.kinds[self.at] == ":" or self.at == begin:
            if self.at > begin and self.kinds[begin] == "IS":
                self.error("IS takes one label here: write n:A:B")
            self.at += 1
            if self.kinds[self.at] == "$" or self.kinds[self.at] == "PARAMETER":
                at = self.at
                term = self._dynamic()
                if not term.every:
                    self.error(f"{clause} does not support $any(...): write $(list)", at=at)
                dynamic.append(term.names)
            elif self.kinds[self.at] in ANY_NAMES and self.kinds[self.at + 1] == ".":
                dynamic.append(self._named_by_property().names)
            else:
                names[self.any_name(LABEL)] = None
        if self.kinds[self.at] in ("|", "&", "!", "%"):
            self.error(f"{clause} needs plain labels, not a label expression: write n:A:B")
        return tuple(names), tuple(dynamic)

    def _alternatives(self, what: str) -> LabelTerm:
        """Parse ``A|B|...``, the label operator that binds least tightly."""
        position = self.starts[self.at]
        # Count two levels: walking a label term takes twice the stack of walking an expression.
        self.deeper(2)
        terms = [self._conjunction(what)]
        colon: int | None = None
        while self.kinds[self.at] == "|" and not self._is_comprehension_bar():
            self.at += 1
            if self.kinds[self.at] == ":":
                colon = self.at
                if what != TYPE:
                    self.error("Alternatives take no second colon: write :A|B")
                self.at += 1
            terms.append(self._conjunction(what))
        self.depth -= 2
        term = terms[0] if len(terms) == 1 else joined("|", terms, position)
        if colon is not None and names_of(term, "|") is None:
            self.error("'|:' cannot be mixed with &, ! or %: write |", at=colon)
        return term

    def _conjunction(self, what: str) -> LabelTerm:
        position = self.starts[self.at]
        terms = [self._factor(what)]
        while self.accept("&"):
            terms.append(self._factor(what))
        return terms[0] if len(terms) == 1 else joined("&", terms, position)

    def _factor(self, what: str) -> LabelTerm:
        """Parse a name, ``%``, a dynamic label or a term in parentheses, after any ``!``."""
        at = self.at
        position = self.starts[at]
        while self.kinds[self.at] == "!":
            self.at += 1
        negated = (self.at - at) % 2 == 1
        term: LabelTerm
        kind = self.kinds[self.at]
        if kind in ANY_NAMES:
            if self.kinds[self.at + 1] == ".":
                term = self._named_by_property()
            else:
                term = LabelName(self.values[self.at], position=self.starts[self.at])
                self.at += 1
        elif kind == "%":
            term = AnyLabel(position=self.starts[self.at])
            self.at += 1
        elif kind == "(":
            self.at += 1
            term = self._alternatives(what)
            self.expect(")", "'|'", "'&'")
        elif kind == "$" or kind == "PARAMETER":
            term = self._dynamic()
        else:
            self.fail(what)
        return NotLabel(term, position=position) if negated else term

    def _named_by_property(self) -> DynamicLabels:
        """Parse a dynamic label in Memgraph's form ``row.label``, which is ``$(row.label)``."""
        position = self.starts[self.at]
        names: Expression = Variable(self.any_name("a variable"), position=position)
        while self.accept("."):
            names = Property(names, self.any_name("a property key"), position=position)
        return DynamicLabels(names, True, position=position)

    def _dynamic(self) -> DynamicLabels:
        """Parse a dynamic label: ``$(names)``, ``$all(names)``, ``$any(names)``, or ``$name``."""
        at = self.at
        if self.kinds[at + 1] != "(" and (name := self.written_parameter()):  # as in Memgraph
            return DynamicLabels(name, True, position=name.position)
        word = "" if self.kinds[at] == "$" else self.values[at].lower()
        if self.kinds[at + 1] != "(" or word not in ("", "all", "any"):
            self.fail("a name", "a parameter", "$(expression)")
        self.at = at + 2
        self.deeper(2)
        names = self.climb(1)
        self.depth -= 2
        self.expect(")", "an operator")
        return DynamicLabels(names, word != "any", position=self.starts[at])

    def _is_comprehension_bar(self) -> bool:
        """Whether the next ``|`` ends a comprehension's WHERE, rather than joining labels."""
        if self.separator is None:
            return False
        follows = self.kinds[self.at + 1]
        return (
            self.at == self.separator
            or follows not in LABEL_BEGIN
            or (follows in ANY_NAMES and self.kinds[self.at + 2] in _NO_LABEL_BEFORE)
        )

    # ------------------------------------------------------------------ path searches

    def hops_and_search(self) -> tuple[Hops, Lambda | None, PathSearch | None]:
        """Parse the bounds, filter and search of a relationship, from its asterisk on."""
        self.at += 1
        if advice := _KUZU_ADVICE.get(self.values[self.at].upper()):
            self.error(f"Write this before the pattern instead: {advice}")
        if self.accept_word("BFS"):
            bounds = self._bounds()
            most = self._bound_as_parameter()
            self._properties_before_lambda = self._properties()
            return bounds, _with_length_limit(self._lambda("a filter", 3), most), PathSearch("one")
        for word, kind in _WEIGHTED.items():
            if self.accept_word(word):
                return self._weighted(word, kind)
        if self.accept_word("KSHORTEST"):
            low, high = self._bounds()
            limit = self._number_of_paths() if self.accept("|") else Literal(_PATHS_MAX)
            if limit is None:
                self.fail("a number")
            self._paths_wanted = limit
            return (low or 1, high), None, None
        bounds = self._bounds()
        most = self._bound_as_parameter()
        return bounds, _with_length_limit(self._lambda("a filter", 3), most), None

    def _bound_as_parameter(self) -> Parameter | None:
        """Parse the upper bound in Memgraph's ``*..$n``. In ``*.. $n``, $n is the property map."""
        at = self.at
        if self.kinds[at] != "PARAMETER":
            return None
        if self.kinds[at - 1] == ".." and self.ends[at - 1] == self.starts[at]:
            return self.written_parameter()
        if self.kinds[at + 1] == ".." or self.tokens.text[self.starts[at] - 1] == "*":
            self.error(
                "Only the upper bound can be a parameter: write *..$n, and WHERE length(path) >= $m"
            )
        return None

    def _bounds(self) -> Hops:
        low = self.number_at()
        if not self.accept(".."):
            return low, low
        return low, self.number_at()

    def _weighted(self, word: str, kind: str) -> tuple[Hops, Lambda | None, PathSearch]:
        """Parse the rest of ``*WSHORTEST`` or ``*ALLSHORTEST``: bound, weight, total and filter."""
        begin = self.at
        if self.kinds[begin] == "(" and self.kinds[begin + 2] == ")":  # as in Kuzu
            self.error(f"Write the weight as (r, n | r.{self.values[begin + 1]})")
        low = self.number_at()
        high = low
        if self.accept(".."):
            high = self.number_at()
            if low is not None:
                self.error(
                    f"*{word} does not support a lower bound: write only the maximum length",
                    at=begin,
                )
        if self.written_parameter():
            self.error(f"The bound of *{word} cannot be a parameter: write the number", at=begin)
        self._properties_before_lambda = self._properties()
        weight = self._lambda("a weight", 2)
        if weight is None:
            self.error(f"*{word} needs a weight, such as (r, n | r.weight)")
        total = self.name("a variable") if self.is_name() else None
        return (None, high), self._lambda("a filter", 4), PathSearch(kind, weight, total)

    def _lambda(self, what: str, variables_max: int) -> Lambda | None:
        """Parse a lambda ``(relationship, node, path, weight | expression)`` if one is next."""
        begin = self.at
        if not self.accept("("):
            return None
        names = self.list_of(lambda: self.name("a variable"))
        if not 2 <= len(names) <= variables_max:
            most = ("", "", "", ", path", ", path, weight")[variables_max]
            self.error(f"{what.capitalize()} is written (relationship, node{most} | ...)", at=begin)
        if len(set(names)) != len(names):
            self.error(f"The variables of {what} must differ", at=begin)
        if not self.accept("|"):
            self.fail(*(["','"] if len(names) < variables_max else []), "'|'")
        if self.kinds[self.at] == "WHERE" and self.begins_operand(self.at + 1):  # as in Kuzu
            self.error("Leave WHERE out: write (r, n | condition)")
        separator = self.separator
        self.separator = None
        self.deeper(2)
        body = self.climb(1)
        self.depth -= 2
        self.separator = separator
        self.expect(")", "an operator")
        return Lambda(tuple(names), body, position=self.starts[begin])

    # ------------------------------------------------------------------ nodes, relationships

    def node(self) -> NodePattern:
        position = self.starts[self.at]
        if self.kinds[self.at] != "(":
            alone = self.kinds[self.at] == "NAME" and self.kinds[self.at + 1] != "NAME"
            self.fail("a node pattern '('", meant=f"({self.values[self.at]})" if alone else "")
        self.at += 1
        variable = self._variable_before(NODE_INSIDE)
        labels: tuple[str, ...] = ()
        test: LabelTerm | None = None
        if self.kinds[self.at] == ":" or self.kinds[self.at] == "IS":
            test = self.labels()
            names = names_of(test, "&")
            if names is not None:
                labels = names
                test = None
        properties = self._properties()
        where = self.where_inside()
        if self.kinds[self.at] != ")":
            self._fail_in_node(variable, bool(labels or test), properties, where)
        self.at += 1
        return NodePattern(variable, labels, properties, test, where, position=position)

    def _variable_before(self, inside: frozenset[str]) -> str | None:
        """Consume and return the variable of a node or relationship pattern, if it has one.

        A reserved word counts as the variable only if one of the tokens ``inside`` follows it.
        """
        kind = self.kinds[self.at]
        follows = self.kinds[self.at + 1]
        if kind in RESERVED:
            # ``(IS A)`` and ``(WHERE {a: 1}.a = 1)`` have no variable.
            begins = kind in ("IS", "WHERE") and follows not in (")", "]", ":")
            if follows == "WHERE" and self.kinds[self.at + 3 : self.at + 4] == ["."]:
                begins = False  # here the keyword is a variable: (is WHERE is.x = 1)
            if begins or follows not in inside:
                return None
        elif kind not in NAMES:
            return None
        return self.name("a variable")

    def _fail_in_node(
        self,
        variable: str | None,
        labelled: bool,
        properties: Expression | None,
        where: Expression | None,
    ) -> None:
        if where is not None:
            self.fail("an operator", "')'")
        expected = [] if properties else ["'{'", "a parameter"]
        if not labelled and not properties:
            expected.insert(0, "':'")
            if variable is None:
                expected.insert(0, "a variable")
        meant = ""
        if variable is not None and not labelled and self.kinds[self.at] == "NAME":
            meant = f"({variable}:{self.values[self.at]})"
        self.fail(*expected, "WHERE", "')'", meant=meant)

    def where_inside(self) -> Expression | None:
        """Parse the optional WHERE inside a node or relationship pattern."""
        if not self.accept("WHERE"):
            return None
        if not self.depth:
            return self.expression()
        separator = self.separator
        self.separator = None
        # The pattern around this predicate also uses stack, so it counts towards the depth limit.
        self.deeper(2)
        predicate = self.climb(1)
        self.depth -= 2
        self.separator = separator
        return predicate

    def _properties(self) -> Expression | None:
        kind = self.kinds[self.at]
        if kind == "{":
            # The enclosing path and node also use stack, so they count towards the depth limit.
            self.deeper(2)
            properties = self.map_literal()
            self.depth -= 2
            return properties
        if kind == "PARAMETER":
            self.at += 1
            return Parameter(self.values[self.at - 1], position=self.starts[self.at - 1])
        return None

    def relationship(self) -> RelationshipPattern:
        """Parse a relationship with its whole arrow, such as ``-[r:R*1..3]->`` or ``<--``."""
        position = self.starts[self.at]
        left = self.accept("<")
        self.expect("-", meant="<--" if left else "")
        arrow = "-->"
        variable: str | None = None
        types: tuple[str, ...] = ()
        test: LabelTerm | None = None
        where: Expression | None = None
        hops: Hops | None = None
        condition: Lambda | None = None
        search: PathSearch | None = None
        properties: Expression | None = None
        if self.accept("["):
            variable = self._variable_before(_RELATIONSHIP_INSIDE)
            if self.kinds[self.at] == ":" or self.kinds[self.at] == "IS":
                test = self.labels(TYPE)
                names = names_of(test, "|")
                if names is not None:
                    types = names
                    test = None
            if self.kinds[self.at] == "*":
                self._properties_before_lambda = None
                hops, condition, search = self.hops_and_search()
                properties = self._properties_before_lambda
            elif self.kinds[self.at] == "..":
                self.error(
                    "A range of lengths needs an asterisk: write *1..3",
                    detail="InvalidRelationshipPattern",
                )
            properties = properties or self._properties()
            if hops is not None and self.kinds[self.at] == "WHERE":
                self.error(
                    "WHERE cannot appear in a relationship of variable length: write -[r:R WHERE "
                    "...]->{1,3} in place of -[r:R*1..3]->",
                    detail="InvalidRelationshipPattern",
                )
            where = self.where_inside()
            self.expect("]", "':'", "'*'", "'{'", "a parameter", "WHERE")
            arrow = "]->"
        self.expect("-", meant=arrow if self.kinds[self.at] == ">" else "")
        right = self.accept(">")
        direction = _DIRECTIONS[left, right]
        return RelationshipPattern(
            variable,
            types,
            direction,
            properties,
            hops,
            test,
            where,
            condition,
            search,
            quantified=self._paths_wanted is not None,
            position=position,
        )

    # ------------------------------------------------------------------ paths

    def match_patterns(self) -> tuple[PathPattern, ...]:
        """Parse a MATCH's optional match mode, such as REPEATABLE ELEMENTS, and its patterns."""
        repeatable = self._match_mode()
        at = self.at
        paths = self.patterns()
        modes = {path.mode or PathMode.WALK for path in paths}
        if len(modes) > 1:
            self.error(
                "All paths of a MATCH must have the same path mode: write it before each of them, "
                "or put them into MATCH clauses of their own",
                at=at,
                diagnostics=gql.MIXED_PATH_MODES,
            )
        mode: PathMode | None = modes.pop()
        if not repeatable and mode is PathMode.WALK:
            mode = None
        elif repeatable and mode is not PathMode.WALK:
            assert mode is not None, "what is not written is WALK"
            self.error(
                f"REPEATABLE ELEMENTS cannot be combined with {mode.value}, which forbids that"
                " elements repeat",
                at=at,
                diagnostics=gql.MATCH_MODE_WITH_PATH_MODE,
            )
        return tuple(path if path.mode is mode else replace(path, mode=mode) for path in paths)

    def _match_mode(self) -> bool:
        """Parse the match mode, and return whether relationships may occur more than once."""
        if self.kinds[self.at + 1] != "NAME":
            return False
        if self.accept_word("DIFFERENT"):
            if not self.accept_word("RELATIONSHIPS") and not self.accept_word("RELATIONSHIP"):
                self.fail("RELATIONSHIPS")
            self.accept_word("BINDINGS")
        elif self.accept_word("REPEATABLE"):
            if not self.accept_word("ELEMENTS") and not self.accept_word("ELEMENT"):
                self.fail("ELEMENTS")
            self.accept_word("BINDINGS")
            return True
        return False

    def patterns(self, *, is_matched: bool = True) -> tuple[PathPattern, ...]:
        """Parse one or more path patterns separated by commas."""
        paths: list[PathPattern] = []
        steps = 0
        while not paths or self.accept(","):
            paths.append(self.path(is_matched=is_matched))
            if is_matched:
                steps += len(paths[-1].relationships) or 1
                _check_size(steps)
        return tuple(paths)

    def _path_mode(self) -> PathMode | None:
        """Parse ``ACYCLIC``, ``TRAIL`` or ``WALK``, if one is next."""
        mode = next((mode for mode in PathMode if self.accept_word(mode.value)), None)
        if not self.accept_word("PATHS"):
            self.accept_word("PATH")
        return mode

    def path(self, *, is_matched: bool = True) -> PathPattern:
        """Parse one path pattern, with its variable, selector or ``shortestPath``."""
        at = self.at
        variable = None
        if self.kinds[at] != "(" and self.kinds[at + 1 : at + 2] == ["="]:
            variable = self.name("a variable")
            self.at += 1
        shortest = _SHORTEST.get(self.kinds[self.at])
        if shortest is not None:
            return self.shortest_path(variable, at, shortest)
        selector, mode = self._path_prefix()
        path = self.chain(variable, at, selector, is_matched=is_matched)
        if self._paths_wanted is not None:
            wanted = PathSelector(self._paths_wanted, position=self.starts[at])
            self._paths_wanted = None
            if len(path.relationships) != 1 or selector is not None:
                self.error("*KSHORTEST must be the only relationship of its path", at=at)
            return replace(path, selector=wanted, mode=PathMode.ACYCLIC)
        return path if mode is None else replace(path, mode=mode)

    def shortest_path(self, variable: str | None, at: int, shortest: str) -> PathPattern:
        """Parse ``shortestPath(...)``, whose name is the next token."""
        self.at += 1
        self.expect("(")
        path = self.chain(None, at)
        self.expect(")")
        step = path.relationships[0] if len(path.relationships) == 1 else None
        if step is None:
            self.error(
                "A shortest path must have exactly one relationship",
                at=at,
                diagnostics=gql.SINGLE_RELATIONSHIP_REQUIRED,
            )
        if not isinstance(step, RelationshipPattern) or step.quantified:
            self.error(
                "shortestPath(...) takes a relationship such as -[:R*]->: "
                "for quantified patterns write SHORTEST 1",
                at=at,
            )
        return PathPattern(variable, path.nodes, (step,), shortest, position=self.starts[at])

    def chain(
        self,
        variable: str | None,
        at: int,
        selector: PathSelector | None = None,
        *,
        is_matched: bool = True,
    ) -> PathPattern:
        """Parse a path: alternating nodes and relationships, and quantified paths."""
        nodes: list[NodePattern] = []
        steps: Steps = []
        written_nodes = 0
        while True:
            is_node_due = len(nodes) == len(steps)
            if self._opens_path():  # a path in parentheses
                if not nodes and not self._has_quantifier_after():
                    return self._in_parentheses(variable, at, selector)
                if is_node_due:
                    nodes.append(self._anonymous_node())
                steps.append(self._quantified_path())
            elif is_node_due and (
                not steps or isinstance(steps[-1], RelationshipPattern) or self._at_parenthesis()
            ):
                count_work(EXPRESSION_WORK)
                # The first two nodes have one step: a lookup, or their relationship.
                if is_matched and written_nodes != 1:
                    self.count_steps()
                    _check_size(len(steps))
                nodes.append(self.node())
                written_nodes += 1
            elif is_node_due:  # the pattern ends with a quantified path
                nodes.append(self._anonymous_node())
                break
            elif self.kinds[self.at] == "-" or self.kinds[self.at] == "<":
                steps.append(self._quantified(self.relationship()))
            else:
                break
        if self._at_parenthesis():
            self.error(
                "Two node patterns must be connected by a relationship, or separated by a comma"
            )
        if not written_nodes and all(
            isinstance(s, QuantifiedPath) and not s.hops[0] for s in steps
        ):
            self.error(
                "A path pattern must have at least one node or relationship: every part of this "
                "one can be repeated 0 times",
                at=at,
            )
        return PathPattern(
            variable, tuple(nodes), tuple(steps), None, selector, position=self.starts[at]
        )

    def _anonymous_node(self) -> NodePattern:
        return NodePattern(None, (), None, position=self.starts[self.at])

    def _at_parenthesis(self) -> bool:
        return self.kinds[self.at] == "("

    # ------------------------------------------------------------------ repetition

    def _opens_path(self) -> bool:
        """Whether the next token is a ``(`` that opens a path rather than a node."""
        kinds = self.kinds
        at = self.at + 1
        if not self._at_parenthesis():
            return False
        return kinds[at] == "(" or (kinds[at] in ANY_NAMES and kinds[at + 1] == "=")

    def _has_quantifier_after(self) -> bool:
        """Whether the parenthesized group that begins at the next token has a quantifier."""
        close = self.brackets.close.get(self.at)
        if close is None:
            return False
        follows = self.kinds[close + 1]
        return follows in _REPEATED or follows == "{"

    def _in_parentheses(
        self, variable: str | None, at: int, selector: PathSelector | None
    ) -> PathPattern:
        """Parse a whole path in parentheses, which may have a predicate of its own."""
        begin = self.at
        path, where = self._path_and_where()
        if self.kinds[self.at] in ("(", "-", "<"):
            self.error("A path in parentheses needs a quantifier here, such as + or {1,3}")
        if path.selector is not None or path.shortest is not None:
            self.error("A path in parentheses cannot have a selector of its own", at=begin)
        if variable is not None and path.variable is not None:
            self.error("A path can have only one variable", at=begin)
        return PathPattern(
            variable or path.variable,
            path.nodes,
            path.relationships,
            None,
            selector,
            where,
            position=self.starts[at],
        )

    def _path_and_where(self) -> tuple[PathPattern, Expression | None]:
        self.expect("(")
        # Parenthesised paths can nest, also in expressions, so they count towards the depth limit.
        self.deeper(2)
        path = self.path()
        self.depth -= 2
        where = self.where_inside()
        self.expect(")", *(["an operator"] if where else ["a relationship", "WHERE"]))
        return path, where

    def _quantified_path(self) -> QuantifiedPath:
        at = self.at
        path, where = self._path_and_where()
        hops = self._repetition()
        if hops is None:
            self.error("A path in parentheses needs a quantifier here, such as + or {1,3}")
        if path.selector is not None or path.shortest is not None:
            self.error("A selector cannot appear in a quantified path", at=at)
        if path.variable is not None:
            self.error("A quantified path cannot contain a path variable", at=at)
        if not path.relationships:
            self.error("A quantified path must have at least one relationship", at=at)
        for step in path.relationships:
            if isinstance(step, QuantifiedPath) or step.hops is not None:
                self.error("Quantified paths cannot be nested", at=at, detail="NestedQuantifier")
        inner = PathPattern(
            None, path.nodes, path.relationships, where=where, position=path.position
        )
        return QuantifiedPath(inner, hops, position=self.starts[at])

    def _quantified(self, step: RelationshipPattern) -> RelationshipPattern:
        """Parse an optional quantifier after a relationship's arrow, and add it to ``step``."""
        at = self.at
        hops = self._repetition()
        if hops is None:
            return step
        if step.hops is not None:
            self.error("A relationship can have either * or a quantifier, not both", at=at)
        return replace(step, hops=hops, quantified=True)

    def _repetition(self) -> Bounds | None:
        """Parse a quantifier such as ``+``, ``*``, ``{2}`` or ``{1,3}``, if one is next."""
        at = self.at
        bounds = _REPEATED.get(self.kinds[at])
        if bounds is not None:
            self.at += 1
            return bounds
        if not self.accept("{"):
            return None
        low = self.number_at()
        high = low
        if self.accept(","):
            high = self.number_at()
        elif low is None:
            self.fail("a number", "','")
        self.expect("}", "a number")
        if high == 0:
            self.error("A quantifier must allow at least one repetition", at=at)
        if high is not None and (low or 0) > high:
            self.error(
                f"The quantifier {{{low},{high}}} has a lower bound above its upper bound", at=at
            )
        return low or 0, high

    # ------------------------------------------------------------------ selectors

    def _path_prefix(self) -> tuple[PathSelector | None, PathMode | None]:
        """Parse a path's selector and mode, such as ``ANY 2`` or ``ALL SHORTEST ACYCLIC``."""
        at = self.at
        position = self.starts[at]
        one = Literal(1, position=position)
        if self.accept("ALL"):
            shortest = self.accept_word("SHORTEST")
            mode = self._path_mode()
            return PathSelector(one, True, position=position) if shortest else None, mode
        if self.accept("ANY"):
            count = None if self.accept_word("SHORTEST") else self._number_of_paths()
            return PathSelector(count or one, position=position), self._path_mode()
        if not self.accept_word("SHORTEST"):
            written = self.values[at].upper() in PathMode.__members__ and not self._at_parenthesis()
            return None, self._path_mode() if written else None
        count = self._number_of_paths()
        mode = self._path_mode()
        groups = self.accept_word("GROUPS") or self.accept_word("GROUP")
        if count is None and not groups:
            self.error("SHORTEST needs a number of paths, as in SHORTEST 1, or GROUP")
        return PathSelector(count or one, groups, position=position), mode

    def _number_of_paths(self) -> Expression | None:
        at = self.at
        if self.accept("PARAMETER"):
            return Parameter(self.values[at], position=self.starts[at])
        count = self.number_at()
        if count == 0:
            self.error("The number of paths must be at least 1", at=at)
        return None if count is None else Literal(count, position=self.starts[at])

    # ------------------------------------------------------------------ looking ahead

    def pattern_follows(self, at: int) -> bool:
        """Whether the ``(`` at token ``at`` begins a pattern with a relationship.

        This looks only at the first node and at the delimiters of the first relationship. As in
        openCypher's grammar, ``(a)-[x]-(b)`` is a pattern and not a subtraction.
        """
        kinds = self.kinds
        inside = kinds[at + 1]
        if inside not in NODE_INSIDE and (
            inside not in ANY_NAMES or kinds[at + 2] not in NODE_INSIDE
        ):
            return False
        close = self.brackets.close.get(at)
        if close is None:
            return False
        at = close + 1
        if kinds[at] == "(":
            return kinds[at + 1] == "("  # a quantified path follows the first node
        if kinds[at] == "<":
            at += 1
        if kinds[at] != "-" or kinds[at + 1] not in _RELATIONSHIP_BEGIN:
            return False
        if kinds[at + 1] == "[":
            end = self.brackets.close.get(at + 1)
            if end is None or kinds[end + 1] != "-":
                return False
            at = end
        at += 2
        if kinds[at] == ">":
            at += 1
        if kinds[at] == "{":
            return kinds[at + 1] == "INTEGER" or kinds[at + 1] == ","
        return kinds[at] == "(" or (kinds[at] in _REPEATED and kinds[at + 1] == "(")


def _check_size(steps: int) -> None:
    if steps > PATTERN_STEPS_MAX:
        raise CypherSyntaxError(
            f"A pattern to match has more than {PATTERN_STEPS_MAX:,} relationships and lone nodes."
            " Split it into several clauses, or pass its data as a parameter and UNWIND that.",
            detail="QueryTooComplex",
        )
