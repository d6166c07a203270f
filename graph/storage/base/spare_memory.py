"""Tells whether the process has memory to spare for optional copies of graph data.

Any reader may build a flat copy, which is as large as the chunks that it is made of. Merging or
compacting stored blocks also loads them into memory. Memory belongs to the process, not to a root
or a statement. So a program with a memory limit sets one ``has_room`` function for all graphs. By
default there is always room.

An in-memory index is filled when its graph is opened. Other graphs may have used up the memory by
then, so ``may_fill_index`` is checked as well.
"""

from collections.abc import Callable


class SpareMemory:
    def __init__(self) -> None:
        self.has_room: Callable[[int], bool] = lambda size_bytes: True
        self.may_fill_index: Callable[[], bool] = lambda: True


SPARE_MEMORY = SpareMemory()
