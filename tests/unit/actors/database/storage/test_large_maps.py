"""A large mapped file is closed in another thread, once nobody reads it any more."""

import mmap
import queue
import threading

from rayft.actors.database.storage import disk


def test_the_last_reader_does_not_close_a_large_file(tmp_path, monkeypatch):
    closers = queue.SimpleQueue()

    def close(mapping):
        mmap.mmap.close(mapping)
        closers.put(threading.get_ident())

    monkeypatch.setattr(disk, "LARGE_MAP_BYTES", 6)
    monkeypatch.setattr(disk._LargeMap, "close", close)
    (tmp_path / "file").write_bytes(b"blocks")
    files = disk.FileDisk(tmp_path)
    part = files.map("file").view[1:5]
    files.remove("file")
    assert bytes(part) == b"lock" and closers.empty()
    del part
    assert closers.get(timeout=60) != threading.get_ident()
