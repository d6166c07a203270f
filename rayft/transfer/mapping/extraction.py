"""Finds nodes in a denormalized table: a repeating id, and the columns that depend on it.

A sheet of order lines repeats each customer's id and name. The name *depends* on the id if rows
with the same id have the same name (a functional dependency). Such nodes are only suggested to the
user, who can accept them with ``--extract``.
"""

from collections.abc import Collection
from typing import Final

from rayft.option_spelling import option
from rayft.transfer.entities import FileProblem
from rayft.transfer.mapping import names
from rayft.transfer.mapping.drafts import KEY_NAMES, MappingDraft
from rayft.transfer.mapping.model import Reference
from rayft.transfer.questions import Choice

# The highest fraction of distinct values in a candidate id column. An id that hardly repeats
# determines every other column by chance.
_DISTINCT_SHARE_MAX: Final = 0.8
# If fewer rows than this repeat an id, a dependency may be chance. It then counts only if the
# column is named after the id.
_REPEATS_MIN: Final = 20
_IDS_MAX: Final = 12  # the most id columns to try; each is compared with all columns


def extract_nodes(
    draft: MappingDraft, chosen: dict[str, str], taken: Collection[str]
) -> list[Choice]:
    """Add a node-creating reference for each ``--extract`` column, and suggest further ones.

    ``chosen`` maps the columns of ``--extract`` to their labels, which may be empty. ``taken`` has
    the labels of the import's tables; choosing one of them raises ``FileProblem``.
    """
    profile = draft.profile
    table = draft.profile.table
    referring = {name for one in draft.references.values() for name in one.columns}
    ids = [
        name
        for name in draft.id_columns
        if name not in referring
        and (names.is_id_like(name) or names.words(name) in KEY_NAMES)
        and names.stem(name)
        and 0 < profile.distinct_share(name) <= _DISTINCT_SHARE_MAX
    ]
    ids = list(dict.fromkeys([*chosen, *ids[:_IDS_MAX]]))
    # Columns that clearly refer to a node never become properties of another extracted node. A
    # postal code may belong to a customer, but a customer id does not belong to an order.
    own = {name for name in ids if name in chosen or names.is_pointer(name)}
    free = [name for name in draft.plain_columns if name not in {*own, *referring, *draft.key}]
    owners = {name: _owner(draft, name, ids, own) for name in free}
    offers = []
    for name in ids:
        label = chosen.get(name) or names.label_of_column(name, draft.graph_labels)
        columns = tuple(column for column in free if owners[column] == name)
        if name in chosen:
            if label in taken:
                raise FileProblem(
                    f"{option('extract')}: the rows of a table are imported as nodes :{label} "
                    f"already. Name another label with {option('extract', f'{name}=LABEL')}, or "
                    f"refer to those nodes with {option('reference')}"
                )
            key = profile.columns[name].name
            kind = names.reference_type(name, names.words(label))
            draft.references[name] = Reference(
                (name,), label, (key,), type=kind, create=True, properties=columns
            )
        elif label not in taken and (columns or name in own):
            count = len(profile.values(name))
            meaning = f"make {count:,} nodes :{label} of {', '.join((name, *columns))}"
            offers.append(Choice(meaning, (("extract", f"{table.name}.{name}"),)))
    return offers


def _owner(draft: MappingDraft, column: str, ids: list[str], certain: set[str]) -> str:
    """Return the id column on which ``column`` functionally depends, or "" if there is none.

    If there are several, an id that the column is named after comes first, then one in ``certain``,
    then the one with the fewest distinct values: a customer's city depends on the order id, too,
    but belongs to the customer.
    """
    profile = draft.profile
    ranked = []
    for name in ids:
        stem = names.stem(name)
        share = profile.distinct_share(name)
        is_named = bool(stem) and names.words(column)[: len(stem)] == stem
        is_proven = (1 - share) * profile.table.row_count >= _REPEATS_MIN
        is_likely = name != column and (is_named or is_proven) and profile.determines(name, column)
        if is_likely and (is_named or len(profile.values(column)) > 1):
            ranked.append((not is_named, name not in certain, share, name))
    return min(ranked)[-1] if ranked else ""
