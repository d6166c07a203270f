"""Which lines of the servers' files reach the standard output."""

import json

from rayft.actors.launch.log_relay import LogRelay, as_json, as_text


def append(path, *lines, end="\n"):
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("a") as file:
        file.write("\n".join(lines) + end)


def event(text, **fields):
    return json.dumps({"event": text, **fields})


def test_new_warnings_and_the_audit_log_are_passed_on(tmp_path):
    logs = tmp_path / "server_1" / "log"
    append(logs / "server.log", event("of the last start", level="error"))
    written = []
    with LogRelay(lambda: [logs.parent], written.append):
        append(logs / "server.log", event("quiet", level="info"), "from a library")
        append(logs / "reader_2.log", event("failed", level="critical", exception="a\nb"))
        append(logs / "audit-1.log", event("logon"))
        append(logs / "query.log", event("slow", level="warning"))
        append(tmp_path / "group_2/server_1/log/server.log", event("far", level="warning"))
    assert sorted(map(json.loads, written), key=lambda line: line["event"]) == [
        {"event": "failed", "level": "critical", "log": "reader", "exception": "a\nb"},
        {"event": "far", "level": "warning", "log": "server", "group": 2},
        {"event": "from a library", "level": "warning", "log": "server"},
        {"event": "logon", "level": "info", "log": "audit"},
    ]


def test_no_line_is_torn_or_lost_at_a_rotation(tmp_path):
    audit = tmp_path / "log" / "audit.log"
    written = []
    relay = LogRelay(lambda: [tmp_path], written.append)
    append(audit, event("a"), event("b")[:5], end="")
    relay.pass_on()
    append(audit, event("b")[5:])
    audit.rename(audit.with_name("audit.log.1"))
    append(audit, event("c"))
    with relay:
        pass
    assert [json.loads(line)["event"] for line in written] == ["a", "b", "c"]


def test_the_lines_of_the_command():
    assert json.loads(as_json("warning: two\nlines"))["level"] == "warning"
    assert as_text(as_json("ready: here")) == as_text("ready: here") == "ready: here"
