"""Finds the other numberings that the rows of a target may have.

Besides its key, a table may have a *second id*, such as ``archive_film_id``. Both count from 1, so
the values of one fit the other, and both are named after the table. A join of the two would give a
plausible graph in which every relationship is wrong.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from rayft.transfer.mapping import names
from rayft.transfer.mapping.evidence import Evidence
from rayft.transfer.mapping.targets import GraphKeys, Target


def with_second_ids(
    evidence: Evidence, targets: Sequence[Target], graph: GraphKeys
) -> list[Target]:
    """Replace each key by the second id that a column is named after, if the values fit that."""
    found = []
    for key in targets:
        seconds = list(_second_ids(evidence, key, graph)) if key.is_key else []
        # A foreign key is unique too, if two tables are one-to-one.
        seconds = [second for second in seconds if not _names_other_table(second, targets)]
        # ``film_id`` names the key of the films just as well as a second id, so the values decide.
        is_plain = bool(seconds) and evidence.naming(key) == 3
        share_min = max(evidence.share(key), 0.5) if is_plain else 0.5
        fitting = [second for second in seconds if evidence.share(second) >= share_min]
        found += fitting or [replace(key, has_second_id=bool(seconds) and not is_plain)]
    return found


def _second_ids(evidence: Evidence, key: Target, graph: GraphKeys) -> Iterator[Target]:
    """Yield the unique columns of another table that a column names, together with that table."""
    wanted = sorted(names.words(evidence.name))
    names_table = set(key.subject) <= set(wanted) or evidence.naming(key) > 0
    if evidence.is_own(key) or not names_table or wanted == sorted(names.words(key.property)):
        return
    for name in graph.property_names(key):
        words = names.words(name)
        if (
            name == key.property
            or wanted not in (sorted(words), sorted((*words, *key.subject)))
            or not names.is_id_like(name)
            or names.relates_rows(name, key.subject)
        ):
            continue
        if not graph.has_repeats(second := key.beside(name)):
            yield replace(second, is_second_id=True)


def _names_other_table(second: Target, targets: Sequence[Target]) -> bool:
    own = max(names.likeness(second.property, second.subject), 1)
    return any(names.likeness(second.property, target.subject) > own for target in targets)
