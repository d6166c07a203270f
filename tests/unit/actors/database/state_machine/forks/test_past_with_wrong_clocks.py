"""The past and branches while a clock is wrong, and after it has been corrected."""

import pytest

from rayft.actors.database.databases import changes as c
from tests.unit.actors.database.state_machine.forks.test_branches import rows
from tests.unit.actors.database.state_machine.forks.test_past import HOUR, History
from tests.unit.actors.database.state_machine.test_many_databases import code, values

pytestmark = pytest.mark.extended(needs="whole servers")

YEARS = 10 * 365 * 24 * HOUR
WRONG = pytest.mark.parametrize("wrong", [-YEARS, -2 * HOUR, 2 * HOUR, YEARS])


@pytest.fixture
def bench() -> History:
    return History()


def step(bench: History, wrong: int) -> None:
    """Step the leader's clock while it runs."""
    bench.wrong[bench.leader.id] = wrong
    bench.sweep()


def hand_over(bench: History, wrong: int) -> None:
    """Let a server lead that has just started, with a clock that is wrong by so many seconds."""
    other = bench.servers[3 - bench.leader.id]
    bench.wrong[other.id] = wrong
    other.executor.wall_clock.__init__(other.time_of_day, other.clock)
    bench.restart()
    bench.sweep()


def write_once_wrongly(bench: History, change, wrong: int) -> dict[str, tuple[str, str]]:
    """The moment and bookmark of each state, keyed by its names. "c" has the wrong time."""
    states = {}
    for names, seconds in (("a", None), ("ab", None), ("abc", wrong), ("abcd", 0), ("abcde", None)):
        if seconds is not None:
            change(bench, seconds)
        states[names] = bench.put(names[-1])
        bench.now += 1
    return states


@pytest.mark.sampled(1)
@WRONG
def test_each_moment_names_its_state_after_a_measured_step(bench: History, wrong: int) -> None:
    states = write_once_wrongly(bench, step, wrong)
    for _ in range(2):
        for names, positions in states.items():
            assert [values(bench.at(one)) for one in positions] == [list(names)] * 2
        bench.restart()
    assert code(bench.change(c.ResetDatabase("one", states["abcd"][0]))) == ""
    assert bench.names("one") == list("abcd")


@WRONG
def test_an_ambiguous_moment_is_refused_with_its_bookmarks(bench: History, wrong: int) -> None:
    states = write_once_wrongly(bench, hand_over, wrong)
    for names, (moment, bookmark) in states.items():
        assert values(bench.at(bookmark)) == list(names)
        if code(reply := bench.at(moment)):
            assert b"is ambiguous" in reply.body and f"{bookmark} ".encode() in reply.body
        else:
            assert values(reply) == list(names)
    moment = states["abc"][0]
    for change in (c.ResetDatabase("one", moment), c.CreateBranch("b", "one", as_of=moment)):
        assert b"is ambiguous" in bench.change(change).body
    assert bench.names("one") == list("abcde")
    listed = rows(bench.query("one", "CALL rayft.past.states() YIELD bookmark"))
    assert [row[0] for row in listed[-2::-1]] == [bookmark for _, bookmark in states.values()]


def test_reads_of_one_moment_share_its_resolution(bench: History) -> None:
    moment, _ = write_once_wrongly(bench, step, HOUR)["abc"]
    bench.at(moment)
    bench.leader.machine.replica.pasts.get(1).readings = None  # a second resolution would fail
    assert values(bench.at(moment)) == list("abc")


def test_a_moment_that_the_clock_showed_twice_is_refused(bench: History) -> None:
    bench.change(c.AlterDatabase("one", past_seconds=10 * HOUR))
    states = write_once_wrongly(bench, step, HOUR)
    assert values(bench.at(bench.moment(HOUR - 5.5))) == list("abc")
    bench.now += HOUR + 10
    refusal = bench.at(bench.moment(-15.5)).body.decode()
    assert f"{states['abc'][1]} or {states['abcde'][1]}" in refusal


@pytest.mark.parametrize("skew", [-30, 30])
def test_skew_between_leaders_refuses_no_moment(bench: History, skew: int) -> None:
    bench.now += 60
    states = write_once_wrongly(bench, hand_over, skew)
    bench.now += 60
    assert [code(bench.at(moment)) for moment, _ in states.values()] == [""] * 5
    assert values(bench.at(bench.moment())) == list("abcde")


@pytest.mark.sampled(2)
@WRONG
@pytest.mark.parametrize("change", [step, hand_over])
def test_a_wrong_clock_deletes_no_past_and_keeps_none(bench: History, change, wrong: int) -> None:
    _, first = bench.put("a")
    bench.wait(HOUR / 4)
    change(bench, wrong)
    _, second = bench.put("b")
    bench.put("c")
    bench.wait(HOUR / 2)
    change(bench, 0)
    bench.put("d")
    bench.wait(1)
    assert [values(bench.at(one)) for one in (first, second)] == [["a"], ["a", "b"]]
    bench.wait(HOUR)
    assert [code(bench.at(one)) for one in (first, second)] == ["PastUnavailable"] * 2


@pytest.mark.parametrize("clocks", [[120], [2 * HOUR], [YEARS], [YEARS, 0]], ids=str)
def test_states_expire_on_time_after_steps(bench: History, clocks: list[int]) -> None:
    first = bench.put("a")
    _, second = bench.put("b")
    bench.now += 200
    for wrong in clocks:
        step(bench, wrong)
    bench.put("c")
    bench.now += HOUR - 210
    assert [values(bench.at(one)) for one in first] == [["a"]] * 2
    bench.now += 20
    assert [code(bench.at(one)) for one in first] == ["PastUnavailable"] * 2
    assert code(bench.change(c.ResetDatabase("one", first[1]))) == "PastUnavailable"
    assert len(rows(bench.query("one", "CALL rayft.past.states()"))) == 2
    assert values(bench.at(second)) == ["a", "b"]
    bench.now += 200
    assert code(bench.at(second)) == "PastUnavailable"


@pytest.mark.parametrize("wrong", [0, YEARS])
def test_a_step_brings_no_state_back_for_another_leader(bench: History, wrong: int) -> None:
    _, first = bench.put("a")
    _, second = bench.put("b")
    bench.now += HOUR + 100
    bench.put("c")
    step(bench, YEARS)
    hand_over(bench, wrong)
    assert (code(bench.at(first)), values(bench.at(second))) == ("PastUnavailable", ["a", "b"])


@WRONG
@pytest.mark.parametrize(("there", "back"), [(step, hand_over), (hand_over, step)])
def test_half_of_a_detour_expires_nothing(bench: History, there, back, wrong: int) -> None:
    """Only one of the clock's two changes is measured."""
    bookmarks = [bench.put(name)[1] for name in "ab"]
    for change, seconds in ((there, wrong), (back, 0)):
        change(bench, seconds)
        bookmarks += [bench.put(name)[1] for name in "cd"]
    assert [code(bench.at(one)) for one in bookmarks] == [""] * 6


def test_a_former_leaders_step_expires_no_later_state(bench: History) -> None:
    step(bench, YEARS)
    hand_over(bench, 0)
    bench.now += 2 * HOUR
    _, bookmark = bench.put("a")
    bench.put("b")
    assert values(bench.at(bookmark)) == ["a"]


def test_a_past_expires_although_no_server_runs_for_long(bench: History) -> None:
    bench.put("a")
    bench.put("b")
    for _ in range(9):
        assert bench.leader.machine.replica.pasts.get(1).oldest.nodes == 0
        bench.now += HOUR
        hand_over(bench, 0)
    bench.sweep()
    assert bench.leader.machine.replica.pasts.get(1).oldest.nodes == 2


def test_a_step_of_the_clock_cuts_no_lifetime_of_a_branch_short(bench: History) -> None:
    bench.branch("brief", lifetime_ms=1_000 * HOUR)
    step(bench, YEARS)
    bench.wait(HOUR - 100)
    assert code(bench.query("one@brief", "RETURN 1")) == ""
    bench.wait(101)
    assert code(bench.query("one@brief", "RETURN 1")) == "DatabaseNotFound"


def test_a_follower_that_was_paused_counts_no_time_twice(bench: History) -> None:
    bench.put("a")
    bench.sweep()
    _, bookmark = bench.put("b")
    bench.put("c")
    for _ in range(6):  # the follower applies these entries without a sweep of its own
        bench.now += HOUR / 8
        bench.leader.machine.sweep(bench.now)
        bench.settle()
    bench.lead(2)
    bench.sweep()
    assert values(bench.at(bookmark)) == ["a", "b"]
