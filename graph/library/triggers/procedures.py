"""The procedures behind CREATE, ALTER, DROP and SHOW TRIGGERS, and ``apoc.trigger``.

The parser turns Memgraph's statements into calls (``parser/triggers.py``). Both families change the
same definitions, in the write set of their transaction.

This module only manages triggers, and does not run them. Each procedure checks its arguments, and
passes a change (``Define``, ``Alter``, ``Pause`` or ``Drop``) to ``_apply_changes``. A trigger's
*backlog* is the queue of committed transactions for which it has yet to run.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.operators.writes.statement_writer import writer_of
from rayft.graph.cypher.parser.triggers import (
    ALTER_TRIGGER,
    CREATE_TRIGGER,
    DROP_TRIGGER,
    LIST_TRIGGERS,
)
from rayft.graph.cypher.runtime.procedure import Call, Procedure
from rayft.graph.cypher.syntax.literals import cypher_name, literal
from rayft.graph.errors import ConflictError, CypherArgumentError, ErrorText, GraphError, too_large
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.statements import check_same_database
from rayft.graph.library.triggers.statements import body_of, check_definition
from rayft.graph.limits import TRIGGER_CHARS_MAX, TRIGGERS_MAX
from rayft.graph.storage.base.value_codec import encode_value
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.storage.triggers import (
    Alter,
    Define,
    Drop,
    Pause,
    Trigger,
    TriggerChange,
    TriggerDefinition,
)
from rayft.graph.storage.write_set import WriteSet

COLUMNS: Final = (
    "trigger name",
    "statement",
    "event type",
    "phase",
    "owner",
    "security",
    "paused",
    "backlog",
    "failures",
    "last error",
)
_SYMBOLS: Final = {"": "", NODE: "() ", RELATIONSHIP: "--> "}
_APOC_PHASES: Final = ("before", "after", "afterAsync")
Row = tuple[Any, ...]
Rows = Callable[..., Iterator[Row]]


def _apply_changes(call: Call, *changes: TriggerChange) -> None:
    writer_of(call.execution).apply(WriteSet(triggers=changes))


def _triggers(call: Call) -> Mapping[str, Trigger]:
    found: Mapping[str, Trigger] = call.execution.context.root.triggers.by_name
    return found


def _listable_triggers(call: Call) -> list[Trigger]:
    """Return all triggers, after checking the user's right to list them.

    An empty list needs no privilege, because tools request the list when they connect.
    """
    if triggers := list(_triggers(call).values()):
        call.budget.require(Right.ADMINISTER, LIST_TRIGGERS)
    return triggers


def _validated_definition(
    call: Call, name: str, definition: TriggerDefinition
) -> TriggerDefinition:
    """Check a new trigger, and return its definition with the caller as its owner."""
    size = len(name) + len(definition.statement) + sum(map(len, definition.parameters))
    if size > TRIGGER_CHARS_MAX:
        raise too_large(ErrorText(f"A trigger can have at most {TRIGGER_CHARS_MAX} characters."))
    if name not in _triggers(call) and len(_triggers(call)) >= TRIGGERS_MAX:
        raise too_large(ErrorText(f"A database can have at most {TRIGGERS_MAX} triggers."))
    if (
        not name
        or not name.isprintable()
        or _valid_unicode(definition.statement) != definition.statement
    ):
        raise CypherArgumentError(
            "A trigger needs a printable name, and a statement that is valid Unicode."
        )
    check_definition(definition, call.execution.context.prepare)
    check_same_database(call.execution.context, definition.statement)
    return replace(definition, owner=_new_owner(call, definition))


def _new_owner(call: Call, definition: TriggerDefinition) -> str:
    """Return the caller as a trigger's owner. Raises ``GraphError`` if a token cannot own it."""
    caller = call.budget.caller
    if caller.has_token and not definition.as_invoker:
        raise GraphError(
            ErrorText(
                "A user who has logged on with a token has no rights once the token has expired, "
                "so a trigger cannot run with that user's rights. Write SECURITY INVOKER, or "
                "create the trigger as a user with a password."
            ),
            code="Neo.ClientError.Security.Forbidden",
        )
    return caller.identity


def _valid_unicode(text: str) -> str:
    return text.encode(errors="replace").decode()


# --------------------------------------------------------------------- Memgraph


def _create(call: Call, arguments: Row) -> Iterator[Row]:
    name, *fields = arguments
    if name in _triggers(call):
        raise GraphError(
            f"A trigger named `{name}` exists already. Drop it first, or choose another name.",
            code="Neo.ClientError.Schema.EquivalentSchemaRuleAlreadyExists",
        )
    _apply_changes(
        call, Define(name, _validated_definition(call, name, TriggerDefinition(*fields)))
    )
    yield ()


def _drop(call: Call, arguments: Row) -> Iterator[Row]:
    name, if_exists = arguments
    if name in _triggers(call):
        _apply_changes(call, Drop(name))
    elif not if_exists:
        raise _missing_trigger_error(name)
    yield ()


def _alter(call: Call, arguments: Row) -> Iterator[Row]:
    """Run ALTER TRIGGER, which changes the owner, or clears the backlog or the errors."""
    name, what = arguments
    if (trigger := _triggers(call).get(name)) is None:
        raise _missing_trigger_error(name)
    owner = _new_owner(call, trigger.definition) if what == "OWNER" else None
    _apply_changes(call, Alter(name, owner, what == "BACKLOG", what == "ERRORS"))
    yield ()


def _missing_trigger_error(name: str) -> CypherArgumentError:
    return CypherArgumentError(f"There is no trigger named `{name}`. SHOW TRIGGERS lists them.")


def _event(definition: TriggerDefinition) -> str:
    return _SYMBOLS[definition.entity] + definition.event.upper()


def _phase(definition: TriggerDefinition) -> str:
    return "AFTER COMMIT" if definition.after_commit else "BEFORE COMMIT"


def _security(definition: TriggerDefinition) -> str:
    return "INVOKER" if definition.as_invoker else "DEFINER"


def shown_rows(call: Call, arguments: Row) -> Iterator[Row]:
    """The rows of SHOW TRIGGERS."""
    for trigger in _listable_triggers(call):
        definition = trigger.definition
        owner = call.budget.caller.name_of(definition.owner) if definition.owner else None
        yield (
            trigger.name,
            definition.statement,
            _event(definition) or "ANY",
            _phase(definition),
            owner,
            _security(definition),
            trigger.paused,
            len(trigger.backlog),
            trigger.failures,
            trigger.last_error or None,
        )


def dumped(call: Call) -> list[str]:
    """The statements that create the triggers again; none for a user who may not list them."""
    try:
        triggers = _listable_triggers(call)
    except GraphError:
        return []
    statements = []
    for trigger in triggers:
        name = literal(trigger.name)
        definition = trigger.definition
        if definition.apoc_phase:
            settings = {"phase": definition.apoc_phase}, {"params": body_of(definition).constants}
            arguments = ", ".join(map(literal, (definition.statement, *settings)))
            statements.append(f"CALL apoc.trigger.install(null, {name}, {arguments})")
        else:
            event = f"ON {_event(definition)} " if definition.event else ""
            statements.append(
                f"CREATE TRIGGER {cypher_name(trigger.name)} SECURITY {_security(definition)} "
                f"{event}{_phase(definition)} EXECUTE {definition.statement}"
            )
        if trigger.paused:
            statements.append(f"CALL apoc.trigger.stop(null, {name})")
    return statements


def _statement_procedure(name: str, inputs: tuple[str, ...], rows: Rows) -> Procedure:
    typed = tuple((each, "any") for each in inputs)
    return Procedure(name, typed, (), rows=rows, writes=True, right=Right.ADMINISTER)


TRIGGER_PROCEDURES: Final = {
    CREATE_TRIGGER: _statement_procedure(
        CREATE_TRIGGER, ("name", "statement", "entity", "event", "after", "invoker"), _create
    ),
    ALTER_TRIGGER: _statement_procedure(ALTER_TRIGGER, ("name", "what"), _alter),
    DROP_TRIGGER: _statement_procedure(DROP_TRIGGER, ("name", "ifExists"), _drop),
}

# --------------------------------------------------------------------- APOC

APOC_TRIGGERS: Final = Namespace()


def _signature(head: str) -> str:
    return (
        f"apoc.trigger.{head} :: (name :: STRING, query :: STRING, selector :: MAP, params :: MAP, "
        "installed :: BOOLEAN, paused :: BOOLEAN)"
    )


def _check_database(call: Call, name: str | None) -> None:
    """Refuse a call that names another database than the transaction's.

    A call made in ``system`` passes, because gateways route it to the database that it names.
    """
    caller = call.budget.caller
    if name is not None and name.lower() not in (caller.database, *caller.aliases):
        raise CypherArgumentError(
            ErrorText(
                f"This transaction is in the database '{caller.database}', so it cannot reach the "
                f"triggers of '{name}'. Send the call to that database."
            )
        )


def _apoc_row(trigger: Trigger, *, installed: bool = True) -> Row:
    definition = trigger.definition
    phase = definition.apoc_phase or ("afterAsync" if definition.after_commit else "before")
    given = dict(body_of(definition).constants)
    return trigger.name, definition.statement, {"phase": phase}, given, installed, trigger.paused


@APOC_TRIGGERS.procedure(
    _signature(
        "install(databaseName :: STRING, name :: STRING, statement :: STRING, selector :: MAP, "
        "config = {} :: MAP)"
    ),
    "Creates or replaces a trigger. The selector is {phase: 'before'}, 'after' or 'afterAsync'.",
    writes=True,
    right=Right.ADMINISTER,
)
def install(
    call: Call, database: str | None, name: str | None, statement: str | None, *settings: Any
) -> Iterator[Row]:
    _check_database(call, database)
    selector, config = (each or {} for each in settings)
    phase = selector.get("phase", "before")
    params = config.get("params") or {}
    name = name or ""
    if phase not in _APOC_PHASES or not isinstance(params, dict):
        raise CypherArgumentError(
            ErrorText(
                f"The phase of a trigger must be one of {', '.join(_APOC_PHASES)}, and its params "
                "must be a map."
            )
        )
    parameters = tuple(encode_value(each) for pair in params.items() for each in pair)
    definition = TriggerDefinition(
        statement or "", after_commit=phase != "before", apoc_phase=phase
    )
    definition = _validated_definition(call, name, replace(definition, parameters=parameters))
    # Installing the same definition again only resumes the trigger, and keeps its backlog.
    earlier = _triggers(call).get(name)
    if earlier is None:
        _apply_changes(call, Define(name, definition))
    elif earlier.definition == definition:
        _apply_changes(call, Pause(name, False))
    elif earlier.backlog:
        raise ConflictError(
            f"The trigger `{name}` has yet to run for {len(earlier.backlog)} transactions, so it "
            "was not replaced. Stop it and try again, or drop it with that backlog."
        )
    else:
        _apply_changes(call, Drop(name), Define(name, definition))
    yield _apoc_row(_triggers(call)[name])


@APOC_TRIGGERS.procedure(
    _signature("drop(databaseName :: STRING, name :: STRING)"),
    "Removes a trigger.",
    writes=True,
    right=Right.ADMINISTER,
)
def drop(call: Call, database: str | None, name: str) -> Iterator[Row]:
    _check_database(call, database)
    if (trigger := _triggers(call).get(name)) is not None:
        _apply_changes(call, Drop(name))
        yield _apoc_row(trigger, installed=False)


@APOC_TRIGGERS.procedure(
    _signature("dropAll(databaseName :: STRING)"),
    "Removes all triggers of a database.",
    writes=True,
    right=Right.ADMINISTER,
)
def drop_all(call: Call, database: str | None) -> Iterator[Row]:
    _check_database(call, database)
    for name in list(_triggers(call)):
        yield from drop(call, database, name)


def _pause(call: Call, database: str | None, name: str, *, paused: bool) -> Iterator[Row]:
    _check_database(call, database)
    if name in _triggers(call):
        _apply_changes(call, Pause(name, paused))
        yield _apoc_row(_triggers(call)[name])


@APOC_TRIGGERS.procedure(
    _signature("stop(databaseName :: STRING, name :: STRING)"),
    "Keeps a trigger from firing.",
    writes=True,
    right=Right.ADMINISTER,
)
def stop(call: Call, database: str | None, name: str) -> Iterator[Row]:
    return _pause(call, database, name, paused=True)


@APOC_TRIGGERS.procedure(
    _signature("start(databaseName :: STRING, name :: STRING)"),
    "Lets a stopped trigger fire again.",
    writes=True,
    right=Right.ADMINISTER,
)
def start(call: Call, database: str | None, name: str) -> Iterator[Row]:
    return _pause(call, database, name, paused=False)


@APOC_TRIGGERS.procedure(
    _signature("show(databaseName :: STRING)"),
    "The triggers of a database.",
    right=Right.ADMINISTER,
)
def show(call: Call, database: str | None) -> Iterator[Row]:
    _check_database(call, database)
    return map(_apoc_row, _triggers(call).values())


@APOC_TRIGGERS.procedure(
    _signature("list()"), "The triggers of this database.", right=Right.ADMINISTER
)
def list_triggers(call: Call) -> Iterator[Row]:
    return map(_apoc_row, _triggers(call).values())


def _in_this_database(procedure: Rows, call: Call, *arguments: Any) -> Iterator[Row]:
    return procedure(call, None, *arguments)


# APOC's older procedures name no database, and are otherwise the same.
for _head, _newer, _successor in (
    (
        "add(name :: STRING, statement :: STRING, selector :: MAP, config = {} :: MAP)",
        install,
        "install",
    ),
    ("remove(name :: STRING)", drop, "drop"),
    ("removeAll()", drop_all, "dropAll"),
    ("pause(name :: STRING)", stop, "stop"),
    ("resume(name :: STRING)", start, "start"),
):
    APOC_TRIGGERS.procedure(
        _signature(_head),
        f"As apoc.trigger.{_successor}, in this database.",
        writes=True,
        right=Right.ADMINISTER,
    )(partial(_in_this_database, _newer))
