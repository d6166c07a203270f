"""Random changes to a text or a tree that keep its meaning, and plans without their names.

Nothing here uses the binder, since that is what ``test_equal_plans.py`` checks.
"""

from contextlib import suppress
from dataclasses import fields, is_dataclass, replace
from functools import cache
from itertools import pairwise

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.algebra.failures import predicate_can_fail
from rayft.graph.cypher.algebra.types import pattern_types
from rayft.graph.cypher.parser.lexer import placed_tokens
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.cypher.syntax.trees import bound_variables
from rayft.graph.cypher.syntax.variables import descendants, with_children
from rayft.graph.errors import CypherError

# Renamed variables begin with this, so that a plan's keys and labels can be told from them.
_MARK = "§"
_COMMENTS = ("/* all(i IN range(0, */", " /**/ ", "// RETURN type(r) = 'A'\n", f"/*{' ' * 300}*/")
_KEYWORDS = ("all", "call", "count", "each", "in", "insert", "limit", "match", "range", "return")
_KEYWORDS += ("set", "transactions", "type")
_MIRRORED = {"=": "=", "<>": "<>", "<": ">", "<=": ">=", ">": "<", ">=": "<="}
_DUAL = {"AND": "OR", "OR": "AND", "all": "any", "any": "all"}


def _mapped(node, name_for):
    """The tree with another name for each variable."""
    changes = {}
    own = ("name",) if isinstance(node, (s.Variable, s.ProjectionItem)) else ()
    for field in (*own, "variable", "accumulator", "total", "status"):
        if name := getattr(node, field, None):
            changes[field] = name_for(name)
    if isinstance(node, s.Lambda):
        changes["variables"] = tuple(map(name_for, node.variables))
    if isinstance(node, s.CallProcedure) and node.yields:
        changes["yields"] = tuple((column, name_for(name)) for column, name in node.yields)
    node = replace(node, **changes) if changes else node
    return with_children(node, lambda child: _mapped(child, name_for))


def _names(tree):
    found = set()
    _mapped(tree, lambda name: found.add(name) or name)
    return {name for name in found if name[0] not in " @"}  # those are the parser's


def _with_names(tree, names):
    return _mapped(tree, lambda name: names.get(name, name))


def _has_star(tree):
    return any(getattr(n, "star", 0) or getattr(n, "everything", 0) for n in descendants(tree))


def renamed(query, random):
    """The query with new names, in a random order unless ``RETURN *`` sorts by them."""
    names = sorted(_names(query))
    if not any(isinstance(n, s.Return) and n.projection.star for n in descendants(query)):
        random.shuffle(names)
    return _with_names(query, {name: f"{_MARK}{at:03}" for at, name in enumerate(names)})


def commented(text, random):
    """The text with comments between its tokens."""
    starts = [start for start, _ in placed_tokens(text) if text[start - 1 : start] not in "sS$/"]
    for start in reversed(starts):
        if random.random() < 0.5:
            text = f"{text[:start]}{random.choice(_COMMENTS)}{text[start:]}"
    return text


def with_keyword_names(text, random):
    """The text in which variables are named like keywords, as far as they can be."""
    tree = parse(text)
    for old in sorted(_names(tree)):
        new = random.choice(_KEYWORDS)
        tokens = [*placed_tokens(text)]
        changed = text
        for (_, before), (start, written) in reversed([*pairwise(tokens)]):
            if written == old and before not in (".", ":"):
                changed = f"{changed[:start]}{new}{changed[start + len(old) :]}"
        expected = _with_names(tree, {old: new})
        with suppress(CypherError):
            if new not in _names(tree) and parse(changed) == expected:
                text, tree = changed, expected
    return text


def shadowed(query, random):
    """The query in which aliases and the variables of iterations reuse other names."""
    names = _names(query)

    @cache  # an expression in ORDER BY must still equal its item
    def visit(node):
        node = with_children(node, visit)
        if not isinstance(node, (s.ListComprehension, s.Quantifier)):
            return node
        body = replace(node, source=s.Literal(None))
        free = sorted(names - _names(body)) or [node.variable]
        return replace(_with_names(body, {node.variable: random.choice(free)}), source=node.source)

    parts = [s.SingleQuery(_with_reused_aliases(part.clauses, random)) for part in query.parts]
    return visit(replace(query, parts=tuple(parts)) if len(parts) == 1 else query)


def _with_reused_aliases(clauses, random):
    for at, clause in enumerate(clauses):
        if not isinstance(clause, (s.Return, s.With)) or _has_star(clauses[at:]):
            continue
        for number in range(len(clause.projection.items)):
            shape, where = clauses[at].projection, getattr(clauses[at], "where", None)
            item = shape.items[number]
            taken = _names((shape.order_by, where, clauses[at + 1 :]))
            taken |= {each.name for each in shape.items} | {getattr(item.expression, "name", "")}
            earlier = _names((clauses[:at], tuple(each.expression for each in shape.items)))
            if item.name not in earlier and (free := sorted(earlier - taken)):
                changed = _with_names(clauses, {item.name: random.choice(free)})
                if _repeated_items(changed[at]) == _repeated_items(clauses[at]):
                    clauses = changed
    return clauses


def _repeated_items(clause):
    """Which sort keys and predicates equal an item, and so mean its column (``projected.py``)."""
    shape = clause.projection
    wholes = [*(key.expression for key in shape.order_by), getattr(clause, "where", None)]
    return [whole == item.expression for whole in wholes for item in shape.items]


def respelled(query, random):
    """The query with swapped operands, and with De Morgan's laws applied."""
    types = _certain_types(query)

    @cache
    def visit(node):
        node = with_children(node, visit)
        if isinstance(node, s.Binary) and random.random() < 0.6 and _commutes(node, types):
            node = s.Binary(_MIRRORED.get(node.operator, node.operator), node.right, node.left)
        return _de_morgan(node) if random.random() < 0.5 else node

    return visit(query)


def _certain_types(query):
    """The kinds of the names that have only one meaning: entities, and positions in a range."""
    kinds = {}
    for node in descendants(query):
        match node:
            case s.Delete() | s.CallProcedure() | s.InTransactions() | s.QuantifiedPath():
                return {}
            case s.PathPattern():
                declared = pattern_types((node,))
            case s.Quantifier(_, name, s.FunctionCall("range")):
                declared = {name: "integer"}
            case s.Unwind(variable=name) | s.Foreach(name):
                declared = {name: "any"}
            case s.ProjectionItem(value, name) if value != s.Variable(name):
                declared = {name: "any"}
            case _:
                declared = dict.fromkeys(bound_variables(node), "any")
        for name, kind in declared.items():
            kinds[name] = kind if kinds.get(name, kind) == kind else "any"
    return kinds


def _commutes(node, types):
    sides = node.left, node.right
    if node.operator in ("AND", "OR", "XOR"):  # an operand may guard one that can fail
        return not any(predicate_can_fail(side, types) for side in sides)
    if node.operator in ("+", "*"):
        return all(_is_number(side, types) for side in sides)
    return node.operator in _MIRRORED and not is_random(node)


def _is_number(value, types):
    match value:
        case s.Literal(number):
            return type(number) in (int, float)
        case s.Variable(name):
            return types.get(name) == "integer"
        case s.FunctionCall(name):
            return name in ("count", "length", "size", "tofloat")
    return isinstance(value, (s.CountStar, s.PatternCount))


def _de_morgan(node):
    def negated(test):
        return s.Unary("NOT", test)

    match node:
        case s.Binary("AND" | "OR" as operator, left, right):
            return negated(s.Binary(_DUAL[operator], negated(left), negated(right)))
        case s.Quantifier("all" | "any" as quantifier, name, source, test):
            return negated(s.Quantifier(_DUAL[quantifier], name, source, negated(test)))
        case s.Quantifier("none"):
            return negated(replace(node, quantifier="any"))
    return node


def without_names(plan):
    """A plan as nested lists, in which each variable is the number of its first appearance."""
    numbers, sets = {}, []

    def visit(value):
        if isinstance(value, str) and (_MARK in value or value.startswith((p.HIDDEN, " "))):
            return numbers.setdefault(value, len(numbers))
        if isinstance(value, tuple):
            return [*map(visit, value)]
        if not is_dataclass(value):
            return repr(value)
        found = [type(value).__name__]
        for name in (field.name for field in fields(value) if field.compare):
            part = getattr(value, name)
            if part and (type(value), name) in _SETS:
                sets.append([each if isinstance(each, str) else each[0] for each in part])
            else:
                found.append(visit(part))
        return found

    return visit(plan), [sorted(numbers.get(name, -1) for name in each) for each in sets]


# Sets of columns, which a plan keeps sorted by name.
_SETS = {(kind, "names") for kind in (p.Memoize, p.Prune, p.SelectPaths)}
_SETS |= {(p.Apply, "imports"), (p.Apply, "names"), (p.Optional, "nulls"), (p.Recall, "names")}
_SETS |= {
    (p.CountMatches, "kept"),
    (p.PathSummary, "kept"),
    (p.Memoize, "keys"),
    (p.Merge, "bound"),
    (p.Unwind, "needed"),
}
