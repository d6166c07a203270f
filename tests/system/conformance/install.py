"""Installs the newest line of each driver: ``python -m tests.system.conformance.install``.

Otherwise the first test of a driver installs it, within that test's timeout and beside an idle
cluster. Go needs minutes for that on a busy machine.
"""

from tests.system.conformance.columns import COLUMNS, command_of

if __name__ == "__main__":
    for column in COLUMNS:
        if column.newest and column.driver != "Chromium":  # it uses the JavaScript driver
            command_of(column)
            print(f"{column.driver} {column.line} is installed", flush=True)
