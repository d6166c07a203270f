"""A second program that opens a directory."""

import os
import subprocess
import sys

# Evaluates each line of its input, and prints the value or the error.
OTHER = """
import os, sys, time, rayft
for line in sys.stdin:
    try:
        print(eval(line), flush=True)
    except rayft.RayftError as error:
        print(*str(error).split(), flush=True)
"""


class Other:
    """Another process."""

    def __init__(self, root, **environment):
        self.root = root
        self.process = subprocess.Popen(
            [sys.executable, "-P", "-W", "ignore", "-c", OTHER],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env={**os.environ, **environment},
        )

    def tell(self, expression):
        print(expression, file=self.process.stdin, flush=True)

    def ask(self, expression):
        self.tell(expression)
        return self.process.stdout.readline().strip()

    def open(self, arguments="shared=True"):
        return self.ask(f"(db := rayft.open({str(self.root)!r}, {arguments}))")

    def kill(self):
        self.process.kill()
        self.process.wait()
