"""Raises an exception in another thread.

That is the only way to stop a user's Python function that loops for ever. The watchdog of
statements uses it (``database/execution/watchdog.py``).
"""

import ctypes


def raise_in_thread(thread: int, kind: type[BaseException]) -> None:
    """Have the thread with this identifier raise ``kind`` before its next instruction."""
    ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread), ctypes.py_object(kind))
