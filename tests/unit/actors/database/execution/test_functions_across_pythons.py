"""Registered functions on servers whose Python, modules or flags differ from the registrant's."""

import colorsys
import sys
from dataclasses import replace

import pytest

from rayft.actors.base import limits
from rayft.actors.base.server_notes import joined
from rayft.actors.database.execution import user_code
from rayft.actors.database.execution.function_health import FunctionHealth
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.user_code import make_registration, read_registration
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Register
from tests.unit.actors.little_cluster import LittleCluster

TRIGGER = (
    "CREATE TRIGGER t ON () CREATE AFTER COMMIT EXECUTE "
    "UNWIND createdVertices AS v CREATE (:Audit {of: f(v.i)})"
)


def double(x):
    return 2 * x


def treble(x):
    return 3 * x


def with_module(x):
    return colorsys.rgb_to_hsv(x, x, x)[2]


def with_late_import(x):
    import colorsys

    return colorsys.rgb_to_hsv(x, x, x)[2]


class Cluster(LittleCluster):
    def __init__(self, size: int = 1, **settings) -> None:
        super().__init__(size, queries=QuerySettings(user_functions=True), **settings)

    def register(self, function, python: str = "", right: str = "read") -> Reply:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(user_code, "PYTHON", python or user_code.PYTHON)
            name, registration = make_registration(function, "f", None, right)
        return self.ask(Register, name=name, registration=registration)

    def reload(self, **settings) -> None:
        """Forget the loaded functions, as a restart does."""
        for server in self.servers.values():
            binder = server.machine.executor.binder
            binder.settings = replace(binder.settings, **settings)
            binder.set_functions(server.machine.replica.functions)

    def notes(self) -> dict[int, str]:
        self.pass_time(1.5)
        return {id: joined(notes) for id, notes in self.leader().machine.unhealthy().items()}

    def stored(self) -> user_code.Registration:
        return read_registration(self.leader().machine.replica.functions["f"])


def test_each_python_keeps_its_code_and_older_code_is_reported(monkeypatch):
    cluster = Cluster()
    cluster.register(double)
    assert cluster.register(double, "3.98").status is Status.DONE
    assert cluster.register(treble, "3.99").status is Status.DONE
    assert cluster.stored().load()(1) == 2
    assert "`f` has older code" in cluster.notes()[1]
    cluster.register(treble)
    assert not cluster.notes()
    for python, result, is_outdated in (("3.98", 2, True), ("3.99", 3, False)):
        monkeypatch.setattr(user_code, "PYTHON", python)
        assert (cluster.stored().load()(1), cluster.stored().is_outdated) == (result, is_outdated)


def test_no_python_keeps_a_weaker_right(monkeypatch):
    cluster = Cluster()
    assert cluster.register(double, "3.99").status is Status.FAILED
    cluster.register(double)
    cluster.register(double, "3.99")
    assert cluster.register(double, "3.99", "administer").status is Status.FAILED
    cluster.register(double, right="administer")
    monkeypatch.setattr(user_code, "PYTHON", "3.99")
    assert cluster.stored().python != "3.99"


def test_each_server_reports_a_function_before_anybody_calls_it(monkeypatch):
    cluster = Cluster(3)
    cluster.register(double)
    monkeypatch.setattr(user_code, "PYTHON", "3.99")
    cluster.reload()
    notes = cluster.notes()
    assert all("`f` cannot run on Python 3.99" in notes[server] for server in (1, 2, 3))
    cluster.register(double)
    assert not cluster.notes()


def test_a_missing_module_is_named_without_running_code(tmp_path, monkeypatch):
    record = make_registration(with_module, "f", None)[1].replace(b"colorsys", b"not_here")
    health = FunctionHealth({"f": record}, are_allowed=True)
    assert "without the module not_here" in health.warnings(0, {})[0]
    (tmp_path / "not_here.py").write_text("raise SystemExit")
    monkeypatch.syspath_prepend(tmp_path)
    assert health.warnings(100, {}) == []


@pytest.mark.sampled(2)
@pytest.mark.parametrize("cause", ["python", "module", "late import", "flag", "unregistered"])
def test_runs_wait_for_a_function_and_then_happen_once(cause):
    cluster = Cluster()
    function = with_late_import if cause == "late import" else with_module
    cluster.register(function)
    assert cluster.write(TRIGGER).status is Status.DONE
    with pytest.MonkeyPatch.context() as patch:
        if cause == "python":
            patch.setattr(user_code, "PYTHON", "3.99")
        elif cause == "unregistered":
            cluster.ask(Register, name="f", registration=b"")
        elif cause != "flag":
            patch.setitem(sys.modules, "colorsys", None)
        cluster.reload(user_functions=cause != "flag")
        for i in (1, 2):
            assert cluster.write(f"CREATE ({{i: {i}}})").status is Status.DONE
        note = cluster.notes()[1]
        assert "`t` has 2 runs waiting for a function" in note
        assert ("the function `f` cannot run" in note) is (cause != "unregistered")
    cluster.reload(user_functions=True)
    cluster.register(function)
    assert not cluster.notes()
    assert cluster.leader().view().label_count("Audit") == 2


def test_a_full_backlog_refuses_writes_only_while_the_function_exists(monkeypatch):
    cluster = Cluster()
    cluster.register(double)
    cluster.write(TRIGGER)
    monkeypatch.setattr(limits, "TRIGGER_BACKLOG_MAX", 1)
    cluster.reload(user_functions=False)
    outcomes = [cluster.write("CREATE ({i: 1})").status for _ in range(2)]
    assert outcomes == [Status.DONE, Status.FAILED]
    cluster.ask(Register, name="f", registration=b"")
    assert cluster.write("CREATE ({i: 1})").status is Status.DONE
