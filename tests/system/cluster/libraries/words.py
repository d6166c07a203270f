"""An embedding for tests: texts with the same words are near one another, and no model is asked."""

import zlib

DIMENSIONS = 16
TEXTS = ("cats chase mice", "dogs chase cats", "rockets fly to mars")


def embed(text: str) -> list[float]:
    numbers = [0.01] * DIMENSIONS
    for word in text.lower().split():
        numbers[zlib.crc32(word.encode()) % DIMENSIONS] += 1.0
    return numbers
