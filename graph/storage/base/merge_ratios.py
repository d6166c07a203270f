"""Decides when a log-structured merge tree merges a sorted run with the next newer run."""

# A run stays apart if it has this many times the entries of the newer one. A high ratio leaves few
# runs to search, but an entry is written about that many times at each level.
_SIZE_RATIO = 8  # tuning only; tests vary it from 2 to 4
# So large runs, whose merges make up most of what a bulk load writes, have a lower ratio.
_LARGE_SIZE_RATIO = 3
_LARGE_ENTRIES_MIN = 1 << 20  # tuning only; tests vary it from 8 to 256


def is_merged(older: int, newer: int) -> bool:
    """Whether a run of ``older`` entries is merged with one of ``newer`` entries."""
    return older < newer * (_SIZE_RATIO if older < _LARGE_ENTRIES_MIN else _LARGE_SIZE_RATIO)
