"""A pool that uses the connections of another, but has its own bookmarks and its own end."""

from collections.abc import Callable
from math import inf

from rayft.client.bolt_connection import BoltConnection, Endpoint
from rayft.client.connection_pool import ConnectionPool
from rayft.client.discovery import Place
from rayft.client.seen_states import SeenStates


class BorrowedPool(ConnectionPool):
    """Takes each connection from ``lender``, and gives it back. Closing leaves ``lender`` open."""

    def __init__(self, lender: ConnectionPool, seen: SeenStates) -> None:
        super().__init__(lender.place)
        self.lender = lender
        self.seen = seen
        self.last_endpoint: Endpoint | None = None  # the gateway of the last request

    def take(self, seconds: float, due_at: float = inf) -> BoltConnection:
        self.check_open()
        return self.lender.take(seconds, due_at)

    def give(self, connection: BoltConnection) -> None:
        self.last_endpoint = connection.endpoint
        self.lender.give(connection)

    def avoid(self, endpoint: Endpoint) -> None:
        self.lender.avoid(endpoint)

    def find_gateways(self) -> None:
        self.lender.find_gateways()

    def portable_place(self, access: Callable[[], Endpoint | None]) -> Place:
        self.check_open()
        return self.lender.portable_place(access)

    @property
    def location(self) -> str:
        return self.lender.location

    def serve(self, port: int, password: str) -> str:
        return self.lender.serve(port, password)

    def check_open(self) -> None:
        super().check_open()
        self.lender.check_open()
