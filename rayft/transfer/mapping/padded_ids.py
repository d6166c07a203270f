"""Finds the workbook columns of ids that must stay numbers, although they show leading zeros.

The cells ``00517`` and ``517`` of a workbook have the same value. As text and as a number, they
would no longer refer to each other.

A *subject* is a table's normalized name, such as ``("customer",)`` (``names.py``).
"""

from collections.abc import Iterator, Sequence

from rayft.transfer.mapping import names
from rayft.transfer.mapping.drafts import MappingDraft
from rayft.transfer.mapping.graph_types import GraphTypes
from rayft.transfer.mapping.names import NameMatch
from rayft.transfer.mapping.targets import GraphKeys


def padded_numbers(
    drafts: Sequence[MappingDraft], keys: GraphKeys, types: GraphTypes | None
) -> Iterator[tuple[MappingDraft, str]]:
    """Yield the padded columns of ids that are integers in another column, or in the graph."""
    if not any(draft.profile.table.padded_columns for draft in drafts):
        return
    stored: dict[names.Words, str] = {}  # the type of each subject's key in the graph
    if types:
        for key in keys.targets(()):
            if names.is_id_like(key.property):
                stored[key.subject] = types.type_of(key.label, key.property, of_nodes=True)
    for subject in dict.fromkeys([*stored, *(draft.subject for draft in drafts)]):
        ids = [(one, n) for one in drafts for n in one.profile.guesses if _is_id(one, n, subject)]
        in_files = {draft.profile.columns[name].type for draft, name in ids}
        if stored.get(subject) == "long" or (not stored.get(subject) and "long" in in_files):
            yield from ((one, n) for one, n in ids if n in one.profile.table.padded_columns)


def _is_id(draft: MappingDraft, column: str, subject: names.Words) -> bool:
    """Whether a column's name says that it has the ids of a subject's rows."""
    if not names.stem(column):
        return draft.subject == subject and names.is_id_like(column)
    return names.is_id_like(column) and names.likeness(column, subject) >= NameMatch.SUFFIX
