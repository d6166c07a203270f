"""Validates a trigger's statement, and rewrites it for the engine.

Memgraph's predefined variables are in scope everywhere in a statement, even after WITH and inside
subqueries. Parameters are, too. So each use of such a variable is rewritten as a parameter, and the
engine then needs to know nothing of triggers.

For example, ``UNWIND createdVertices AS v SET v.new = true`` becomes ``UNWIND $createdVertices AS v
SET v.new = true``. ``check_definition`` runs when a trigger is created, and ``body_of`` whenever it
may fire. An *event kind* is a pair such as ``("node", "create")``.
"""

from collections.abc import Callable, Collection, Mapping
from functools import lru_cache
from typing import Any, Final, NamedTuple

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.parser.lexer import tokenize
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.cypher.statements.prepared import Prepared
from rayft.graph.cypher.syntax.literals import cypher_name
from rayft.graph.cypher.syntax.trees import all_nodes
from rayft.graph.errors import CypherSemanticError
from rayft.graph.library.triggers.events import Events
from rayft.graph.library.triggers.variables import APOC, MEMGRAPH, TriggerVariable, kinds_of
from rayft.graph.storage.base.value_codec import decode_value
from rayft.graph.storage.capture.touched import DELETE, Kind
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.storage.store import Root
from rayft.graph.storage.triggers import TriggerDefinition

# The size of the cache of trigger bodies, which is enough for a few dozen databases.
_BODIES_MAX: Final = 4_096
_METADATA: Final = "metaData"


class Body(NamedTuple):
    """A trigger's rewritten statement, with the events and parameters that it needs."""

    text: str  # with parameters in the place of predefined variables
    fired_by: tuple[Kind, ...]  # the event kinds that make the trigger run
    needs: tuple[Kind, ...]  # the event kinds from which the trigger's variables are built
    variables: Mapping[str, TriggerVariable]  # the predefined variables that the statement uses
    constants: Mapping[str, Any]  # the parameters given when the trigger was installed
    uses_metadata: bool  # whether the statement may read the firing transaction's metadata

    def parameters(self, events: Events, root: Root, metadata: dict[str, Any]) -> dict[str, Any]:
        """The parameters for a run on ``root``."""
        values = {name: each.parameter(events, root) for name, each in self.variables.items()}
        return {_METADATA: metadata, **self.constants, **values}


@lru_cache(maxsize=_BODIES_MAX)
def body_of(definition: TriggerDefinition) -> Body:
    """Rewrite a trigger's statement, and determine the events and variables that it needs.

    Raises ``CypherError`` if the statement is invalid.
    """
    text = definition.statement
    fired_by = kinds_of(definition.entity, definition.event)
    predefined = APOC if definition.apoc_phase else MEMGRAPH
    if not definition.apoc_phase:
        text = _with_parameters(text, predefined)
    used_parameters = {
        node.name for node in all_nodes(parse(text)) if isinstance(node, s.Parameter)
    }
    variables = {name: predefined[name] for name in sorted(used_parameters & predefined.keys())}
    needs = {kind for variable in variables.values() for kind in variable.kinds}
    for name, variable in variables.items():
        if not set(variable.kinds) <= set(fired_by):
            offered = [
                other for other in predefined if set(predefined[other].kinds) <= set(fired_by)
            ]
            raise _refused(
                f"The event of this trigger provides no variable `{name}`, only "
                f"{', '.join(offered)}"
            )
    # the end nodes of deleted relationships may be deleted, too
    if (RELATIONSHIP, DELETE) in needs:
        needs.add((NODE, DELETE))
    keys_and_values = list(map(decode_value, definition.parameters))
    constants = dict(zip(keys_and_values[::2], keys_and_values[1::2], strict=True))
    # Search the text for tx.getMetaData, because it may be called from Cypher inside a string.
    uses_metadata = _METADATA in used_parameters - constants.keys() or "getmetadata" in text.lower()
    return Body(text, fired_by, tuple(sorted(needs)), variables, constants, uses_metadata)


# The nodes that declare a variable, or that name one in a place where no parameter can stand.
_NAMING = (
    s.Foreach,
    s.IndexHint,
    s.ListComprehension,
    s.NodePattern,
    s.PathPattern,
    s.Quantifier,
    s.Reduce,
    s.RelationshipPattern,
    s.RemoveLabels,
    s.SetLabels,
    s.SetProperties,
    s.Unwind,
)


def _with_parameters(statement: str, names: Collection[str]) -> str:
    """Rewrite the variables with these names to parameters."""
    tokens = tokenize(statement)
    text = tokens.text
    ends = dict(zip(tokens.starts, tokens.ends, strict=True))
    edits: dict[int, tuple[int, str]] = {}  # start offset -> (end offset, replacement)
    imports: set[int] = set()
    for node in all_nodes(parse(text)):  # the walk visits a parent before its children
        if isinstance(node, s.Variable) and node.name in names:
            if node.position in ends and node.position not in imports:
                edits.setdefault(node.position, (ends[node.position], f"${node.name}"))
        elif isinstance(node, s.ProjectionItem) and node.name in names:
            # ``RETURN createdVertices`` must keep its column's name, so it gets an alias. Giving
            # such a name to anything else would declare a new variable.
            if node.expression != s.Variable(node.name):
                raise _declared(node.name)
            if not node.aliased:
                position = node.expression.position
                edits[position] = ends[position], f"${node.name} AS {node.name}"
        elif isinstance(node, s.CallSubquery) and node.imports:  # parameters need no import
            imports.update(each.position for each in node.imports)
            kept = [cypher_name(each.name) for each in node.imports if each.name not in names]
            edits[node.imports[0].position] = ends[node.imports[-1].position], ", ".join(kept)
        elif isinstance(node, _NAMING) and node.variable in names:
            raise _declared(str(node.variable))
    # Edit from the end of the text, so that the earlier offsets stay valid.
    for start, (end, replacement) in sorted(edits.items(), reverse=True):
        text = text[:start] + replacement + text[end:]
    return text


def check_definition(definition: TriggerDefinition, prepare: Callable[[str], Prepared]) -> None:
    """Raise ``CypherError`` unless a definition's statement can run as a trigger."""
    body = body_of(definition)
    prepared = prepare(body.text)
    analysed = prepared.shape.analysed
    if prepared.kind not in ("read", "write") or prepared.mode is not s.Mode.RUN:
        raise _refused("A trigger must run a query, not a schema command, SHOW, EXPLAIN or PROFILE")
    if prepared.in_transactions:
        raise _refused("A trigger runs in one transaction, so it cannot commit in batches")
    if analysed.uses_gds:
        raise _refused(
            "A trigger cannot use gds.*, whose projections are not updated with the graph"
        )
    for name in sorted(analysed.calls):
        if prepared.shape.procedures[name].of_gateways:
            raise _refused(f"A trigger has no client connection, so it cannot call {name}")
    given = {_METADATA, *body.variables, *body.constants, *prepared.literals}
    if missing := sorted(analysed.parameters - given):
        raise _refused(f"The trigger uses the parameter ${missing[0]}, which is not defined")


def _declared(name: str) -> CypherSemanticError:
    return _refused(f"`{name}` is a predefined variable of triggers; choose another name")


def _refused(reason: str) -> CypherSemanticError:
    return CypherSemanticError(f"{reason}. The trigger was not created.", detail="UnexpectedSyntax")
