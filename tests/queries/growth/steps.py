"""Counts what an action costs the interpreter: the lines that it runs, and its peak of memory.

A loop over the structures of a graph shows in the lines, and a copy of a table of them in the
memory. Neither depends on the machine or its load, so tests may assert both.
"""

import gc
import sys
import tracemalloc
from collections import Counter
from collections.abc import Callable
from types import CodeType, FrameType
from typing import Any, NamedTuple

__all__ = ["Cost", "assert_alike", "cost_of"]

_GROWTH = 1.5
# Each is far less than one line, or one pointer, for each of a few thousand names.
_LITTLE_LINES = 500
_LITTLE_BYTES = 40_000


class Cost(NamedTuple):
    lines: Counter[CodeType]  # by function
    peak_bytes: int


class _Tracer:
    """Counts the lines of one function."""

    __slots__ = ("code", "lines")

    def __init__(self, code: CodeType) -> None:
        self.code = code
        self.lines = 0.0  # floats are reused, whereas tracemalloc would record each new integer

    def count(self, frame: FrameType, event: str, argument: Any) -> None:
        self.lines += 1.0


def cost_of(action: Callable[[], object]) -> Cost:
    """Run an action, and count its cost in this thread."""
    tracers: dict[int, _Tracer] = {}  # by id, because hashing a code object reads all of it

    def trace(frame: FrameType, event: str, argument: Any) -> Any:
        key = id(frame.f_code)
        if key not in tracers:
            tracers[key] = _Tracer(frame.f_code)
        tracer = tracers[key]
        tracer.lines += 1.0
        return tracer.count

    before, collects = sys.gettrace(), gc.isenabled()
    gc.disable()
    tracemalloc.start()
    sys.settrace(trace)
    try:
        action()
    finally:
        sys.settrace(before)
        peak_bytes = tracemalloc.get_traced_memory()[1]
        tracemalloc.stop()
        if collects:
            gc.enable()
    lines: Counter[CodeType] = Counter()
    for tracer in tracers.values():
        lines[tracer.code] += int(tracer.lines)
    return Cost(lines, peak_bytes)


def assert_alike(few: Cost, many: Cost, lines: int = 0, size_bytes: int = 0) -> None:
    """Fail if ``many`` is clearly more than ``few`` and an allowance, and name the functions."""
    grown = [
        f"{count:,} more lines in {code.co_qualname} ({code.co_filename}:{code.co_firstlineno})"
        for code, count in (many.lines - few.lines).most_common(4)
    ]
    lines_max = _GROWTH * few.lines.total() + _LITTLE_LINES + lines
    assert many.lines.total() <= lines_max, "\n".join(grown)
    bytes_max = _GROWTH * few.peak_bytes + _LITTLE_BYTES + size_bytes
    assert many.peak_bytes <= bytes_max, f"{many.peak_bytes:,} bytes, and not {few.peak_bytes:,}"
