"""Finds the changes of a refresh that rest on a guess, and asks the user about them.

There are two such guesses: that a file is the table whose label it has got, and that a column is
its key. For example, the row ``1,20`` of ``payments.csv`` may correct yesterday's ``1,10``, or be
another payment of the same customer.
"""

from collections.abc import Sequence

from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.syntax.literals import literal
from rayft.graph.storage.base.names import PART
from rayft.graph.values.vector import IntArray
from rayft.transfer.later_loads.repetition import KeyEffect, key_question
from rayft.transfer.later_loads.table_identity import same_label_questions
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.questions import Question
from rayft.transfer.refresh.difference import Difference
from rayft.transfer.refresh.stored import ids_where, joined_ids


def guess_questions(
    database: JobHandle, tables: Sequence[MappedTable], difference: Difference
) -> list[Question]:
    """Return the questions about tables' identities, or else those about their keys."""

    def changes_graph(mapped: MappedTable) -> bool:
        mapping = mapped.mapping
        groups = difference.types if mapping.ends else difference.labels
        changes = groups.get("".join(mapping.labels[:1]) or mapping.type)
        counts = changes.summary() if changes else None
        return bool(counts and (counts.changed or counts.removed or counts.kept))

    if questions := same_label_questions(database, tables, changes_graph):
        return questions
    for mapped in tables:
        if mapped.table.has_guessed_key and mapped.mapping.labels:
            nodes = _with_other_data(database, mapped, difference)
            if len(nodes):
                label = mapped.mapping.labels[0]
                text = (
                    f"{mapped.table.origin} would change {len(nodes):,} nodes :{label} that have "
                    "data from elsewhere, and not replace them"
                )
                questions.append(key_question(database, mapped.batch_table, KeyEffect(label, text)))
    return questions


def _with_other_data(database: JobHandle, mapped: MappedTable, difference: Difference) -> IntArray:
    """The nodes that a table's rows would overwrite, and that have more than the input gives.

    Any other node ends up the same, whether its row updates it or replaces it.
    """
    mapping = mapped.mapping
    columns = [mapping.column(name).name for name in mapping.own_columns(mapped.table.header)]
    # Neither a new column nor a shifted row number overwrites anything.
    compared = [*{*columns} - mapped.row_numbers() - mapped.new_properties(columns)]
    if {*mapping.key_properties} <= mapped.row_numbers():
        return joined_ids([])  # such a key finds no nodes
    groups = difference.labels[mapping.labels[0]].rows
    overwritten = joined_ids([rows.ids[rows.changed_in(compared)] for rows in groups])
    foreign_keys = [key for one in mapping.references for key in mapped.fallback_properties(one)]
    has_other_data = (
        f"(any(key IN keys(x) WHERE NOT key IN {literal([*columns, *foreign_keys, PART])}) "
        f"OR any(label IN labels(x) WHERE NOT label IN {literal([*mapping.labels])}) "
        f"OR EXISTS {{ (x)-[r]-() WHERE NOT type(r) IN {literal([*difference.types])} }})"
    )
    return ids_where(database, overwritten, has_other_data)
