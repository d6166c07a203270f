"""A plugin for CI (``-p tests.support.early_failures``): a failure is printed when it happens.

Pytest itself prints failures at the end of a run, which a run that is cut off never reaches.
"""


class _Printer:
    def __init__(self, terminal) -> None:
        self._terminal = terminal

    def pytest_runtest_logreport(self, report):
        if report.failed:
            self._terminal.write_line(f"\nFAILED {report.nodeid}\n{report.longreprtext[-2000:]}")
            self._terminal.flush()


def pytest_sessionstart(session):
    plugins = session.config.pluginmanager
    if not hasattr(session.config, "workerinput"):  # xdist passes a worker's reports on
        plugins.register(_Printer(plugins.get_plugin("terminalreporter")))
