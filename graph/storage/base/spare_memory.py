"""Whether the process can spare memory for a copy that the contents of a graph do not need.

A flat form takes as much as the chunks that it is made of, and any reader may build one. To merge
or compact what is stored in blocks brings it into the heap. Memory belongs to the process, not to a
root or a statement. So the program that has a limit sets one function for all graphs; without one
there is always room.

An index that stays in memory is filled when its graph is opened. By then other graphs may have
taken its room, so filling asks, too.
"""

from __future__ import annotations

from collections.abc import Callable

__all__ = ["SPARE_MEMORY"]


class SpareMemory:
    def __init__(self) -> None:
        self.has_room: Callable[[int], bool] = lambda size_bytes: True
        self.may_fill_index: Callable[[], bool] = lambda: True


SPARE_MEMORY = SpareMemory()
