"""Workers for tests, which run the morsels of a read in any order and place, or lose them."""

from random import Random

from msgspec import structs

from rayft.graph.cypher.statements.remote_morsels import run_task
from rayft.graph.engine import QueryLimits
from rayft.graph.errors import GraphError

PARALLEL = "CYPHER runtime=parallel "


class ShuffledWorkers:
    """They are their own queue. Morsels run when the statement waits for them.

    Each morsel has one of ``fates``: ``here``, ``sent`` (by way of bytes) or ``lost``. Each look at
    the processor time adds ``step`` seconds to it.
    """

    def __init__(self, root, fates=("here", "sent", "lost"), size=2, seed=0):
        self.root, self.fates, self.size = root, fates, size
        self.limits = QueryLimits()
        self.step = self.seconds = 0.0
        self.waiting, self.done, self.opened = [], [], 0
        self._random = Random(seed)

    def within(self, limits):
        """The limits with these workers."""
        self.limits = QueryLimits(chunk_rows=limits.chunk_rows)
        return structs.replace(limits, workers=self)

    def thread_seconds(self):
        self.seconds += self.step
        return self.seconds

    def open(self, owner, root, *, is_asked):
        self.opened += 1
        return self

    def put(self, morsel):
        self.waiting.append(morsel)

    def take(self, timeout_seconds):
        morsel = self.waiting.pop(self._random.randrange(len(self.waiting)))
        fate = self._random.choice(self.fates)
        if fate == "here":
            morsel.run(f"thread {self._random.randrange(2)}")
        elif fate == "sent":
            task = morsel.task()
            seconds = self.thread_seconds
            try:
                morsel.finish("far", run_task(task, self.root, self.limits, seconds))
            except GraphError:
                fate = "failed"
        self.done.append(fate)
        return [morsel]

    def close(self):
        self.waiting.clear()
