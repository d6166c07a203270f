"""The ``refresh_*`` methods of ``Database``, which make the graph equal to frames or files.

A refresh compares the source's rows with the graph, and writes only the difference. This module has
the public signatures and their documentation. ``bulk/frame_import.py`` and ``bulk/file_import.py``
prepare the input, and ``transfer/refresh/`` does the work.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, cast

from rayft._lazy_modules import LazyModule
from rayft.client.awaitable_methods import awaitable
from rayft.transfer.refresh.summary import REMOVED_FRACTION_MAX, RefreshSummary

if TYPE_CHECKING:
    from rayft.handle.bulk import file_import, frame_import
    from rayft.handle.database import Database
    from rayft.transfer.refresh import difference as refresh
else:
    file_import = LazyModule("rayft.handle.bulk.file_import")
    frame_import = LazyModule("rayft.handle.bulk.frame_import")
    refresh = LazyModule("rayft.transfer.refresh.difference")


# Identifies the node at one end of a relationship: (label, key). The key is a column name, a list
# of column names, or a mapping from properties to columns.
End = tuple[str, str | Sequence[str] | Mapping[str, str]]


class RefreshMethods:
    """The mixin of ``Database`` with the ``refresh_*`` methods."""

    def refresh_nodes(
        self,
        frame: Any,
        label: str | Sequence[str],
        *,
        key: str | Sequence[str],
        dry_run: bool = False,
        max_removed: float = REMOVED_FRACTION_MAX,
        keep_nodes: bool = False,
        part: str = "",
        unclaimed: Literal["", "take", "leave"] = "",
    ) -> RefreshSummary:
        """Make the nodes of a label equal to the rows of a frame, by writing only the difference.

        ::

            print(db.refresh_nodes(airports, "Airport", key="code"))

        A node that is missing from the frame is deleted, with its relationships. A missing value
        removes its property, and properties for which the frame has no column stay. A refresh is
        several transactions, with the deletions last; to make it atomic, run it in a ``branch`` and
        merge that.

        Args:
            frame, label, key: as for ``import_nodes``. With several labels, the first one selects
                the nodes to refresh: ``["Person", "Pilot"]`` deletes every ``Person`` that is not
                in the frame.
            dry_run: only report what would be done.
            max_removed: the maximum fraction of the label's nodes that may be deleted; 1 allows
                all.
            keep_nodes: a node that is missing from the frame is not deleted, and only loses the
                first label. With ``["Pilot", "Person"]``, a former pilot stays a person, and an
                existing person can become a pilot.
            part: only what this part has loaded is compared and deleted.
            unclaimed: ``"take"`` facts whose source is not known for the frame's, or ``"leave"``
                them. By default they stop the refresh.

        Raises:
            FrameError: a row is invalid or violates a constraint, or ``max_removed`` would be
                exceeded. In these cases nothing was written. It is also raised if the database
                refuses a write; the message then says what was written.
            QueryError, NotReachable: a part may have been written. Repeat the call to finish.
        """
        options = refresh.RefreshOptions(
            dry_run, max_removed, keep_nodes=keep_nodes, unclaimed=unclaimed
        )
        return frame_import.refresh_nodes(cast("Database", self), frame, label, key, options, part)

    def refresh_relationships(
        self,
        frame: Any,
        type: str,
        *,
        start: End,
        end: End,
        key: str | Sequence[str] | None = None,
        missing_nodes: Literal["raise", "create", "skip"] = "raise",
        dry_run: bool = False,
        max_removed: float = REMOVED_FRACTION_MAX,
        part: str = "",
        unclaimed: Literal["", "take", "leave"] = "",
    ) -> RefreshSummary:
        """Make the relationships of a type between two labels equal to the rows of a frame.

        Args:
            frame, start, end, missing_nodes: as for ``import_relationships``.
            key: the columns that tell the relationships between two nodes apart. Without a key, a
                row updates the most similar relationship that no other row matches exactly.
            dry_run, max_removed, part, unclaimed: as for ``refresh_nodes``. That method also
                describes the exceptions, and which properties are kept.
        """
        options = refresh.RefreshOptions(dry_run, max_removed, unclaimed=unclaimed)
        return frame_import.refresh_relationships(
            cast("Database", self), frame, type, (start, end), key, missing_nodes, options, part
        )

    def refresh_files(
        self,
        *paths: str | os.PathLike[str],
        dry_run: bool = False,
        max_removed: float = REMOVED_FRACTION_MAX,
        skip_missing_nodes: bool = False,
        keep_nodes: bool = False,
        **options: Any,
    ) -> RefreshSummary:
        """Synchronize the graph with the tables in files, as ``rayft import --refresh`` does.

        Args:
            dry_run, max_removed, keep_nodes: as for ``refresh_nodes``. That method also describes
                the exceptions, and which properties are kept.
            skip_missing_nodes: skip relationships whose start or end node does not exist. By
                default such a row stops the refresh.
            options: the options of ``import_files`` for parsing the files and mapping them to the
                graph, and ``part`` and ``unclaimed``.
        """
        options |= {"dry_run": dry_run, "max_removed": max_removed, "keep_nodes": keep_nodes}
        options["skip_missing_nodes"] = skip_missing_nodes
        return file_import.refresh_files(cast("Database", self), paths, options)

    arefresh_nodes = awaitable(refresh_nodes)
    arefresh_relationships = awaitable(refresh_relationships)
    arefresh_files = awaitable(refresh_files)
