"""The triggers of a database as a root stores them: definitions, backlogs and failures.

They are a part of the root, so they are forked, committed, replicated and saved with the graph.
``Triggers`` is immutable, and a write set changes it. ``graph/library/triggers/`` has the rest.

A transaction that fires an after-commit trigger has an ``Enqueue`` in its own write set. The
trigger's transaction has the matching ``Dequeue``. So a change is committed atomically with its
queued firing, and the trigger's writes atomically with the removal of that firing.

A *root* is one version of the graph. A *firing* is one pending run of an after-commit trigger, and
its *backlog* is the queue of those. The classes from ``Define`` to ``Alter`` are the changes that a
write set can make to one trigger.
"""

from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property
from typing import Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from rayft.graph.errors import ConflictError, CorruptionError, ErrorText
from rayft.graph.storage.base.zone_codec import old_zone_names

# The number of firings per backlog page. The square root of the maximum backlog length minimizes
# the copying for each change.
_PAGE_FIRINGS: Final = 100
# The memory overhead of a firing in bytes, excluding its events.
_FIRING_BYTES: Final = 128


class TriggerDefinition(Struct, frozen=True, array_like=True):
    """A trigger as its user defined it."""

    statement: str
    entity: str = ""  # "node" or "relationship"; empty for both
    event: str = ""  # "create", "update" or "delete"; empty for all
    after_commit: bool = False
    as_invoker: bool = False  # run with the rights of the transaction's user, not the owner's
    owner: str = ""  # the identity of the user who has created it; empty for the cluster itself
    apoc_phase: str = ""  # set if installed through APOC; the trigger then gets APOC's parameters
    parameters: tuple[bytes, ...] = ()  # extra parameters: encoded names and values, alternating


class Firing(Struct, frozen=True, array_like=True):
    """A committed transaction for which a trigger is yet to run."""

    events: bytes  # encoded by ``graph/library/triggers/events.py``
    # The identity of the transaction's user, if the trigger runs with that user's rights. Otherwise
    # it is empty, unless the trigger's owner was absent: then it names the owner, and the events
    # have not been filtered by the owner's read restrictions.
    invoker: str = ""
    token_roles: tuple[str, ...] | None = None  # the roles of that user's login token, if any


class Backlog(Struct, frozen=True, array_like=True):
    """An immutable queue of pending trigger firings.

    It is split into pages, so that an update copies only the first or the last page.
    """

    pages: tuple[tuple[Firing, ...], ...] = ()  # none of them is empty
    count: int = 0
    size_bytes: int = 0

    def __len__(self) -> int:
        return self.count

    @property
    def first(self) -> Firing:
        return self.pages[0][0]

    def with_last(self, firing: Firing) -> Backlog:
        pages = self.pages
        if pages and len(pages[-1]) < _PAGE_FIRINGS:
            pages = (*pages[:-1], (*pages[-1], firing))
        else:
            pages = (*pages, (firing,))
        return Backlog(pages, self.count + 1, self.size_bytes + len(firing.events))

    def without_first(self) -> Backlog:
        rest = self.pages[0][1:]
        later = self.pages[1:]
        pages = (rest, *later) if rest else later
        return Backlog(pages, self.count - 1, self.size_bytes - len(self.first.events))


class Trigger(Struct, frozen=True, array_like=True):
    """A trigger's definition, with its queue of pending firings and its failures."""

    name: str
    definition: TriggerDefinition
    paused: bool = False  # the trigger does not fire, but its backlog is still processed
    backlog: Backlog = Backlog()
    dequeued: int = 0  # the number of firings that have left the backlog
    failures: int = 0
    last_error: str = ""


class _TriggerChangeBase(Struct, frozen=True, array_like=True):
    name: str


class Define(_TriggerChangeBase, frozen=True, tag=1):
    """Creates a trigger."""

    definition: TriggerDefinition


class Drop(_TriggerChangeBase, frozen=True, tag=2):
    pass


class Pause(_TriggerChangeBase, frozen=True, tag=3):
    """Pauses a trigger, or resumes it."""

    paused: bool


class Enqueue(_TriggerChangeBase, frozen=True, tag=4):
    """Appends a firing to a trigger's backlog."""

    firing: Firing


class Dequeue(_TriggerChangeBase, frozen=True, tag=5):
    """Removes the first firing from a backlog. ``number`` must equal ``Trigger.dequeued``."""

    number: int


class Fail(_TriggerChangeBase, frozen=True, tag=6):
    """Records that a run of the trigger has failed."""

    error: str


class Alter(_TriggerChangeBase, frozen=True, tag=7):
    """Gives a trigger another owner, or discards its backlog or its errors."""

    owner: str | None = None
    discards_backlog: bool = False
    discards_errors: bool = False


TriggerChange = Define | Drop | Pause | Enqueue | Dequeue | Fail | Alter

encode_change = msgspec.msgpack.encode
_CHANGES = msgspec.msgpack.Decoder(TriggerChange)


def decode_change(data: bytes) -> TriggerChange:
    """Decode the output of ``encode_change``. Raises ``CorruptionError``."""
    try:
        change: TriggerChange = _CHANGES.decode(data)
    except msgspec.DecodeError as error:
        raise CorruptionError(
            f"an encoded change to a trigger's definition, state or backlog is damaged: {error}"
        ) from error
    return change


class Triggers:
    """The triggers of one database, in the order of their names."""

    def __init__(self, by_name: Mapping[str, Trigger]) -> None:
        self.by_name = by_name

    @cached_property
    def active(self) -> list[Trigger]:
        """The triggers that a transaction can fire."""
        return [trigger for trigger in self.by_name.values() if not trigger.paused]

    @property
    def backlog_count(self) -> int:
        return sum([len(trigger.backlog) for trigger in self.by_name.values()])

    @property
    def size_bytes(self) -> int:
        """About how much memory the backlogs take."""
        events = sum([trigger.backlog.size_bytes for trigger in self.by_name.values()])
        return events + _FIRING_BYTES * self.backlog_count

    def changed(self, changes: Iterable[TriggerChange]) -> Triggers:
        """Return the triggers after some changes.

        Raises ``ConflictError`` if a change does not fit the current state of its trigger.
        """
        by_name = dict(self.by_name)
        for change in changes:
            name = change.name
            # ``Define`` needs a free name, and every other change needs an existing trigger.
            if (name in by_name) is isinstance(change, Define):
                raise _conflict_error(name)
            if isinstance(change, Define):
                by_name[name] = Trigger(name, change.definition)
                by_name = dict(sorted(by_name.items()))
            elif isinstance(change, Drop):
                del by_name[name]
            else:
                by_name[name] = _changed(by_name[name], change)
        return Triggers(by_name)

    def definitions_only(self) -> Triggers:
        """Return the same triggers without their backlogs and failures."""
        named_triggers = self.by_name.items()
        return Triggers(
            {
                name: Trigger(name, trigger.definition, trigger.paused)
                for name, trigger in named_triggers
            }
        )

    def without_errors(self) -> Triggers:
        named_triggers = self.by_name.items()
        return Triggers(
            {name: replace(trigger, failures=0, last_error="") for name, trigger in named_triggers}
        )

    def with_backlogs_of(self, earlier: Triggers) -> Triggers:
        """Return a copy in which unchanged triggers have their backlogs from ``earlier``."""
        by_name = dict(self.by_name)
        for name, old in earlier.by_name.items():
            if (current := by_name.get(name)) is None:
                continue
            # Compare the definitions without their owners.
            definition = replace(old.definition, owner=current.definition.owner)
            if any(map(old_zone_names, definition.parameters)):  # UTC offsets were added since
                definition = replace(definition, parameters=current.definition.parameters)
            if current.definition == definition:
                by_name[name] = replace(current, backlog=old.backlog)
        return Triggers(by_name)

    def parts(self) -> Iterator[bytes]:
        """Serialize the triggers as byte strings, which ``with_part`` decodes one by one."""
        return map(msgspec.msgpack.encode, self.by_name.values())

    def with_part(self, data: bytes) -> Triggers:
        """Return a copy with one serialized part added. Raises ``CorruptionError``."""
        try:
            trigger = msgspec.msgpack.decode(data, type=Trigger)
        except msgspec.DecodeError as error:
            raise CorruptionError(f"a stored trigger is damaged: {error}") from error
        return Triggers({**self.by_name, trigger.name: trigger})


NO_TRIGGERS = Triggers({})


def _changed(trigger: Trigger, change: Pause | Enqueue | Dequeue | Fail | Alter) -> Trigger:
    """Return an existing trigger after one change. Raises ``ConflictError`` for a bad dequeue."""
    backlog = trigger.backlog
    if isinstance(change, Enqueue):
        return replace(trigger, backlog=backlog.with_last(change.firing))
    if isinstance(change, Dequeue):
        if not backlog or change.number != trigger.dequeued:
            raise _conflict_error(trigger.name)
        return replace(trigger, backlog=backlog.without_first(), dequeued=change.number + 1)
    if isinstance(change, Fail):
        return replace(trigger, failures=trigger.failures + 1, last_error=change.error)
    if isinstance(change, Pause):
        return replace(trigger, paused=change.paused)
    if change.owner is not None:
        trigger = replace(trigger, definition=replace(trigger.definition, owner=change.owner))
    if change.discards_backlog:
        trigger = replace(trigger, backlog=Backlog(), dequeued=trigger.dequeued + len(backlog))
    return replace(trigger, failures=0, last_error="") if change.discards_errors else trigger


def _conflict_error(name: str) -> ConflictError:
    return ConflictError(
        ErrorText(
            f"Another transaction has created, changed or dropped the trigger `{name}` since this "
            "one began.",
            outcome="Nothing of it was done; run it again.",
        )
    )
