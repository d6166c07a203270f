"""Decides what a user may see of a database's history: its states, authors and graphs.

Metadata can hold anything that a client knows, also data that is hidden. So the commits of another
user are shown only to somebody from whom nothing is hidden, and who could also have seen them in
SHOW TRANSACTIONS or in the captured changes.

A *load* is an import or a refresh. Its many commits are listed as one row.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from functools import reduce
from itertools import groupby
from typing import Any, Final, NamedTuple

from rayft.actors.database.databases.positions import position_of
from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.past.authors import (
    JOB,
    LOAD,
    OPERATION,
    Author,
    client_metadata,
    decode_authors,
    is_followed,
)
from rayft.actors.database.past.pasts import Pasts
from rayft.actors.database.past.states import RetentionWindow, listed_states
from rayft.actors.database.past.undoing import Undoings
from rayft.actors.database.rpc.requests import Request
from rayft.graph.cypher.syntax.literals import shown
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from rayft.graph.storage.store import Root

# The columns user, operation, metadata, connection and commits, if no author may be shown.
_UNKNOWN: Final = (None,) * 5
_CLIENTS_NAMED_MAX: Final = 10
_METADATA_CHARS_MAX: Final = 200


class _ListedState(NamedTuple):
    """A state, or the consecutive states of one load."""

    # The fields are: 0 time, 1 bookmark, 2 previous bookmark (None for the oldest state), 3 nodes,
    # 4 relationships, and 5 and 6 the changes of those two numbers.
    row: tuple[Any, ...]
    authors: list[tuple[Author, int]]
    reverted_by: str | None

    @property
    def load(self) -> object:
        """A value that is equal for the states which only one import or refresh has written."""
        loads = {_load_of(author) for author, _ in self.authors}
        is_load = len(loads) == 1 and None not in loads and self.row[2] is not None
        return (loads, self.reverted_by) if is_load else self.row[1]

    def joined(self, earlier: _ListedState) -> _ListedState:
        """Combine this state with the ``earlier`` one of the same load into one row."""
        changes = map(sum, zip(self.row[5:], earlier.row[5:], strict=True))
        row = *self.row[:2], earlier.row[2], *self.row[3:5], *changes
        commits = sum(count for _, count in (*self.authors, *earlier.authors))
        return _ListedState(row, [(self.authors[0][0], commits)], self.reverted_by)


class PastAccess(NamedTuple):
    """Gives the user of ``request`` access to one database's history. Any thread may use it."""

    window: RetentionWindow
    pasts: Pasts
    guard: PrivilegeGuard
    request: Request
    applied_index: int  # a log index that this server has applied

    def states(self, *, with_authors: bool, with_reverts: bool) -> Iterator[tuple[Any, ...]]:
        """Yield the rows of ``rayft.past.states``: one for each state or load, or each author."""
        for _, states in groupby(self._listed_states(with_reverts), lambda state: state.load):
            row, authors, reverted_by = reduce(_ListedState.joined, states)
            if row[2] and authors and not any(commits for _, commits in authors):
                continue  # a refresh that has only confirmed rows
            authors = authors if with_authors else []
            visible = [pair for pair in authors if self._may_see(pair[0])]
            for author, commits in visible:
                yield *row, *self._author_columns(author), commits, reverted_by
            if not visible or len(visible) < len(authors):
                yield *row, *_UNKNOWN, reverted_by

    def _listed_states(self, with_reverts: bool) -> Iterator[_ListedState]:
        window = self.window
        undoings = Undoings(window)
        for mark, row, encoded in listed_states(window):
            undoer = undoings.visit(mark, encoded).undone_by if with_reverts else None
            reverted_by = None if undoer is None else window.past.bookmark(undoer, window.group)
            yield _ListedState(row, decode_authors(encoded), reverted_by)

    def root_at(self, state: object, present: Root, check: Callable[[], None]) -> Root:
        """Find or build the graph of a state that a client names. Raises ``GraphError``."""
        window = self.window
        self.guard.authorize(self.request, window.record, PrivilegeAction.READ_PAST)
        position = position_of(state)
        if not position.is_index and not window.is_in_time_order:
            position = window.resolved(position)
        position = window.translated(position)
        window.check_position(position, self.applied_index)
        found = self.pasts.build(window.past, position, present, check)
        if found is None:
            raise window.too_old(position)
        window.check_state(found, position)
        return found.root

    def several_clients(self, after: int, until: int, check: Callable[[], None]) -> list[str]:
        """Describe who wrote the states between two log indexes, unless that is one known client.

        Commits are of one client if they have the same user and the same metadata. Without
        metadata, they must have come over one connection.
        """
        authors: Counter[Author] = Counter()
        unknown = 0
        for mark, encoded in self.window.past.history(until):
            if mark.log_index <= after:
                break
            check()
            authors.update(dict(decode_authors(encoded)))
            unknown += not encoded or is_followed(encoded)
        if not unknown and len({_client_of(author) for author in authors}) <= 1:
            return []
        visible = [pair for pair in authors.most_common() if self._may_see(pair[0])]
        lines = [self._describe_client(*pair) for pair in visible[:_CLIENTS_NAMED_MAX]]
        if len(lines) < len(visible):
            lines.append(f"commits of {len(visible) - len(lines):,} further clients")
        if len(visible) < len(authors):
            lines.append("commits whose authors are hidden from this user")
        if unknown:
            lines.append(f"{_with_plural(unknown, 'state')} whose authors were not recorded")
        return lines

    def _may_see(self, author: Author) -> bool:
        guard = self.guard
        request = self.request
        record = self.window.record
        if author.identity and author.identity == guard.identity(request):
            return True
        restrictions = guard.restrictions(request, record)
        if restrictions is not None and restrictions.hides:
            return False
        name = guard.users.name_of(author.identity)
        may_watch = guard.may(request, PrivilegeAction.SHOW_TRANSACTION, record, name)
        return may_watch or guard.may(request, PrivilegeAction.READ_CHANGES, record)

    def _author_columns(self, author: Author) -> tuple[str | None, Any, dict[str, Any], str | None]:
        """The columns ``user``, ``operation``, ``metadata`` and ``connection``."""
        metadata = client_metadata(author.metadata)
        operation = metadata.pop(OPERATION, "ttl" if "rayft.ttl" in metadata else None)
        user = self.guard.users.name_of(author.identity)
        return user or None, operation, metadata, author.connection or None

    def _describe_client(self, author: Author, commits: int) -> str:
        user, operation, metadata, connection = self._author_columns(author)
        parts = [
            _with_plural(commits, "commit") if commits else "confirmed rows",
            operation and f"({operation})",
            user and f"by {shown(user)}",
            f"with the metadata {shown(metadata):.{_METADATA_CHARS_MAX}}" if metadata else "",
            connection and f"over the connection {connection}",
        ]
        return " ".join(filter(None, parts))


def _client_of(author: Author) -> tuple[str, str, str]:
    """A value that is equal for all commits of one client."""
    metadata = client_metadata(author.metadata)
    keys = metadata.keys() - {OPERATION, JOB, LOAD} or metadata.keys() & {JOB}
    own = sorted((key, shown(metadata[key])) for key in keys)
    return author.identity, repr(own), author.connection


def _load_of(author: Author) -> tuple[str, str] | None:
    """The user and job that identify a commit's load; None if it is not of a load."""
    metadata = client_metadata(author.metadata) if LOAD.encode() in author.metadata else {}
    return (author.identity, shown(metadata.get(JOB))) if LOAD in metadata else None


def _with_plural(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'s' * (count != 1)}"
