"""Each use of the wall clock in the product has its row in ``docs/reference/clocks.md``.

Before you enter a file here, ask what a step of ten years in either direction does to it. Measure
durations with a monotonic clock, and take orders from the log.
"""

import re
from pathlib import Path

ROOT = Path(__file__).parents[3]
READS_THE_CLOCK = re.compile(
    r"\btime\.(time|time_ns|strftime|gmtime|localtime|ctime)\b|\bfrom time import|CLOCK_REALTIME"
    r"|\b(datetime|DateTime|date|Date)\.(now|utcnow|utc_now|today)\b|\.st_[acm]time|\buuid[17]\b"
    r"|\.time_of_day\b|(\b|_)wall_clock\.|(runtime|around)\.now\b"
)
# The beginning of each row in the manual, and the files that it speaks for.
USES = {
    "the times of log entries": [
        "database/execution/executor.py",
        "database/execution/runtime.py",
        "database/state_machine/commit/writer.py",
    ],
    "the expiry of history": ["database/state_machine/forks/past_commands.py"],
    "the expiry of branches": [
        "database/state_machine/commands.py",
        "database/state_machine/forks/branching.py",
        "handle/branch.py",
    ],
    "time to live": ["database/state_machine/expiry.py", "backup/restoring.py"],
    "Cypher's": [
        "database/execution/isolation/recording.py",
        "database/execution/statement_context.py",
        "database/readers/moving.py",
        "database/state_machine/call_in_transactions.py",
        "database/state_machine/embedded_replicas/feed.py",
    ],
    "the ages of [jobs]": ["database/state_machine/job_board.py"],
    "the lag of an archive": [
        "database/state_machine/log_archiving.py",
        "backup/lost_group.py",
        "backup/standby/take_over.py",
    ],
    "the names and times of backups": [
        "database/execution/backup.py",
        "backup/log_archive.py",
        "backup/schedule.py",
    ],
    "the logs of two clusters": ["backup/latest.py"],
    "the leases": ["backup/leases.py"],
    "the last take-over": ["database/state_machine/restoring/restore_state.py"],
    "the expiry of tokens": [
        "base/certificates.py",
        "base/peer_certificates.py",
        "database/server/server_process.py",
        "launch/bolt_options.py",
        "launch/ray_renewal.py",
        "launch/start_check.py",
        "database/gateway/security/tokens.py",
        "client/bolt_connection.py",
    ],
    "a restarted gateway": ["database/gateway/gateway.py"],
    "the reset of a password": ["launch/authentication_options.py"],
    "ids and file names": [
        "cli/recovery_command.py",
        "database/server/keeper.py",
        "launch/supervisor.py",
        "platform/worker_forks.py",
        "backup/packs.py",
    ],
    "times in logs": [
        "base/logs.py",
        "cli/standby_command.py",
        "launch/log_relay.py",
        "database/execution/running_transactions.py",
        "database/gateway/commands/cluster_events.py",
        "database/gateway/commands/progress.py",
        "database/gateway/commands/transactions.py",
        "database/gateway/connections/bolt_protocol.py",
        "database/gateway/connections/metrics.py",
        "database/gateway/connections/request_times.py",
        "database/gateway/http/open_transactions.py",
        "database/server/info.py",
        "database/state_machine/commit/cdc.py",
        "backup/standby/cluster.py",
    ],
    "the check of hosts": ["cli/deployment/host_facts.py", "cli/deployment/host_probe.py"],
    "following PostgreSQL": ["transfer/follow/replication.py"],
}


def test_the_manual_lists_each_use_of_the_wall_clock() -> None:
    found = {
        path.relative_to(ROOT).as_posix().removeprefix("actors/").removeprefix("rayft/")
        for package in ("actors", "bolt", "graph", "rayft")
        for path in (ROOT / package).rglob("*.py")
        if READS_THE_CLOCK.search(path.read_text("utf-8"))
    } - {"_lazy_modules.py"}  # it only compares a file's time with its earlier one
    assert found == {file for files in USES.values() for file in files}
    manual = (ROOT / "docs/reference/clocks.md").read_text("utf-8")
    assert [use for use in USES if f"\n| {use}" not in manual] == []
