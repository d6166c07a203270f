"""Makes each call that has an effect outside the graph happen exactly once.

A write may first try a faster way to run its rows, and then undo that run and repeat it row by row.
But a call of a user's function, which might send an email, cannot be undone. The two faster ways
handle this differently:

* A *batch* writes many rows together. ``announce`` abandons it before any such call is made.
* *Generated code* makes the same calls as a run row by row. If it is abandoned, ``kept_if_raised``
  keeps their results, and ``once`` returns those to the repeated run instead of calling again.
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
        """Remove and return the earliest call of an abandoned run that equals ``call``."""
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
