"""``rayft import --follow`` and ``--unfollow``: keeps the graph equal to tables of PostgreSQL."""

import math
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, wait
from contextlib import contextmanager, suppress
from contextvars import copy_context
from functools import partial
from typing import Final

import click

from rayft.actors.launch.flags import flags as with_options
from rayft.cli.command_client import NoAnswer
from rayft.client.job_handle import JobHandle
from rayft.transfer.files import Location
from rayft.transfer.follow.job import FollowJob
from rayft.transfer.follow.planning import FollowRequest
from rayft.transfer.follow.slots import unfollow
from rayft.transfer.import_options import ImportOptions

_STATUS_SECONDS: Final = 10.0
_RETRY_SECONDS: Final = 1.0
# A job that waits for a lost server is abandoned after this time, which is as safe as a kill.
_STOP_SECONDS_MAX: Final = 8.0
_OTHER_JOBS: Final = (
    "append",
    "bad_tolerance",
    "dry_run",
    "forget",
    "keep_nodes",
    "refresh",
    "save_graph_type",
    "save_mapping",
    "skip_existing",
    "undo",
)


follow_options = with_options(
    click.option(
        "--follow",
        is_flag=True,
        help="Import from PostgreSQL, and then apply its changes until the command is stopped. "
        "Waits for a database that is not running yet. Takes --max-removed.",
    ),
    click.option(
        "--unfollow",
        is_flag=True,
        help="Remove the replication slot of --follow, so that PostgreSQL stops keeping its "
        "log for it. The graph keeps its data.",
    ),
    click.option(
        "--slot",
        metavar="NAME",
        default="",
        help="Name of the replication slot and of its publication.  [default: "
        "rayft_SOURCE_TARGET, after the two databases]",
    ),
)


def follow(
    connect: Callable[..., JobHandle | None],
    paths: Sequence[Location],
    options: ImportOptions,
    slot: str,
    *,
    ends: bool,
) -> None:
    """Follow until a signal arrives, or with ``ends`` remove the slot."""
    options.refuse(_OTHER_JOBS, "--unfollow" if ends else "--follow")
    request = FollowRequest(paths, options)
    address = request.address()
    if ends:
        # A slot must be removable when its graph is gone.
        click.echo(unfollow(address, slot, connect("follow", is_optional=bool(slot))))
        return
    guards = options.guards()
    report = partial(click.echo, err=True)
    with _terminated_as_interrupted():
        if cluster := _when_up(partial(connect, "follow")):
            job = FollowJob(
                cluster,
                request,
                slot,
                guards,
                report,
                shows_values=sys.stderr.isatty(),
                connect_timeout=math.inf,
            )
            _run_until_interrupted(job)
    report("Stopped. Run the same command to continue.")


def _when_up(connect: Callable[[], JobHandle | None]) -> JobHandle | None:
    """Wait for the graph's servers. Returns None if a signal ends that."""
    reported = ""
    with suppress(KeyboardInterrupt):
        while True:
            try:
                return connect()
            except NoAnswer as failure:
                if reported != failure.message:
                    click.echo(
                        f"waiting: {failure.message.removesuffix(' Nothing was done.')}", err=True
                    )
                reported = failure.message
            time.sleep(_RETRY_SECONDS)
    return None


def _run_until_interrupted(job: FollowJob) -> None:
    """Run the job in a thread, which no signal interrupts. Raises what the job raises.

    So the job ends between two of its transactions, and warns of its slot.
    """
    outcome: Future[None] = Future()

    def run() -> None:
        try:
            job.run()
            outcome.set_result(None)
        except BaseException as error:
            outcome.set_exception(error)

    try:
        threading.Thread(
            target=run, name="rayft-follow", daemon=True, context=copy_context()
        ).start()
        _print_status(job, outcome)
        outcome.result()
    except KeyboardInterrupt:
        job.stop()
        if wait([outcome], _STOP_SECONDS_MAX).not_done:
            job.progress.report(job.slot_warning())


def _print_status(job: FollowJob, outcome: Future[None]) -> None:
    """Print the job's status at intervals until it ends, unless it is idle."""
    job.progress.has_begun.wait()
    shown = None
    while not outcome.done():
        status = job.progress.status()
        gist = status.state, status.transactions, status.set_aside
        is_news = gist != shown or status.lag_seconds > _STATUS_SECONDS
        if is_news and status.state not in ("stopped", "waiting"):
            click.echo(str(status))
        shown = gist
        wait([outcome], _STATUS_SECONDS)


@contextmanager
def _terminated_as_interrupted() -> Iterator[None]:
    """Let SIGTERM, with which service managers stop a command, end it as Ctrl-C does."""
    previous = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, previous)
