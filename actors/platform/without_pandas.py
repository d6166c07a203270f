"""Keeps the Neo4j driver from loading pandas and pyarrow, in processes that never need them.

The driver loads both wherever they are installed, to turn results into tables. That is a fifth of
all that a server or gateway imports when it starts, and a local cluster has six such processes.
They need only the driver's value types. A later ``import pandas`` works as usual.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def without_pandas() -> Iterator[None]:
    """Hide pandas and pyarrow from the imports inside, unless they are loaded already."""
    # None in the table of modules makes an import fail as if there were no such package.
    hidden = [name for name in ("pandas", "pyarrow") if name not in sys.modules]
    sys.modules.update(dict.fromkeys(hidden))  # type: ignore[arg-type]
    try:
        yield
    finally:
        for name in hidden:
            del sys.modules[name]
