"""Opened databases in a process that may open only 256 files, as on macOS."""

import subprocess
import sys
from pathlib import Path
from textwrap import dedent

import pytest

pytestmark = pytest.mark.extended(needs="subprocesses")

START = """
import asyncio, os, resource, socket, sys
hard = int(sys.argv[1]) or resource.getrlimit(resource.RLIMIT_NOFILE)[1]
resource.setrlimit(resource.RLIMIT_NOFILE, (256, hard))
import rayft

def has_room_for_files():
    for descriptor in [os.open(os.devnull, os.O_RDONLY) for _ in range(40)]:
        os.close(descriptor)
    return True
"""


def run(folder: Path, hard_limit: int, program: str) -> None:
    command = [sys.executable, "-c", START + dedent(program), str(hard_limit)]
    ended = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stderr


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize(("hard_limit", "shared"), [(0, False), (256, False), (256, True)])
def test_gathered_writes(tmp_path: Path, hard_limit: int, shared: bool) -> None:
    program = f"""
        async def work(transaction):
            await transaction.aquery("CREATE ()")

        async def main():
            for db in databases:  # the idle connections of one must leave room for the next
                await asyncio.gather(*(db.aexecute_write(work) for _ in range(70)))
            await asyncio.gather(*(db.aquery("CREATE ()") for db in databases for _ in range(200)))

        databases = [rayft.open(name, shared={shared}) for name in "abc"]
        asyncio.run(main())
        for db in databases:
            assert db.query("MATCH (n) RETURN count(n)").single()[0] == 270
        assert has_room_for_files()
        assert resource.getrlimit(resource.RLIMIT_NOFILE)[0] >= min(hard, 4096)
    """
    run(tmp_path, hard_limit, program)


@pytest.mark.slow
def test_connections_leave_room_for_files(tmp_path: Path) -> None:
    program = """
        import subprocess

        db = rayft.open("graph")
        port = db.serve().rpartition(":")[2]
        held = []
        try:
            while len(held) < 200:
                held.append(db._pool.take(0))
        except rayft.NotReachable as error:
            assert "ulimit -Hn" in str(error), error
        assert 40 < len(held) < 100

        clients = f'''if True:
            import socket
            sockets = [socket.create_connection(("127.0.0.1", {port})) for _ in range(100)]
            assert sockets[-1].recv(1) == b"", "it is closed"
        '''
        subprocess.run([sys.executable, "-c", clients], check=True, timeout=20)
        assert has_room_for_files()
        for connection in held:
            db._pool.give(connection)
        db.query("CREATE ()")
    """
    run(tmp_path, 256, program)


@pytest.mark.slow
def test_the_files_of_the_program_do_not_lock_it_out(tmp_path: Path) -> None:
    program = """
        files = [open(os.devnull) for _ in range(190)]
        with rayft.open("graph") as db:
            db.query("CREATE ()")
            db.query("CREATE ()")
    """
    run(tmp_path, 256, program)


@pytest.mark.slow
def test_many_connections_of_other_processes(tmp_path: Path) -> None:
    program = """
        import subprocess

        guest = '''if True:
            import rayft
            pool = rayft.open("graph", shared=True)._pool
            idle = [pool.take(60) for _ in range(220)]
        '''
        with rayft.open("graph", shared=True) as db:
            subprocess.run([sys.executable, "-c", guest], check=True)
            db.query("CREATE ()")
    """
    run(tmp_path, 256, program)
