"""Has the project choose the defaults of a host with ``RAYFT_TEST_CORES`` cores.

``pytest --cores=N`` puts this directory on the PYTHONPATH of all processes that the tests start.
Only the module that counts cores is deceived, so Ray and NumPy start no more threads than usual.
"""

import os
from importlib.machinery import SourceFileLoader

_exec_module = SourceFileLoader.exec_module


def _exec_with_cores(self, module):
    _exec_module(self, module)
    if module.__name__ == "rayft.actors.database.readers.sizing":
        real, cores = module.usable_cores, int(os.environ["RAYFT_TEST_CORES"])
        module.usable_cores = lambda *root: real(*root) if root else cores


SourceFileLoader.exec_module = _exec_with_cores
