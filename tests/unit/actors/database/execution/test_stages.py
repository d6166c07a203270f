"""What holds after any sequence of events in a transaction's life."""

from itertools import product

from rayft.actors.database.execution.context import OpenTransaction
from rayft.actors.database.execution.failures import terminated, timed_out
from rayft.actors.database.execution.stages import PAST_ABORT, Event, Stage
from rayft.actors.database.rpc.requests import Begin

ENDINGS = {Event.ABORT: terminated, Event.CLOSE: timed_out}


def test_an_end_is_final_and_keeps_its_first_reason_unless_the_writes_are_executed():
    for events in product(Event, repeat=4):
        transaction = OpenTransaction(1, Begin(), None, 0.0, 1.0, 0.0)
        for event in events:
            transaction.on(event, ENDINGS.get(event))
        is_executed = Event.EXECUTE in events
        first = next((ENDINGS[event] for event in events if event in ENDINGS), None)
        assert (transaction.stage in PAST_ABORT) == is_executed
        assert transaction.aborted is (None if is_executed else first)
        assert (transaction.stage in (Stage.CLOSED, Stage.FINISHED)) == (Event.CLOSE in events)
