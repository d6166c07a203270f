"""The runner of a server's jobs on its files."""

from rayft.actors.database.server.repair.jobs import JobRunner


def test_no_job_begins_beside_the_thread_of_a_cancelled_one() -> None:
    threads = []
    runner = JobRunner(lambda task: task(), lambda _, task: threads.append(task))
    runner.start(runner.in_thread(lambda: None))
    runner.cancel()
    assert runner.is_busy
    threads.pop()()
    assert not runner.is_busy
