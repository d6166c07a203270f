"""A cluster on this machine with additional groups."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from running import Cluster, kill_server, new_place, server_pid, values


class GroupedCluster(Cluster):
    """The hosts of one command. ``--servers=1`` gives one, which is enough for most tests."""

    def start(self) -> None:
        self.command = self.place.run(*self._flags)
        self.command.wait_for(r"^ready: ")

    def run(self, query: str, database: str = "system", **parameters: Any) -> list[Any]:
        """All rows of an autocommit statement."""
        with self.driver() as driver, driver.session(database=database) as session:
            return values(session, query, **parameters)

    def pid_in(self, group: int, server: int) -> int | None:
        return server_pid(self.place.data / (f"group_{group}" if group else ""), server)

    def kill_in(self, group: int, server: int) -> int | None:
        return kill_server(self.place.data / (f"group_{group}" if group else ""), server)


@contextmanager
def grouped_cluster(
    *flags: str, further: int = 1, servers: int = 1, auth: tuple[str, str] | None = None
) -> Iterator[GroupedCluster]:
    """A cluster with the groups 0 to ``further``, which leaves no process behind."""
    with new_place() as place:
        cluster = GroupedCluster(place, f"--servers={servers}", *flags)
        cluster.auth = auth
        cluster.start()
        for _ in range(further):
            cluster.run("CREATE GROUP")
        yield cluster
        cluster.stop()
        place.wait_until_empty()
