"""The procedure ``apoc.util.sleep``, which the server provides because the engine cannot sleep."""

import time
from typing import Any, Final

from rayft.actors.database.execution.query_threads import before_sleep
from rayft.graph.cypher.runtime.procedure import Call, Procedure, Rows
from rayft.graph.errors import CypherTypeError

_NAP_SECONDS: Final = 0.02
_ENDLESS_ROWS: Final = 1 << 62


def _sleep(call: Call, arguments: tuple[Any, ...]) -> Rows:
    (milliseconds,) = arguments
    if type(milliseconds) is not int:
        raise CypherTypeError("apoc.util.sleep takes the milliseconds as an Integer.")
    end = time.monotonic() + milliseconds / 1000
    while (left := end - time.monotonic()) > 0:
        # Announcing a huge row count restarts a write in a query thread, so that it does not sleep
        # in the state machine's thread.
        call.budget.before_rows(_ENDLESS_ROWS)
        before_sleep()
        time.sleep(min(left, _NAP_SECONDS))
    return ()


SLEEP: Final = Procedure(
    "apoc.util.sleep",
    (("duration", "integer"),),
    (),
    rows=_sleep,
    description="Waits for the given number of milliseconds, or until its transaction ends.",
)
