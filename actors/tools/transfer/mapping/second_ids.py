"""Checks a guessed reference against the other numberings that its target's rows may have.

Besides its key, a table may have a *second id*, such as ``archive_film_id``. Both count from 1, so
the values of one fit the other, and both are named after the table. A join of the two would give a
plausible graph in which every relationship is wrong.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from rayft.actors.tools.transfer.mapping import names
from rayft.actors.tools.transfer.mapping.targets import Evidence, GraphKeys, Target, TargetVerdict

__all__ = ["reviewed"]

# Integer keys that use less than this fraction of their range are not matched by chance.
_DENSITY_MAX: Final = 0.01


def reviewed(
    verdict: TargetVerdict, evidence: Evidence, targets: Sequence[Target], graph: GraphKeys
) -> TargetVerdict:
    """Redirect a verdict to the second id that its column is named after, or doubt it."""
    chosen = verdict.target
    keys = [key for key in ([chosen] if chosen else targets) if key.is_key]
    seconds = [second for key in keys for second in _second_ids(evidence, key, graph)]
    # A foreign key is unique too, if two tables are one-to-one.
    seconds = [second for second in seconds if not _names_other_table(second, targets)]
    # ``film_id`` names the key of the films just as well as a second id, so the values decide.
    is_plain = chosen is not None and evidence.naming(chosen) == 3
    share_min = evidence.share(chosen) if chosen and is_plain else 0.5
    fitting = [second for second in seconds if evidence.share(second) >= share_min]
    if len(fitting) == 1:
        return TargetVerdict(fitting[0])
    if chosen is None or not _may_fit_by_chance(evidence, chosen):
        return verdict
    own_words = (*chosen.subject, *names.words(chosen.property))
    if (
        (seconds and not is_plain)
        or names.is_of_other_system(evidence.name, own_words)
        or _is_own_id(evidence, chosen)
    ):
        return TargetVerdict(doubted=chosen)
    return verdict


def _second_ids(evidence: Evidence, key: Target, graph: GraphKeys) -> Iterator[Target]:
    """Yield the unique columns of another table that a column names, together with that table."""
    wanted = sorted(names.words(evidence.name))
    names_table = set(key.subject) <= set(wanted) or evidence.naming(key) > 0
    if evidence.is_own(key) or not names_table or wanted == sorted(names.words(key.property)):
        return
    tables = [profile for profile, _ in key.columns]
    stored = [column.name for table in tables[:1] for column in table.columns.values()]
    for name in stored or graph.properties.get(key.label, []):
        words = names.words(name)
        if (
            name == key.property
            or wanted not in (sorted(words), sorted((*words, *key.subject)))
            or not names.is_id_like(name)
            or names.relates_rows(name, key.subject)
        ):
            continue
        columns = tuple((t, n) for t in tables for n, c in t.columns.items() if c.name == name)
        repeats = [table.has_repeats(column) for table, column in columns]
        if not any(repeats or [graph.has_repeats(key.label, name)]):
            yield Target(key.label, name, key.subject, columns, is_key=False)


def _names_other_table(second: Target, targets: Sequence[Target]) -> bool:
    own = max(names.likeness(second.property, second.subject), 1)
    return any(names.likeness(second.property, target.subject) > own for target in targets)


def _is_own_id(evidence: Evidence, target: Target) -> bool:
    """Whether a column that seems to refer to its own table may be a second id of its rows."""
    return (
        evidence.is_own(target)
        and not names.relates_rows(evidence.name, target.subject)
        and not evidence.profile.has_repeats(evidence.column)
    )


def _may_fit_by_chance(evidence: Evidence, target: Target) -> bool:
    """Whether a target's ids are a counter, perhaps with a prefix, as in ``F001``."""
    texts = [text for table, name in target.columns for text in table.samples[name]]
    if not texts:
        return not evidence.is_distinctive
    prefixes = {text.rstrip("0123456789") for text in texts}
    digits = [text.removeprefix(min(prefixes)) for text in texts]
    if len(prefixes) > 1 or not all(0 < len(text) < 20 for text in digits):
        return not evidence.is_distinctive
    numbers = list(map(int, digits))
    row_count = sum(table.table.row_count for table, _ in target.columns)
    return row_count >= _DENSITY_MAX * (max(numbers) - min(numbers))
