"""PROFILE: rows, time and memory of each operator, measured while the statement runs.

Operators are generators that pull from one another. The profile keeps a stack of the operators that
have been called and have not yet yielded, and attributes time and memory to the top one. So an
operator's figures exclude those of its inputs.

An operator's memory is the peak of its charges to the budget. Rows in transit do not count.
"""

from collections.abc import Callable, Iterator

from msgspec import Struct

from rayft.graph.cypher.plan import Plan
from rayft.graph.cypher.runtime.budget import Budget, QueryLimits
from rayft.graph.cypher.runtime.temporary_files import TemporaryFile
from rayft.graph.values.vector import Chunk


class Measured(Struct):
    """The PROFILE figures of one operator. ``seconds`` stays 0 if the engine has no clock."""

    rows: int = 0
    seconds: float = 0.0
    held_bytes: int = 0
    peak_bytes: int = 0
    spilled_bytes: int = 0  # written to temporary files


class Profile:
    """The measurements of one run, keyed by operator number."""

    __slots__ = ("_at_work", "_clock", "_since", "morsels", "operators", "plan")

    def __init__(self, clock: Callable[[], float] | None) -> None:
        self.operators: dict[int, Measured] = {}
        # ``plan`` is the parallel plan, if one has run. ``morsels`` has the processor seconds of
        # the morsels, keyed by Gather operator and worker. The worker "" is the statement's own
        # thread.
        self.plan: Plan | None = None
        self.morsels: dict[int, dict[str, list[float]]] = {}
        self._clock = clock
        self._at_work: list[Measured] = []
        self._since = 0.0

    @property
    def timed(self) -> bool:
        return self._clock is not None

    def watch(self, number: int, chunks: Iterator[Chunk]) -> Iterator[Chunk]:
        """Pass on the chunks of operator ``number``, and record its rows and time."""
        measured = self.operators.setdefault(number, Measured())
        while True:
            self._switch_operator()
            self._at_work.append(measured)
            try:
                chunk = next(chunks, None)
            finally:
                self._switch_operator()
                self._at_work.pop()
            if chunk is None:
                return
            measured.rows += chunk.length
            yield chunk

    def savepoint(self) -> Callable[[], None]:
        """Return a function that forgets the rows that are counted from now on. Times stay."""
        rows = {number: measured.rows for number, measured in self.operators.items()}

        def go_back() -> None:
            for number, measured in self.operators.items():
                measured.rows = rows.get(number, 0)

        return go_back

    def begin(self, plan: Plan | None) -> None:
        """Reset the measurements for a run of a parallel ``plan``, or of the serial plan (None)."""
        self.plan = plan
        self.operators = {}
        self.morsels = {}

    def add_morsel(self, gather: int, worker: str, seconds: float) -> None:
        self.morsels.setdefault(gather, {}).setdefault(worker, []).append(seconds)

    def add(self, morsel: dict[int, Measured], first: int) -> None:
        """Add a parallel morsel's measurements, offsetting its operator numbers by ``first``."""
        for number, more in morsel.items():
            measured = self.operators.setdefault(first + number, Measured())
            measured.rows += more.rows
            measured.seconds += more.seconds
            measured.peak_bytes = max(measured.peak_bytes, more.peak_bytes)

    def charged(self, size_bytes: int) -> None:
        """Add a charge or release of memory to the operator that is running."""
        if self._at_work:
            measured = self._at_work[-1]
            measured.held_bytes += size_bytes
            measured.peak_bytes = max(measured.peak_bytes, measured.held_bytes)

    def spilled(self, size_bytes: int) -> None:
        """Attribute bytes that were written to a temporary file to the running operator."""
        if self._at_work:
            self._at_work[-1].spilled_bytes += size_bytes

    def _switch_operator(self) -> None:
        """Credit the time since the last switch to the operator that was running."""
        if self._clock is not None:
            now = self._clock()
            if self._at_work:
                self._at_work[-1].seconds += now - self._since
            self._since = now


class ProfiledBudget(Budget):
    """A budget that also reports its memory charges to a query profile."""

    __slots__ = ("_profile",)

    def __init__(self, limits: QueryLimits, profile: Profile) -> None:
        super().__init__(limits)
        self._profile = profile

    def _count(self, size_bytes: int) -> None:
        super()._count(size_bytes)
        self._profile.charged(size_bytes)

    def write(self, file: TemporaryFile, data: bytes) -> None:
        super().write(file, data)
        self._profile.spilled(len(data))

    def release(self, size_bytes: int, /) -> None:
        super().release(size_bytes)
        self._profile.charged(-size_bytes)
