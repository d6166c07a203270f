"""The summary of a refresh. A separate module keeps ``import rayft`` from loading the pipeline."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from html import escape
from typing import Final

from rayft.graph.cypher.syntax.literals import CONTROLS

# The default for ``max_removed``. An input that lacks most nodes of a label is more likely a broken
# export than a real change.
REMOVED_FRACTION_MAX: Final = 0.5


@dataclass(frozen=True, slots=True)
class RefreshSummary:
    """The changes that a refresh has made, or a dry run has found. Printing it shows a report.

    ``added``, ``changed``, ``removed`` and ``unchanged`` count nodes and relationships. ``labels``
    and ``types`` have a summary with these four counts for each name. ``detached`` counts the other
    relationships that are deleted with removed nodes, and ``skipped`` the relationships that were
    left out because they lack a node. After a dry run, ``problems`` says why the refresh would be
    refused. ``notes`` says what was assumed about files. ``before`` and ``after`` are as in
    ``ImportSummary``.

    ``kept`` counts the entities that have lost a row, but stay for other rows or sources. In the
    summary of a label or type, ``properties`` counts the changed values of each property, and
    ``retyped`` has the old and the new type of those whose type changes. After a dry run, its
    ``removed_sample`` has up to ten of the entities whose rows are gone, as Cypher patterns.
    """

    added: int = 0
    changed: int = 0
    removed: int = 0
    unchanged: int = 0
    detached: int = 0
    skipped: int = 0
    labels: Mapping[str, RefreshSummary] = field(default_factory=dict, repr=False)
    types: Mapping[str, RefreshSummary] = field(default_factory=dict, repr=False)
    problems: tuple[str, ...] = ()
    notes: tuple[str, ...] = field(default=(), repr=False)
    dry_run: bool = False
    kept: int = 0
    properties: Mapping[str, int] = field(default_factory=dict, repr=False, compare=False)
    retyped: Mapping[str, tuple[str, str]] = field(default_factory=dict, repr=False, compare=False)
    before: str | None = field(default=None, repr=False, compare=False)
    after: str | None = field(default=None, repr=False, compare=False)
    removed_sample: tuple[str, ...] = field(default=(), repr=False, compare=False)

    def __str__(self) -> str:
        lines = [line for name, own in self.labels.items() for line in own._lines(f"(:{name}): ")]
        lines += [line for name, own in self.types.items() for line in own._lines(f"[:{name}]: ")]
        lines = lines or self._lines("")
        if self.detached:
            lines.append(f"other relationships of the removed nodes: {self.detached:,} removed")
        if self.skipped:
            lines.append(f"relationships that lack a node: {self.skipped:,} skipped")
        lines += [f"note: {note}" for note in self.notes]
        if self.problems:
            lines += ["The refresh would be refused:", *self.problems]
        if self.dry_run:
            lines.append("This was a dry run. Nothing was written.")
        return "\n".join(line.translate(CONTROLS) for line in lines)

    def _lines(self, head: str) -> list[str]:
        counts = f"{self.added:,} added, {self.changed:,} changed, {self.removed:,} removed"
        kept = f", {self.kept:,} kept for other rows or sources" if self.kept else ""
        lines = [f"{head}{counts}, {self.unchanged:,} unchanged{kept}"]
        for name, count in self.properties.items():
            types = ", from {} to {}".format(*self.retyped[name]) if name in self.retyped else ""
            lines.append(f"  {name}: {count:,} changed{types}")
        return lines

    def _repr_html_(self) -> str:
        return f"<pre>{escape(str(self))}</pre>"
