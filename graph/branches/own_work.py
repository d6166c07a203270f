"""Summarizes the changes made in a branch, so that two copies of the branch can be compared.

``base`` is the parent as it was when the branch began. Two copies have the same ``work_state`` if
they differ from their bases in the same way, in data, schema and triggers.
"""

import hashlib

from rayft.graph.branches.automation import differing_triggers
from rayft.graph.branches.cells import Check
from rayft.graph.branches.diff import diff
from rayft.graph.branches.review import UNCHANGED, Reviewer
from rayft.graph.storage.store import Root


def work_state(base: Root, branch: Root, check: Check = lambda: None) -> str:
    """A digest of a branch's diff and of its own triggers; ``UNCHANGED`` if it has neither."""
    state = Reviewer(None, True, check).state(diff(base, branch, check))
    branch_triggers = branch.triggers.by_name
    triggers = [
        (name, branch_triggers[name].definition if name in branch_triggers else None)
        for name in differing_triggers(base, branch)
    ]
    if not triggers:
        return state
    return hashlib.blake2b(ascii((state, triggers)).encode(), digest_size=16).hexdigest()


def is_empty(state: str) -> bool:
    """Whether a ``work_state`` says that nothing has been done."""
    return state == UNCHANGED
