"""``TableRefresh``: makes the graph equal to a snapshot of the followed tables.

A session uses it for the first import, and whenever the stream cannot continue. It runs the
comparison of ``transfer/refresh/``, and repeats it without the rows that the last attempt found to
be bad. Those rows become dead letters.

Most bad rows are found before anything is written. If the servers still refuse the writes, as a
trigger may, the rows are written in batches, and each refused batch is bisected until its bad rows
are found.

A *dead letter* is a row that the subscriber reports instead of applying it, and a ``Refusal`` is
its reason. A ``Difference`` lists the writes that make the graph equal to the tables. Rows are
identified by their table's *origin* (its name in messages) and their *line* (their number in the
copy).
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

import numpy as np

from rayft.client.errors import QueryError
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.values.vector import IntArray
from rayft.transfer.checked_writes import confirm
from rayft.transfer.entities import FileProblem, Origin
from rayft.transfer.existing import Existing
from rayft.transfer.follow.applier import Applier
from rayft.transfer.follow.dead_letters import Place, Refusal
from rayft.transfer.follow.followed_table import sql_table
from rayft.transfer.follow.node_changes import NodeChanges
from rayft.transfer.follow.position import FencedGraph
from rayft.transfer.follow.relationship_changes import RelationshipChanges
from rayft.transfer.follow.screening import refusal_for
from rayft.transfer.importer import OF_ROWS
from rayft.transfer.loads import ImportStopped, first_reason
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.refresh.comparison import TableComparison
from rayft.transfer.refresh.difference import (
    Difference,
    Following,
    FormerKey,
    Handovers,
    RefreshChanges,
    RefreshOptions,
    RefreshRows,
)
from rayft.transfer.refresh.objections import too_many_removed
from rayft.transfer.refresh.run import before_writing
from rayft.transfer.refresh.stored import joined_ids
from rayft.transfer.refresh.summary import RefreshSummary
from rayft.transfer.refresh.writer import DifferenceWriter

_OF_ROWS: Final = (*OF_ROWS, "Neo.ClientError.Transaction.TransactionHookFailed")
# A refused row's entity keeps its old unique values, which can make further rows fail. So the
# comparison is repeated, at most this often.
_COMPARISONS_MAX: Final = 10
_ATTEMPTS_MAX: Final = 4  # nodes are written in batches first, and then relationships
_BATCH_ROWS: Final = 2_000
_REFUSED_ROWS_MAX: Final = 1_000  # beyond this, the servers refuse more than single rows
# The dead letter of a row that is written, except for its values for the node that it refers to.
_PARTLY_WRITTEN: Final = Refusal(
    "another row has other values for the node it refers to", is_written=True
)


def _may_be_caused_by_rows(error: Exception) -> bool:
    """Whether an error may be caused by the data of some rows, so that bisecting can help."""
    return not isinstance(error, QueryError) or error.code.startswith(_OF_ROWS)


class TableRefresh:
    """One refresh of the followed tables: call ``compare``, and then ``write``.

    ``former_keys`` is as in ``Following``. ``check`` is called often, and may raise to stop the
    refresh.
    """

    def __init__(
        self,
        graph: FencedGraph,
        applier: Applier,
        former_keys: Mapping[str, FormerKey],
        check: Callable[[], None],
        *,
        has_filled: bool,
    ) -> None:
        self._graph = graph
        self._applier = applier
        self._check = check
        self._former_keys = former_keys
        self._has_filled = has_filled
        self._tables = list(applier.screens)
        # The refused rows of each table, by its origin and their lines.
        self._refused: dict[str, dict[int, Refusal]] = defaultdict(dict)
        for mapped, screen in applier.screens.items():
            self._refused[mapped.table.origin] |= screen.refusals(mapped.table)
        self._following: Following  # the settings and findings of the last comparison
        self._comparison: TableComparison

    def compare(self, options: RefreshOptions) -> Difference:
        """Find the difference between the tables and the graph, without writing.

        Raises ``FileProblem`` if too much would be removed.
        """
        with before_writing():
            for _ in range(_COMPARISONS_MAX):
                difference = self._compare_once()
                if not self._refuse_bad_rows(difference):
                    break
            if problems := list(too_many_removed(difference, options)):
                raise FileProblem("\n".join(problems))
            if difference.bad_rows.skipped_count:
                raise FileProblem(str(difference.bad_rows.skipped[0]))
        return difference

    def write(
        self, difference: Difference, options: RefreshOptions, stored: Mapping[str, Any]
    ) -> RefreshSummary:
        """Write a difference, and finally the fields ``stored`` of the ``StoredPosition``."""
        attempts = 0
        while True:
            try:
                self._write(difference, stored)
                return difference.summary()
            except (GraphError, QueryError) as error:
                attempts += 1
                # Some writes may have been committed, so compare again before each further attempt.
                may_retry = _may_be_caused_by_rows(error) and attempts < _ATTEMPTS_MAX
                if not (may_retry and self._write_in_batches(self.compare(options))):
                    raise ImportStopped(
                        f"{first_reason(error)}. The refresh stopped, and its earlier writes stay. "
                        "Remove the cause and start the subscriber again."
                    ) from None
            difference = self.compare(options)

    def _compare_once(self) -> Difference:
        """Compare the graph with the tables, without their refused rows."""
        tables = [
            one.with_table(sql_table(one).with_lines(lines, inverted=True)) if lines else one
            for one in self._tables
            for lines in [self._refused[one.table.origin]]
        ]
        # The entities of refused rows must not be removed, although the input lacks their rows.
        kept = [pair for one in self._tables for pair in self._entities_of_refused(one)]
        nodes, relationships = (joined_ids([pair[side] for pair in kept]) for side in (0, 1))
        self._following = Following(self._has_filled, self._former_keys, nodes, relationships)
        self._comparison = TableComparison(
            self._graph,
            tables,
            lambda rows: self._check(),
            RefreshOptions(skip_missing_nodes=True, unclaimed="leave"),
            self._following,
        )
        return self._comparison.run(tracks_ids=True)

    def _entities_of_refused(self, mapped: MappedTable) -> Iterator[tuple[IntArray, IntArray]]:
        """Yield the nodes and relationships that the graph has for a table's refused rows."""
        names = self._applier.screens[mapped].names
        mapping = mapped.mapping
        refused = self._refused[mapped.table.origin]
        lines = [line for line, one in refused.items() if not (one.needs_refresh or one.is_written)]
        if not lines or names.is_whole_row:
            return
        rows = sql_table(mapped).with_lines(lines)
        columns = {n: mapping.column(n) for n in rows.header}
        # Convert only the columns that identify a row, since the others may have the bad value.
        columns |= {n: replace(columns[n], name="") for n in columns if n not in names.columns}
        lookup = RelationshipChanges(self._graph, NodeChanges(self._graph), is_stream=False)
        if mapping.ends:
            named = MappedTable(rows, replace(mapping, columns=columns))
            stored = [ids[ids >= 0] for _, ids in lookup.of_rows(named, names.columns)]
            yield np.arange(0), joined_ids(stored)
            return
        links = list(mapping.links())
        for batch in MappedTable(rows, replace(mapping, references=(), columns=columns)).nodes():
            nodes = Existing(self._graph).nodes_with(batch.keys[0]) if len(batch) else np.arange(0)
            nodes = nodes[nodes >= 0]
            own = (lookup.at_nodes(link, link.ends.index(None), nodes.tolist()) for link in links)
            yield nodes, np.array([one for some in own for one in some], np.int64)

    def _refuse(self, origin: Origin, refusal: Refusal) -> None:
        self._refused[origin.file].setdefault(origin.line, refusal)

    def _refuse_bad_rows(self, difference: Difference) -> bool:
        """Refuse the rows that a comparison has found to be bad. Returns whether there are any."""
        count = sum(map(len, self._refused.values()))
        for row in self._following.bad_rows:
            if not row.is_reference:
                self._refuse(row.origin, Refusal(row.reason, needs_refresh=True))
        mappings = {one.table.origin: one.mapping for one in self._tables}
        for of_nodes in (True, False):
            broken = {
                v.entity: v for v in difference.violations if v.constraint.of_nodes == of_nodes
            }
            origins = self._comparison.origins([*broken], of_nodes=of_nodes) if broken else {}
            for entity, origin in origins.items():
                self._refuse(origin, refusal_for(broken[entity], mappings[origin.file]))
        return sum(map(len, self._refused.values())) > count

    def _write(self, difference: Difference, stored: Mapping[str, Any]) -> None:
        """Write a difference, and store the position and the summary of the dead letters last."""
        graph = self._graph
        dead_letters = self._applier.dead_letters
        dead_letters.roll_back()
        self._record_dead_letters()
        with graph.writing(is_atomic=False):
            confirm(graph, difference.confirmations, "confirm")
            writer = DifferenceWriter(graph, difference)
            writer.write_nodes()
            writer.write_relationships()
            writer.remove()
            dead_letters.prepare(stored["position"], writer.in_graph)
            graph.store(**stored, **dead_letters.stored_changes())
        dead_letters.commit()
        dead_letters.ignore_free_values(graph)

    def _record_dead_letters(self) -> None:
        """Add the refused rows and the last comparison's unlinked relationships as dead letters."""
        dead_letters = self._applier.dead_letters
        following = self._following
        for mapped, screen in self._applier.screens.items():
            origin = mapped.table.origin
            lines = (row.origin.line for row in following.bad_rows if row.origin.file == origin)
            if refused := dict.fromkeys(lines, _PARTLY_WRITTEN) | self._refused[origin]:
                rows = sql_table(mapped).with_lines(refused)
                for line, name in screen.names.of_table(rows).items():
                    dead_letters.add(Place(screen.names, name), refused[line])
            # Add the unlinked relationships of this table: its rows if those are relationships, and
            # otherwise its foreign keys.
            types = {link.type for link in mapped.mapping.links()}
            for batch in following.unlinked:
                is_own = batch.file == origin and batch.names[0][0] in types
                if is_own and bool(mapped.mapping.ends) == (batch.own_end is None):
                    dead_letters.add_unlinked(screen.names, batch)

    def _write_in_batches(self, difference: Difference) -> bool:
        """Write the new and changed nodes, or else relationships, and refuse those that fail.

        Returns whether there were any.
        """
        for of_nodes in (True, False):
            groups = [
                rows for rows in difference.rows(of_nodes=of_nodes) if len(_rows_to_write(rows))
            ]
            refused: dict[int, Refusal] = {}
            for rows in groups:
                numbers = _rows_to_write(rows)
                for start in range(0, len(numbers), _BATCH_ROWS):
                    part = rows.take(numbers[start : start + _BATCH_ROWS])
                    self._write_halves(difference, part, refused)
            origins = self._comparison.origins([*refused], of_nodes=of_nodes)
            for entity, origin in origins.items():
                self._refuse(origin, refused[entity])
            if groups:
                return len(refused) <= _REFUSED_ROWS_MAX
        return False

    def _write_halves(
        self, whole: Difference, rows: RefreshRows, refused: dict[int, Refusal]
    ) -> None:
        """Write some rows. If the servers refuse them, bisect them to find the bad ones."""
        if len(refused) > _REFUSED_ROWS_MAX:
            return
        # Build a difference that has only these rows, as nodes or as relationships.
        count = sum(changes.row_count for changes in whole.labels.values())
        changes = {"": RefreshChanges(count, rows=[rows])}
        part = Difference({} if rows.ends else changes, changes if rows.ends else {})
        # The rows may need unique values of entities that are to be deleted.
        part.node_handovers = Handovers(whole.node_handovers.deleted)
        part.relationship_handovers = Handovers(whole.relationship_handovers.deleted)
        try:
            with self._graph.writing():
                writer = DifferenceWriter(self._graph, part)
                writer.write_nodes()
                writer.write_relationships()
        except (GraphError, QueryError) as error:
            if not _may_be_caused_by_rows(error):
                raise
            if len(rows.ids) == 1:
                refused[rows.ids.item()] = Refusal(first_reason(error))
            elif len(rows.ids) > 1:
                for half in np.array_split(np.arange(len(rows.ids)), 2):
                    self._write_halves(whole, rows.take(half), refused)


def _rows_to_write(rows: RefreshRows) -> IntArray:
    """Return the indexes of the rows that add or change an entity."""
    return distinct(np.concatenate([rows.added, rows.changed]))
