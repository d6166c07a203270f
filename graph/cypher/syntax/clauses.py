"""Clauses: the steps of a query, in the order in which they are written."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import ClassVar

from rayft.graph.cypher.syntax.expressions import Expression
from rayft.graph.cypher.syntax.hints import IndexHint
from rayft.graph.cypher.syntax.patterns import PathPattern

# The name of the procedure that a LOAD CSV clause calls.
LOAD_CSV = "@load csv"
# The procedures that SEARCH calls for AMONG MATCHES, PLAIN TEXT or several indexes.
RANKED_SEARCHES = {"node": "@rayft.search.nodes", "relationship": "@rayft.search.relationships"}


@dataclass(frozen=True, slots=True)
class Clause:
    """Base of all clauses."""

    position: int = field(default=-1, compare=False, repr=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class Match(Clause):
    """``[OPTIONAL] MATCH patterns [WHERE predicate]``"""

    patterns: tuple[PathPattern, ...]
    where: Expression | None
    optional: bool
    hints: tuple[IndexHint, ...] = ()


@dataclass(frozen=True, slots=True)
class Unwind(Clause):
    """``UNWIND source AS variable``"""

    source: Expression
    variable: str
    word: str = "UNWIND"


@dataclass(frozen=True, slots=True)
class ProjectionItem:
    """``expression AS name``; ``name`` is the text of the expression where no alias is given."""

    expression: Expression
    name: str
    aliased: bool
    position: int = field(default=-1, compare=False, repr=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class SortItem:
    """One sort key of ``ORDER BY``."""

    expression: Expression
    descending: bool


@dataclass(frozen=True, slots=True)
class Projection:
    """The body of a WITH or RETURN.

    ``star`` says that ``*`` precedes the items. With both ``*`` and GROUP BY, ``keys`` holds the
    grouping variables, and ``*`` must not include any other variable.
    """

    items: tuple[ProjectionItem, ...]
    star: bool
    distinct: bool
    order_by: tuple[SortItem, ...]
    skip: Expression | None
    limit: Expression | None
    keys: frozenset[str] | None = None


# The ``With.word`` of a WITH that the parser generates in place of a RETURN. The columns of such a
# WITH may shadow variables from outside a subquery.
REPLACING = "RETURN"


@dataclass(frozen=True, slots=True)
class With(Clause):
    """A WITH clause, or a clause such as FILTER or LET that the parser rewrites to WITH.

    ``word`` is the original keyword. Each item of a LET must be a new variable, and must not
    aggregate.
    """

    projection: Projection
    where: Expression | None
    word: str = "WITH"


@dataclass(frozen=True, slots=True)
class Return(Clause):
    """``RETURN projection``"""

    projection: Projection


@dataclass(frozen=True, slots=True)
class Create(Clause):
    """``CREATE patterns``"""

    patterns: tuple[PathPattern, ...]


@dataclass(frozen=True, slots=True)
class SetProperty:
    """The SET item ``subject.key = value``. A null value removes the property."""

    subject: Expression
    key: str
    value: Expression
    position: int = field(default=-1, compare=False, repr=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class SetDynamicProperty:
    """The SET item ``subject[key] = value``, whose key is computed at run time."""

    subject: Expression
    key: Expression
    value: Expression
    position: int = field(default=-1, compare=False, repr=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class SetProperties:
    """``variable = map`` (replace) or ``variable += map`` (merge).

    With ``only_map``, the value must not be a node or relationship, as Cypher 25 requires.
    """

    variable: str
    value: Expression
    merge: bool
    only_map: bool = False
    position: int = field(default=-1, compare=False, repr=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class AddToMap:
    """The SET item ``subject += map``, where the subject is a property or a map nested in one."""

    MISUSE: ClassVar[str] = "+= takes a Map; to add anything else, write SET n.key = n.key + value"

    subject: Expression
    value: Expression
    position: int = field(default=-1, compare=False, repr=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class SetLabels:
    """The SET item ``variable:A:$(names)``. Each of ``dynamic`` gives a label or a list of them."""

    variable: str
    labels: tuple[str, ...]
    dynamic: tuple[Expression, ...] = ()
    position: int = field(default=-1, compare=False, repr=False, kw_only=True)


SetItem = SetProperty | SetDynamicProperty | SetProperties | AddToMap | SetLabels


@dataclass(frozen=True, slots=True)
class Set(Clause):
    """``SET item, ...``"""

    items: tuple[SetItem, ...]


@dataclass(frozen=True, slots=True)
class RemoveProperty:
    """``REMOVE subject.key``"""

    subject: Expression
    key: str
    position: int = field(default=-1, compare=False, repr=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class RemoveDynamicProperty:
    """The item ``subject[key]`` of a REMOVE clause."""

    subject: Expression
    key: Expression
    position: int = field(default=-1, compare=False, repr=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class RemoveLabels:
    """``REMOVE variable:Label``"""

    variable: str
    labels: tuple[str, ...]
    dynamic: tuple[Expression, ...] = ()
    position: int = field(default=-1, compare=False, repr=False, kw_only=True)


RemoveItem = RemoveProperty | RemoveDynamicProperty | RemoveLabels


@dataclass(frozen=True, slots=True)
class Remove(Clause):
    """``REMOVE item, ...``"""

    items: tuple[RemoveItem, ...]


@dataclass(frozen=True, slots=True)
class Delete(Clause):
    """``[DETACH] DELETE expression, ...``"""

    expressions: tuple[Expression, ...]
    detach: bool


@dataclass(frozen=True, slots=True)
class Merge(Clause):
    """``MERGE pattern [ON CREATE SET ...] [ON MATCH SET ...]``"""

    pattern: PathPattern
    on_create: tuple[SetItem, ...]
    on_match: tuple[SetItem, ...]


@dataclass(frozen=True, slots=True)
class CallProcedure(Clause):
    """``CALL name(arguments) YIELD item AS name, ...``; ``yields`` is ``None`` without YIELD.

    ``all_columns``: ``YIELD *``.
    """

    name: str
    arguments: tuple[Expression, ...] | None
    yields: tuple[tuple[str, str], ...] | None
    where: Expression | None
    all_columns: bool = False
