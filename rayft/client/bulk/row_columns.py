"""Checks that the rows of ``Database.write`` have the columns that its statement reads.

``ReadColumns`` parses the statement, and walks its syntax tree to collect each use of ``row``, also
through aliases. ``check`` compares those with the frame's columns before anything is written.

Cypher reads null for a missing key, and setting a property to null removes it. So a misspelled
column would destroy data. A statement shows by ``coalesce`` or ``IS NULL`` that it expects nulls.
Such a column may be missing, unless another one looks like a misspelling of it. So may a column
that only fills a new entity, which has nothing to lose.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import fields, is_dataclass
from typing import Any, Final

from rayft.client.parameters import ParameterError
from rayft.frames.frame import Frame, FrameError
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.parser.did_you_mean import nearest
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.errors import GraphError

# The keys that lead from a row to a value: a column, and then keys of nested maps.
type _Path = tuple[str, ...]
type _Scope = dict[str, _Path]  # the variables that hold the row, or a part of it

# Special steps in a path: "each item of this list", and "a list of these values", as by collect().
_EACH: Final = "[]"
_LISTED: Final = "[...]"
_SLICE_ROWS: Final = 5_000  # the rows that are examined at a time


class ReadColumns:
    """The values of ``row`` that a statement reads, also by an alias or as ``row[$key]``."""

    def __init__(self, statement: str, parameters: Mapping[str, Any]) -> None:
        self._parameters = parameters
        self._required: set[_Path] = set()
        self._optional: set[_Path] = set()
        self._tested: set[_Path] = set()  # by IS NULL, which may guard any other use
        self._is_creating = False  # whether the visited expression fills a new entity
        self._named: set[str] = set()  # all names of earlier clauses, and so all bound variables
        try:
            tree = parse(f"WITH row\n{statement}")
        except GraphError:  # the server will report the syntax error
            return
        self._visit(tree, {"row": ()})
        self._optional = set(filter(_ends_with_key, self._optional | self._tested))
        self._required = set(filter(_ends_with_key, self._required - self._tested))

    def check(self, frame: Frame, outcome: str, known: Collection[str] = ()) -> list[str]:
        """Return a warning for each missing column that is optional.

        ``known`` are the columns of the Dataset that ``frame`` is a part of. Raises ``FrameError``
        with ``outcome`` in its message.
        """
        paths = self._required | self._optional
        read = {path[0] for path in paths}
        columns = sorted({*frame.readers, *known})
        unread = [name for name in columns if name not in read]
        warnings = []
        for name in sorted(read):
            meant = _look_alike(name, unread)
            if name in columns:
                _check_spellings(frame, name, unread, outcome)
            elif meant or self._needs(name):
                raise _lacking(f"The rows have no column {name!r}", meant, columns, outcome)
            else:
                warnings.append(f"The rows have no column {name!r}, so the statement reads null.")
        for path in sorted(paths):
            if len(path) > 1 and path[0] in frame.readers and (keys := _keys_instead(frame, path)):
                others = [key for key in keys if (*path[:-1], key) not in paths]
                meant = _look_alike(path[-1], others)
                if meant or path in self._required:
                    holder = ".".join(key for key in path[:-1] if key != _EACH)
                    problem = f"No map in {holder!r} has the key {path[-1]!r}"
                    raise _lacking(problem, meant, keys, outcome)
        return warnings

    def _needs(self, column: str) -> bool:
        return (column,) not in self._tested and any(path[0] == column for path in self._required)

    def _path(self, node: Any, scope: _Scope) -> _Path | None:
        """Return the path within the row that an expression reads, or None."""
        key: object
        match node:
            case s.Variable(name):
                return scope.get(name)
            case s.Property(subject, key) | s.Index(subject, s.Literal(key)):
                pass
            case s.FunctionCall("collect", (item,)) | s.ListLiteral((s.Variable() as item,)):
                path = self._path(item, scope) if isinstance(item, s.Variable) else None
                return None if path is None else (*path, _LISTED)
            case s.Index(subject, s.Parameter(name)):
                key = self._parameters.get(name)
            case _:
                return None
        start = self._path(subject, scope)
        if start is None or start[-1:] == (_LISTED,) or not isinstance(key, str):
            return None
        return *start, key

    def _with_items(self, variable: str, source: Any, outer: _Scope, inner: _Scope) -> _Scope:
        """Return the scope ``inner`` plus a variable that iterates over the list ``source``."""
        if not (path := self._path(source, outer)):
            return inner
        return inner | {variable: path[:-1] if path[-1] == _LISTED else (*path, _EACH)}

    def _visit(self, node: Any, scope: _Scope) -> None:
        """Record the paths that a syntax node reads, as required or as optional."""
        if path := self._path(node, scope):
            if not (isinstance(node, s.Variable) or path[-1] == _LISTED):
                self._note_read(path)
            return
        match node:
            case tuple():
                for item in node:
                    self._visit(item, scope)
            case s.SingleQuery(clauses):
                self._visit_clauses(clauses, scope)
            case s.Create(patterns):
                self._visit_new(patterns, scope)
            case s.Merge(pattern, on_create, on_match):
                self._visit((pattern, on_match), scope)
                self._visit_items(on_create, scope, _variables([pattern]) - self._named)
            case s.CallSubquery(imports=tuple(imports), everything=False):
                names = {variable.name for variable in imports}
                self._visit(node.query, {name: scope[name] for name in names & scope.keys()})
            case s.CallSubquery(imports=None, everything=False):
                for part in node.query.parts:  # only a leading WITH imports variables
                    self._visit(part, scope if isinstance(part.clauses[0], s.With) else {})
            case s.IsNull(operand) if path := self._path(operand, scope):
                self._tested.add(path)
            case s.FunctionCall("coalesce", arguments):
                for argument in arguments:
                    if path := self._path(argument, scope):
                        self._optional.add(path)
                    else:
                        self._visit(argument, scope)
            case s.MapProjection(subject, items):
                if (path := self._path(subject, scope)) is not None:
                    for key in (key for key, value in items if value is None and key != "*"):
                        self._note_read((*path, key))
                self._visit((subject, items), scope)
            case _ if is_dataclass(node):
                inner = {name: scope[name] for name in scope.keys() - _bound_by(node)}
                if isinstance(node, s.Foreach | s.ListComprehension | s.Quantifier | s.Reduce):
                    inner = self._with_items(node.variable, node.source, scope, inner)
                for field in fields(node):
                    is_outer = field.name in ("source", "initial")
                    self._visit(getattr(node, field.name), scope if is_outer else inner)

    def _note_read(self, path: _Path) -> None:
        if self._is_creating:
            self._optional.add(path)
        else:
            self._required.add(path)

    def _visit_new(self, node: Any, scope: _Scope) -> None:
        """Visit the values that a new entity gets."""
        was_creating = self._is_creating
        self._is_creating = True
        self._visit(node, scope)
        self._is_creating = was_creating

    def _visit_items(self, items: Sequence[Any], scope: _Scope, new: Collection[str]) -> None:
        """Visit the items of SET. ``new`` are the variables of entities that were just created."""
        for item in items:
            match item:
                case s.SetProperty(s.Variable(name)) | s.SetProperties(name) if name in new:
                    self._visit_new(item, scope)
                case _:
                    self._visit(item, scope)

    def _visit_clauses(self, clauses: Sequence[Any], scope: _Scope) -> None:
        new: set[str] = set()
        for clause in clauses:
            if isinstance(clause, s.Set):
                self._visit_items(clause.items, scope, new)
            else:
                self._visit(clause, scope)
                is_create = isinstance(clause, s.Create)
                new = new | (_variables(clause.patterns) - self._named) if is_create else set()
            self._named.update(_names_in(clause))
            scope = self._scope_after(clause, scope)

    def _scope_after(self, clause: Any, scope: _Scope) -> _Scope:
        if isinstance(clause, s.Unwind):
            return self._with_items(clause.variable, clause.source, scope, scope)
        if not isinstance(clause, s.With):
            return scope
        after = dict(scope) if clause.projection.star else {}
        for item in clause.projection.items:
            after.pop(item.name, None)
            if (path := self._path(item.expression, scope)) is not None:
                after[item.name] = path
        return after


def _ends_with_key(path: _Path) -> bool:
    return path[-1] not in (_EACH, _LISTED)


def _variables(patterns: Sequence[s.PathPattern]) -> set[str]:
    """Return the variables of the nodes and relationships in some patterns."""
    parts = (part for one in patterns for part in (*one.nodes, *one.relationships))
    named = (one for one in parts if isinstance(one, s.NodePattern | s.RelationshipPattern))
    return {one.variable for one in named if one.variable}


def _names_in(node: Any) -> Iterator[str]:
    """Yield all strings of a syntax tree."""
    if isinstance(node, str):
        yield node
    elif isinstance(node, tuple):
        for item in node:
            yield from _names_in(item)
    elif is_dataclass(node):
        for field in fields(node):
            yield from _names_in(getattr(node, field.name))


def _bound_by(node: Any) -> Collection[str]:
    """Return the variables that a node of a syntax tree binds for its children."""
    match node:
        case s.Reduce():
            return node.accumulator, node.variable
        case s.Foreach() | s.ListComprehension() | s.Quantifier():
            return (node.variable,)
        case s.Lambda():
            return node.variables
    return ()


def _look_alike(name: str, others: Sequence[str]) -> str | None:
    """Return the first of ``others`` that equals ``name`` but for case, separators or a typo."""
    bare = {_bare(other): other for other in reversed(others)}
    own = _bare(name)
    if own in bare:
        return bare[own]
    # Numbered columns, such as address1 and address2, are different ones.
    similar = nearest(own, [other for other in bare if _digits(other) == _digits(own)])
    return None if similar is None else bare[similar]


def _bare(name: str) -> str:
    return "".join(filter(str.isalnum, name.casefold())) or name


def _digits(name: str) -> list[str]:
    return [character for character in name if character.isdigit()]


def _check_spellings(frame: Frame, name: str, unread: Sequence[str], outcome: str) -> None:
    """Refuse a column that some rows spell differently: no row has a value in both spellings."""
    for other in unread:
        if other not in frame.readers or _look_alike(name, [other]) is None:
            continue
        first = None
        cells = zip(_cells(frame, name), _cells(frame, other), strict=True)
        for number, (own, misspelled) in enumerate(cells):
            if misspelled is not None and own is not None:
                break
            if misspelled is not None and first is None:
                first = number
        else:
            if first is not None:
                raise FrameError(
                    f"Row {first} has {other!r} instead of {name!r}, so the statement would read "
                    f"null, and setting a property to null removes it. {outcome} Use one spelling, "
                    f"or leave {other!r} out if it is another column."
                )


def _cells(frame: Frame, name: str) -> Iterator[Any]:
    column = Frame({name: frame.readers[name]} if name in frame.readers else {}, frame.row_count)
    for start in range(0, frame.row_count, _SLICE_ROWS):
        try:
            rows = column.rows(start, start + _SLICE_ROWS)
        except ValueError as error:
            raise ParameterError(f"the frame cannot be sent: {error}") from None
        yield from (row.get(name) for row in rows)


def _keys_instead(frame: Frame, path: _Path) -> list[str]:
    """Return the keys of the maps that lack the last key of ``path``; none if any map has it."""
    keys: set[Any] = set()
    for value in _cells(frame, path[0]):
        for holder in _values_at(value, path[1:-1]):
            if isinstance(holder, Mapping) and path[-1] not in holder:
                keys.update(holder)
            elif holder is not None:  # a date or a point has keys, too
                return []
    return sorted(map(str, keys))


def _values_at(value: Any, path: _Path) -> Iterator[Any]:
    if not path:
        yield value
    elif path[0] == _EACH:
        for item in value if isinstance(value, list | tuple) else (value,):
            yield from _values_at(item, path[1:])
    elif isinstance(value, Mapping):
        yield from _values_at(value.get(path[0]), path[1:])


def _lacking(problem: str, meant: str | None, names: Sequence[str], outcome: str) -> FrameError:
    if meant is None:
        remedy = (
            f"There are: {', '.join(names) or 'none'}. Correct the name; or, if the value is "
            "optional, read it through coalesce()."
        )
    else:
        remedy = f"Did you mean {meant!r}? If not, add it with the value None."
    return FrameError(
        f"{problem}, so the statement would read null, and setting a property to null removes it. "
        f"{outcome} {remedy}"
    )
