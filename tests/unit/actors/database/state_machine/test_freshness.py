"""When a follower asks the leader for its read index."""

import pytest

from rayft.actors.database.rpc.peer_messages import FreshnessTold
from rayft.actors.database.state_machine.freshness import ASK_SECONDS, Freshness


class Follower:
    """A follower whose first question was answered after ``round_trip`` seconds."""

    def __init__(self, round_trip):
        self.now, self.asked = 1.0, []
        self.freshness = Freshness(self.send, lambda: self.now)
        self.read()
        self.now += round_trip
        self.freshness.on_answer(FreshnessTold(self.asked.pop(), 0), 0)

    def send(self, note):
        self.asked.append(note.question)
        return True

    def read(self):
        number = self.freshness.next_number
        self.freshness.ask(0, number)
        return number


@pytest.mark.parametrize(("round_trip", "questions"), [(0.001, 1), (0.0405, 20), (0.3, 64)])
def test_the_questions_in_flight_follow_the_round_trip(round_trip, questions):
    follower = Follower(round_trip)
    for _ in range(100):
        follower.read()
    assert len(follower.asked) == questions


def test_a_waiting_read_asks_again_only_if_its_question_may_be_lost():
    follower = Follower(0.04)
    number = follower.read()
    follower.freshness.ask(0, number)
    assert follower.asked == [number]
    follower.now += 2 * ASK_SECONDS
    follower.freshness.ask(0, number)
    assert follower.asked == [number, number + 1]


def test_an_answer_does_not_serve_a_read_that_came_after_its_question():
    follower = Follower(0.04)
    first, second = follower.read(), follower.read()
    follower.freshness.on_answer(FreshnessTold(first, 0), 0)
    assert first == follower.freshness.confirmed < second
