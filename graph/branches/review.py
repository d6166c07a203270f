"""Lists the rows of a diff that a user may see, and computes the digest (*state*) of those rows.

The state is a digest of the rows, and of nothing else. So it is the same on every server, and after
a restart or a move, and it reveals nothing that is hidden from the user. A merge that names a state
computes it again, from the graphs that it merges.

So a user can review a branch, and then merge exactly what was reviewed: if anybody has changed the
branch in between, the state differs. An *import checkpoint* is a node in which a bulk load records
its progress, and a *rule* is an index or a constraint.
"""

import hashlib
from collections.abc import Iterator
from typing import Final, NamedTuple

from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.branches.cells import Check
from rayft.graph.branches.diff import Diff, DiffRow, Rule, diff, rules_of
from rayft.graph.storage.base.distinct import without
from rayft.graph.storage.base.value_codec import write_value
from rayft.graph.storage.import_checkpoints import (
    CHECKPOINT_LABELS,
    import_checkpoint_count,
    is_bookkeeping,
)
from rayft.graph.storage.store import Root
from rayft.graph.values import Node, Relationship

# The state of a diff without rows.
UNCHANGED: Final = "unchanged"
# Whoever writes to a branch can search for two diffs with one digest, so 64 bits are too few.
_STATE_BYTES: Final = 16
_ROWS_PER_CHECK: Final = 256


class Reviewer(NamedTuple):
    """Reads diffs with one user's privileges. ``check`` is called periodically, and may raise."""

    restrictions: Restrictions | None
    sees_schema: bool
    check: Check

    def rows(self, changed: Diff) -> Iterator[DiffRow]:
        """Yield the rows of a diff that the user may see, except those of import checkpoints."""
        for number, row in enumerate(changed.changes(self.restrictions)):
            if number % _ROWS_PER_CHECK == 0:
                self.check()
            is_shown = self.sees_schema or not isinstance(row.before or row.after, Rule)
            sides = (side for side in row if side is not None)
            if is_shown and not all(map(_is_import_checkpoint, sides)):
                yield row

    def count(self, changed: Diff) -> int:
        """The number of ``rows``."""
        hides = self.restrictions is not None and self.restrictions.hides
        if (
            hides
            or not self.sees_schema
            or import_checkpoint_count(changed.old)
            or import_checkpoint_count(changed.new)
        ):
            return sum(1 for _ in self.rows(changed))
        # No row is filtered out, so the rows can be counted without loading them.
        before, after = map(rules_of, (changed.old, changed.new))
        rules = sum(before.get(name) != after.get(name) for name in before | after)
        return rules + len(changed.nodes.ids()) + len(changed.relationships.ids())

    def count_made_in(self, parent: Root, changed: Diff) -> int:
        """The number of ``rows`` whose entity, index or constraint is the same in ``parent``.

        It is 0 for a user from whom anything is hidden, since hidden values would decide it.
        """
        if self.restrictions is not None and self.restrictions.hides:
            return 0
        still_different = diff(parent, changed.new, self.check)
        before, after, present = map(rules_of, (changed.old, changed.new, parent))
        names = before | after if self.sees_schema else {}
        # The rules that the diff changes, and that the parent has in their new form already.
        rules = sum(before.get(name) != after.get(name) == present.get(name) for name in names)
        nodes = without(changed.nodes.ids(), still_different.nodes.ids())
        relationships = without(changed.relationships.ids(), still_different.relationships.ids())
        for label in CHECKPOINT_LABELS:
            nodes = nodes[~changed.old.has_label(nodes, label)]
        return rules + len(nodes) + len(relationships)

    def state(self, changed: Diff) -> str:
        """The digest of ``rows`` in hexadecimal digits, or ``UNCHANGED``."""
        digest = hashlib.blake2b(digest_size=_STATE_BYTES)
        is_empty = True
        for row in self.rows(changed):
            digest.update(_encoded(row.before) + _encoded(row.after))
            is_empty = False
        return UNCHANGED if is_empty else digest.hexdigest()


def _is_import_checkpoint(item: Node | Relationship | Rule) -> bool:
    return isinstance(item, Node) and is_bookkeeping(item.labels, item.properties)


def _encoded(item: Node | Relationship | Rule | None) -> bytearray:
    """Encode one side of a row. No encoding is the beginning of another."""
    out = bytearray()
    if not isinstance(item, Node | Relationship):
        write_value(out, ascii(item))
        return out
    if isinstance(item, Node):
        write_value(out, [item.id])
        write_value(out, sorted(item.labels))
    else:
        write_value(out, [item.id, item.start, item.end])
        write_value(out, item.type)
    write_value(out, keys := sorted(item.properties))
    for key in keys:
        write_value(out, item.properties[key])
    return out
