"""Chooses the size of each request in a stream that waits for every answer before it asks again.

A request takes a round trip, plus a time that grows with its size. As long as a request takes
little longer than the fastest one so far, the round trip dominates, and the next request is twice
as large. So requests stay small between near hosts and on thin links, and grow until they fill a
long link.

The caller reads ``Pace.scale`` to size a request (a *step*), and passes its duration to ``note``.
"""

from math import inf

# Steps grow while they take less than the first multiple of the fastest, and shrink beyond the
# second. A step of twice the size that takes twice the time has gained nothing.
_GROWING_FACTOR_MAX = 1.8
_STEADY_FACTOR_MAX = 3.6


class Pace:
    """Adapts the size of a stream's requests to their durations.

    ``scale`` is the size of the next request as a multiple of the first, up to ``scale_max``.
    """

    __slots__ = ("_fastest_seconds", "_scale_max", "scale")

    def __init__(self, scale_max: int) -> None:
        self.scale = 1
        self._scale_max = scale_max
        self._fastest_seconds = inf

    def note(self, seconds: float) -> None:
        """Adapt the scale to the duration of a step."""
        fastest = self._fastest_seconds = min(self._fastest_seconds, seconds)
        if seconds < _GROWING_FACTOR_MAX * fastest:
            self.scale = min(2 * self.scale, self._scale_max)
        elif seconds > _STEADY_FACTOR_MAX * fastest:
            self.scale = max(self.scale // 2, 1)
