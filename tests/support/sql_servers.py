"""A PostgreSQL or MariaDB server on loopback, with its data in a temporary directory.

Both have the user ``ada`` with ``PASSWORD``. Neither runs as root, so root starts them as nobody.
"""

import glob
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import quote, urlsplit

PASSWORD = "s3cr@t/w?rd"
START_SECONDS_MAX = 120


def program(name):
    """The path of a server's program, or None. Debian keeps them out of a user's PATH."""
    folders = [os.environ["PATH"], *glob.glob("/usr/lib/postgresql/*/bin"), "/usr/sbin"]
    return shutil.which(name, path=os.pathsep.join(folders))


@contextmanager
def _place():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with tempfile.TemporaryDirectory(prefix="rayft-sql-", dir="/tmp") as folder:
        options = {"cwd": folder, "stdout": subprocess.DEVNULL}
        if os.geteuid() == 0:
            shutil.chown(folder, "nobody")
            options["user"] = "nobody"
        yield Path(folder), port, options


@contextmanager
def _running(command, options, ready, stop):
    log, deadline = Path(options["cwd"], "log"), time.monotonic() + START_SECONDS_MAX
    with log.open("w") as file, subprocess.Popen(command, stderr=file, **options) as server:
        try:
            while ready not in log.read_text():
                assert server.poll() is None and time.monotonic() < deadline, log.read_text()
                time.sleep(0.02)
            yield
        finally:
            server.send_signal(stop)


@contextmanager
def postgresql():
    """Yield the address of an empty database."""
    with postgresql_server() as server:
        yield server.address


@contextmanager
def postgresql_server(wal_level="logical"):
    """Yield an object with an ``address``. Its ``crash()`` kills and restarts the server."""
    programs = Path(program("initdb")).resolve().parent
    with _place() as (folder, port, options):
        (folder / "password").write_text(PASSWORD)
        flags = ["-Ddata", "-Uada", "--pwfile=password", "-Amd5", "-EUTF8", "--no-locale", "-N"]
        subprocess.run([programs / "initdb", *flags], check=True, **options)
        command = [programs / "postgres", "-Ddata", "-h127.0.0.1", f"-p{port}", f"-k{folder}", "-F"]
        command += ["--timezone=Asia/Kolkata", "--datestyle=German", "--autovacuum=off"]
        command.append(f"--wal_level={wal_level}")
        with ExitStack() as running:

            def start():
                running.close()  # SIGQUIT ends all its processes without a checkpoint
                running.enter_context(_running(command, options, "ready to accept", signal.SIGQUIT))

            start()
            address = f"postgresql://ada:{quote(PASSWORD, safe='')}@127.0.0.1:{port}/postgres"
            yield SimpleNamespace(address=address, crash=start)


@contextmanager
def pgbouncer(address, ignored=""):
    """Yield the address of a pooler in transaction mode, which drops ``ignored`` parameters."""
    target = urlsplit(address).port
    with _place() as (folder, port, options):
        (folder / "ini").write_text(
            f"[databases]\npostgres = host=127.0.0.1 port={target} user=ada password={PASSWORD}\n"
            f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n"
            f"auth_type = any\npool_mode = transaction\nignore_startup_parameters = {ignored}\n"
        )
        with _running([program("pgbouncer"), "ini"], options, "process up", signal.SIGKILL):
            yield address.replace(f":{target}/", f":{port}/")


def run_in_postgresql(address, script):
    from adbc_driver_postgresql import dbapi

    with dbapi.connect(address, autocommit=True) as connection, connection.cursor() as cursor:
        cursor.executescript(f"DO $script$ BEGIN {script}; END $script$")


@contextmanager
def mariadb():
    """Yield the address of an empty database."""
    base = Path(program("mariadbd")).resolve().parents[1]
    with _place() as (folder, port, options):
        flags = ["--no-defaults", f"--basedir={base}", f"--datadir={folder}/data"]
        flags += ["--skip-name-resolve", f"--tmpdir={folder}"]
        subprocess.run(
            [base / "bin/mariadb-install-db", *flags, "--skip-test-db"], check=True, **options
        )
        (folder / "init").write_text(
            "CREATE DATABASE shop CHARACTER SET utf8mb4;\n"
            f"GRANT ALL ON *.* TO ada IDENTIFIED BY '{PASSWORD}';\n"
        )
        flags += ["--bind-address=127.0.0.1", f"--port={port}", f"--socket={folder}/socket"]
        flags += [f"--init-file={folder}/init", "--default-time-zone=+05:30"]
        with _running(
            [program("mariadbd"), *flags], options, "ready for connections", signal.SIGKILL
        ):
            yield f"mysql://ada:{quote(PASSWORD, safe='')}@127.0.0.1:{port}/shop"


def run_in_mariadb(address, script):
    import pymysql

    port = int(address.rpartition(":")[2].partition("/")[0])
    login = {"host": "127.0.0.1", "port": port, "user": "ada", "password": PASSWORD}
    with pymysql.connect(**login, database="shop", autocommit=True) as connection:
        for statement in script.split(";"):
            connection.cursor().execute(statement)
