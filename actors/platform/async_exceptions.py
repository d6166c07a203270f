"""Raises an exception in another thread.

This is the only way to stop a user's Python function that loops (``watchdog.py``).
"""

import ctypes


def raise_in_thread(thread: int, kind: type[BaseException]) -> None:
    """Have the thread with this identifier raise ``kind`` before its next instruction."""
    ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread), ctypes.py_object(kind))
