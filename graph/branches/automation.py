"""Compares the triggers and the time to live of a branch with those of its parent.

Both write by themselves. No diff shows them, and no merge carries them to the parent. So a review
warns if they differ, an update of the branch keeps what the branch has done to them, and a merge is
refused while it would discard a definition that only the branch has.

``base`` is the parent as it was when the branch began. So a difference between ``base`` and the
branch is the branch's own doing.

For example, a user creates the trigger ``audit`` in a branch. A merge would lose it, so
``unmerged_definitions`` returns "triggers (`audit`)", which the refusal shows. A ``Root`` is one
version of a graph.
"""

from dataclasses import replace
from typing import Final

from msgspec import structs

from rayft.graph.branches.conflicts import Sides
from rayft.graph.storage import ttl
from rayft.graph.storage.store import Root
from rayft.graph.storage.triggers import Define, Drop, Pause, TriggerChange, TriggerDefinition
from rayft.graph.storage.write_set import WriteSet

_NAMED_MAX: Final = 10  # the most triggers that a warning names


def differing_triggers(one: Root, other: Root) -> list[str]:
    """The names of the triggers whose existence, definition or pause differs in two roots."""
    first, second = (root.triggers.definitions_only().by_name for root in (one, other))
    return sorted(name for name in {*first, *second} if first.get(name) != second.get(name))


def _inherited_schedule(root: Root) -> ttl.Schedule | None:
    """The schedule with which a branch of ``root`` begins."""
    schedule = ttl.schedule_of(root.schema)
    return schedule and replace(schedule, is_stopped=True)


def _format_names(names: list[str]) -> str:
    """Format the first few names for a message, in parentheses."""
    listed = ", ".join(f"`{name}`" for name in names[:_NAMED_MAX])
    return f" ({listed}{', ...' * (len(names) > _NAMED_MAX)})"


def _definition_without_owner(root: Root, name: str) -> TriggerDefinition | None:
    """A trigger's definition without its owner, since whoever merges may be another user."""
    trigger = root.triggers.by_name.get(name)
    return None if trigger is None else structs.replace(trigger.definition, owner="")


def _ttl_times(root: Root) -> tuple[int, str] | None:
    """The period and the time of day of a root's time to live; None if it is disabled."""
    schedule = ttl.schedule_of(root.schema)
    return None if schedule is None else (schedule.period_seconds, schedule.at)


def unmerged_definitions(sides: Sides, *, with_names: bool) -> str:
    """Name what the branch has defined or dropped, and the parent has not; empty if nothing."""
    base, parent, branch = sides
    names = [
        name
        for name in differing_triggers(base, branch)
        if _definition_without_owner(branch, name)
        not in (_definition_without_owner(base, name), _definition_without_owner(parent, name))
    ]
    listed_names = _format_names(names) if names and with_names else ""
    descriptions = [f"triggers{listed_names}"] if names else []
    if _ttl_times(branch) not in (_ttl_times(base), _ttl_times(parent)):
        descriptions.append("time to live")
    return " and ".join(descriptions)


def warnings(parent: Root, branch: Root, *, with_names: bool) -> list[str]:
    """Sentences for a reviewer about what differs."""
    sentences = []
    if names := differing_triggers(parent, branch):
        listed_names = _format_names(names) if with_names else ""
        sentences.append(
            f"The branch's triggers differ from its parent's{listed_names}. A merge "
            "fires no triggers, so the parent's may never have checked these changes."
        )
    if ttl.is_running(branch.schema):
        sentences.append("Time to live runs in the branch, and deletes what expires there.")
    elif ttl.schedule_of(branch.schema) != _inherited_schedule(parent):
        sentences.append("The branch's time to live differs from its parent's, and is not merged.")
    return sentences


def own_automation(sides: Sides) -> list[WriteSet]:
    """The write sets that repeat, in a new branch of the parent, what the branch has changed."""
    base, parent, branch = sides
    changes: list[TriggerChange] = []
    for name in differing_triggers(base, branch):
        if name in parent.triggers.by_name:
            changes.append(Drop(name))
        if (own := branch.triggers.by_name.get(name)) is not None:
            changes += [Define(name, own.definition), Pause(name, own.paused)]
    write_sets = [WriteSet(triggers=tuple(changes))] if changes else []
    if (schedule := ttl.schedule_of(branch.schema)) != ttl.schedule_of(base.schema):
        write_sets.append(ttl.write_schedule(schedule))
    return write_sets
