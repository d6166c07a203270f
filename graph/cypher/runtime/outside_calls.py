"""Makes each call that has an effect outside the graph happen once.

A write may run its rows in a faster way first, and drop that run. A user's function, a counter or a
procedure cannot be taken back. So a batch ends before such a call. Generated code makes the calls
that running row by row would make, so their results are kept for the run that replaces it.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

from rayft.graph.errors import GraphError
from rayft.graph.storage.reading.accesses import AccessLog


class _MadeCall(NamedTuple):
    call: object
    result: Any
    error: GraphError | None


class OutsideCalls:
    """The calls of one statement that must not be repeated."""

    __slots__ = ("_context", "_made", "_unused", "batch")

    def __init__(self) -> None:
        self.batch: AccessLog | None = None  # the log of the batch that is running
        # While generated code runs: the context of its statement, and the calls that it has made.
        self._context: Any = None
        self._made: list[_MadeCall] | None = None
        self._unused: list[_MadeCall] = []  # the calls of dropped runs, the first one last

    def announce(self) -> None:
        """Raise ``OutOfOrderError`` if a batch is running. An outside effect may then follow."""
        if self.batch is not None:
            raise self.batch.refuse()

    def once(self, call: object, compute: Callable[[Any], Any], context: Any) -> Any:
        """Return ``compute(context)``, or what a dropped run has got for an equal ``call``."""
        self.announce()
        made = self._take_unused(call)
        if made is None:
            try:
                made = _MadeCall(call, compute(self._context or context), None)
            except GraphError as error:
                made = _MadeCall(call, None, error)
        if self._made is not None:
            self._made.append(made)
        if made.error is not None:
            raise made.error
        return made.result

    def _take_unused(self, call: object) -> _MadeCall | None:
        for place in reversed(range(len(self._unused))):
            if self._unused[place].call == call:
                return self._unused.pop(place)
        return None

    @contextmanager
    def kept_if_raised(self, context: Any) -> Iterator[None]:
        """Make the block's calls in ``context``, and keep them for later if the block raises."""
        made: list[_MadeCall] = []
        self._context = context
        self._made = made
        try:
            yield
        except BaseException:
            self._unused += reversed(made)
            raise
        finally:
            self._context = self._made = None
