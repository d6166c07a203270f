"""Finds the secondary ids of a table, to which a column may refer instead of the table's key.

Besides its key, a table may have a *second id*, such as ``archive_film_id``. Both count from 1, so
the values of one fit the other, and both are named after the table. A join of the two would give a
plausible graph in which every relationship is wrong.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from rayft.transfer.mapping import names
from rayft.transfer.mapping.evidence import Evidence
from rayft.transfer.mapping.names import NameMatch
from rayft.transfer.mapping.targets import GraphKeys, Target

_SHARE_MIN: Final = 0.5  # the least fraction of a column's values that a second id must contain


def with_second_ids(
    evidence: Evidence, targets: Sequence[Target], graph: GraphKeys
) -> list[Target]:
    """Return the targets for one column, with second ids in place of the keys of their tables.

    A second id replaces a key if the column is named after it, and the column's values fit it.
    """
    found = []
    for target in targets:
        found += _key_or_second_ids(evidence, target, targets, graph)
    return found


def _key_or_second_ids(
    evidence: Evidence, key: Target, targets: Sequence[Target], graph: GraphKeys
) -> list[Target]:
    """Return the second ids of a key's table that the column fits, or else the key itself."""
    second_ids = []
    if key.is_key:
        named = _named_second_ids(evidence, key, graph)
        # A foreign key is unique too, if two tables are one-to-one.
        second_ids = [one for one in named if not _names_other_table(one, targets)]
    if not second_ids:
        return [replace(key, has_second_id=False)]
    # ``film_id`` names the key of the films just as well as a second id, so the values decide.
    names_key_too = evidence.naming(key) == NameMatch.EXACT
    share_min = max(evidence.share(key), _SHARE_MIN) if names_key_too else _SHARE_MIN
    fitting = [one for one in second_ids if evidence.share(one) >= share_min]
    return fitting or [replace(key, has_second_id=not names_key_too)]


def _named_second_ids(evidence: Evidence, key: Target, graph: GraphKeys) -> Iterator[Target]:
    """Yield the unique id columns of a key's table that have the name of the examined column.

    The examined column's name may also include the name of that table.
    """
    column_words = sorted(names.words(evidence.name))
    names_table = set(key.subject) <= set(column_words) or evidence.naming(key) > NameMatch.NONE
    names_key = column_words == sorted(names.words(key.property))
    if evidence.is_own(key) or not names_table or names_key:
        return
    for name in graph.property_names(key):
        words = names.words(name)
        has_same_name = column_words in (sorted(words), sorted((*words, *key.subject)))
        if name == key.property or not has_same_name:
            continue
        if not names.is_id_like(name) or names.relates_rows(name, key.subject):
            continue
        second_id = key.beside(name)
        if not graph.has_repeats(second_id):
            yield replace(second_id, is_second_id=True)


def _names_other_table(second_id: Target, targets: Sequence[Target]) -> bool:
    """Whether an id column's name matches another table better than its own table."""
    own_match = max(names.likeness(second_id.property, second_id.subject), NameMatch.PARTIAL)
    return any(names.likeness(second_id.property, one.subject) > own_match for one in targets)
