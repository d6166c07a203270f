"""Numbers the Bolt dialects, so that a request can say how to encode values for its client.

A *dialect* is the way in which one Bolt version encodes results (``bolt/versions.py``). Servers
encode the results themselves, and the gateway only copies the bytes to the client.
"""

from rayft.bolt.versions import PROTOCOLS, Dialect

# Messages identify a dialect by its index in this tuple, so only append to it.
DIALECTS: tuple[Dialect, ...] = (
    PROTOCOLS[5, 4].dialect,
    PROTOCOLS[4, 4].dialect,
    PROTOCOLS[4, 4].dialect._replace(utc=True),
    PROTOCOLS[5, 6].dialect,
    PROTOCOLS[5, 7].dialect,
    PROTOCOLS[5, 8].dialect,
    PROTOCOLS[6, 0].dialect,
    PROTOCOLS[6, 1].dialect,
    # For values that no Bolt client receives: all their types, and errors in the pre-GQL format.
    PROTOCOLS[5, 4].dialect._replace(vectors=True, uuids=True),
    # The current Python handle: the newest Bolt version, with results in columnar form.
    PROTOCOLS[6, 1].dialect._replace(columns=True),
)
HANDLE_DIALECT = DIALECTS[8]
_NUMBERS = {dialect: number for number, dialect in enumerate(DIALECTS)}


def dialect_number(dialect: Dialect) -> int:
    """The dialect's index in ``DIALECTS``."""
    return _NUMBERS[dialect]
