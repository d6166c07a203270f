"""Finds the database for ``rayft.connect``. The search tries these sources in order:

1. The address that it is given, or the one in RAYFT_ADDRESS.
2. The program's own database: an embedded one, or the one on the Ray cluster that it is part of.
3. The address in NEO4J_URI, unless that is not a Rayft server: a program may use Neo4j, too.
4. The Ray cluster in RAY_ADDRESS, this user's databases on this host, and the usual port.

If an address or an embedded database does not answer, the search ends: the next database that it
would find is not the one that was meant.

A ``Place`` describes a database's location in a form that survives a restart: it is resolved to
endpoints for each new connection. Places can be pickled, so that handles can be passed to Ray
tasks.
"""

from __future__ import annotations

import os
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Protocol

from rayft.actors.base.addresses import parse_address
from rayft.actors.database.rpc import ray_registry
from rayft.actors.database.rpc.local_sockets import found_sockets, port_of, private_directory
from rayft.bolt import status as codes
from rayft.client.bearer_tokens import RenewedToken
from rayft.client.bolt_connection import BoltConnection, ConnectionLost, Endpoint, NotBolt, Refused
from rayft.client.cluster_address import (
    ADDRESS_VARIABLE,
    DEFAULT_PORT,
    PASSWORD_VARIABLE,
    USERNAME_VARIABLE,
    ClusterAddress,
    address_variable,
    environment_login,
)
from rayft.client.embedded_registry import embedded_names
from rayft.client.errors import NotReachable, QueryError

SEARCH_SECONDS_MAX = 4.5
TRY_SECONDS_MAX = 2.0
_NO_TOKEN: Mapping[str, str] = {"scheme": "none"}


class Place(Protocol):
    """The location of a database, which resolves to the endpoints of its gateways."""

    def endpoints(self) -> Sequence[Endpoint]:
        """Return the database's gateways, as far as they are known now. Some may be down."""


@dataclass(frozen=True)
class Fixed:
    """A database at fixed addresses. With ``routed``, its routing table supplies more of them."""

    known: tuple[Endpoint, ...]
    routed: bool = False
    policy: str = ""  # see ``ClusterAddress``

    def endpoints(self) -> Sequence[Endpoint]:
        return self.known


def place_at(address: ClusterAddress, token: Mapping[str, str]) -> Fixed:
    """Return the place of the database that has a gateway at an address."""
    endpoint = Endpoint(address.host, address.port, token, address.encryption)
    return Fixed((endpoint,), address.is_routed, address.policy)


@dataclass(frozen=True)
class RayPlace:
    """A database on a Ray cluster. ``address`` is its head, or empty for the program's cluster."""

    address: str = ""

    def endpoints(self) -> Sequence[Endpoint]:
        if self.address:
            found = ray_registry.entries_at(self.address)
        elif ray_registry.ray_is_used():
            found = ray_registry.entries_here()
        else:
            return ()
        return [secret_endpoint(one.address, one.secret, one.certificate) for one in found]


@dataclass(frozen=True)
class HostPlace:
    """A database that this user runs on this host. ``database`` names its sockets' directory."""

    database: str
    token: Mapping[str, str] = field(default_factory=lambda: _NO_TOKEN, repr=False)

    def endpoints(self) -> Sequence[Endpoint]:
        paths = found_sockets(self.database).get(self.database, [])
        return [Endpoint(str(path), 0, self.token) for path in paths]


@dataclass(frozen=True)
class AnyOf:
    """Several places of the same database, in the order of preference."""

    places: tuple[Place, ...]

    def endpoints(self) -> Sequence[Endpoint]:
        found: list[Endpoint] = []
        for place in self.places:
            with suppress(ConnectionError):
                found += place.endpoints()
        return found


def secret_endpoint(address: str, secret: str, certificate: str = "") -> Endpoint:
    """Return the endpoint of a gateway that accepts ``secret`` in place of a login."""
    token = {"scheme": "rayft", "credentials": secret}
    return Endpoint(*parse_address(address), token, certificate)


def token_of(auth: Any) -> Mapping[str, str]:
    """Convert the ``auth`` argument to a Bolt authentication token.

    ``auth`` is None, a (user, password) pair, an auth object of Neo4j's driver, or a function that
    returns a bearer token.
    """
    if auth is None:
        return _NO_TOKEN
    if isinstance(auth, (tuple, list)) and len(auth) == 2:
        return {"scheme": "basic", "principal": str(auth[0]), "credentials": str(auth[1])}
    if hasattr(auth, "scheme"):
        return {key: value for key, value in vars(auth).items() if isinstance(value, str)}
    if callable(auth):
        return RenewedToken(auth)
    raise TypeError(
        "auth must be a pair of a user name and a password, or a function that returns a token"
    )


# ----------------------------------------------------------------- looking


def find(address: str | None, auth: Any) -> tuple[Place, BoltConnection]:
    """Find a database, and return its place and a connection to it.

    Raises:
        NotReachable: none was found; the message lists where it was looked for.
        QueryError: the database rejected the login.
    """
    search = _GatewaySearch(auth)
    found = search.at(address) if address else search.anywhere()
    if found is None:
        raise NotReachable(
            "No Rayft database was found. Looked for: " + "; ".join(search.notes) + ". Start one "
            "(run `rayft`), or say where it is: rayft.connect('bolt://host:7687'), or "
            f"{ADDRESS_VARIABLE}."
        )
    return found


class _GatewaySearch:
    """The search of one call of ``connect``, with its deadline and notes for the error message."""

    def __init__(self, auth: Any) -> None:
        self.notes: list[str] = []
        # This user's Unix sockets need no login, so they do not get the login from the environment.
        self._local_token = token_of(auth)
        self._token = token_of(environment_login() if auth is None else auth)
        self._deadline = time.monotonic() + SEARCH_SECONDS_MAX

    def note(self, text: str) -> None:
        self.notes.append(text)

    def anywhere(self) -> tuple[Place, BoltConnection] | None:
        """Search for a database without an address, trying each source in turn."""
        variable = address_variable()
        if variable == ADDRESS_VARIABLE:
            return self.at(os.environ[variable], variable)
        self.note(f"{ADDRESS_VARIABLE} is not set")
        if names := embedded_names():
            return self.embedded(names)
        in_ray = ray_registry.ray_is_used()
        if in_ray and (found := self._first(RayPlace(), "the Ray cluster of this program")):
            return found
        if variable:
            found = self.at(os.environ[variable], variable)
            if found is None or found[1].is_rayft:
                return found
            found[1].close()
            self.note(f"{variable} names a database that is not Rayft")
        return (None if in_ray else self.at_ray_address()) or self.on_this_host()

    def at(self, text: str, variable: str = "") -> tuple[Place, BoltConnection] | None:
        """Connect to a Bolt URL, or to the host:port of a gateway or of Ray's head."""
        try:
            address = ClusterAddress.parse(text)
        except ValueError as error:
            raise NotReachable(f"{variable or 'address'}: {error}") from None
        if variable:
            self.note(f"{variable}={address}")
        place = place_at(address, self._token)
        if connection := self._try(place.known[0]):
            return place, connection
        if address.scheme:
            return None
        return self._first(RayPlace(str(address)), f"Ray's head at {address}")

    def embedded(self, names: Sequence[str]) -> tuple[Place, BoltConnection]:
        """Connect to the embedded database that this program has started."""
        if len(names) > 1:
            raise NotReachable(
                "This program has several embedded databases: pass on the handle of one of them."
            )
        found = self._first(HostPlace(names[0], self._local_token), "the embedded database")
        if found is None:
            raise NotReachable(
                "The embedded database of this program does not answer here. It has stopped, or it "
                "runs on another host or as another user. To use another one, give its address."
            )
        return found

    def at_ray_address(self) -> tuple[Place, BoltConnection] | None:
        """Connect to the database on the Ray cluster that RAY_ADDRESS names."""
        address = os.environ.get("RAY_ADDRESS", "")
        if address and "://" not in address and ":" in address:
            return self._first(RayPlace(address), f"RAY_ADDRESS={address}")
        self.note("this program is not in a Ray cluster")
        return None

    def on_this_host(self) -> tuple[Place, BoltConnection] | None:
        """Connect to this user's database on this host, or else to the default port."""
        alive: dict[str, tuple[int, BoltConnection]] = {}
        for database, paths in found_sockets().items():
            for path in paths:
                connection = self._try(Endpoint(str(path), 0, self._local_token), quiet=True)
                if connection is not None:
                    alive[database] = port_of(path), connection
                    break
        usual = [database for database, (port, _) in alive.items() if port == DEFAULT_PORT]
        chosen = next(iter(alive if len(alive) == 1 else usual), None)
        for database in alive.keys() - {chosen}:
            alive[database][1].close()
        if chosen is not None:
            return HostPlace(chosen, self._local_token), alive[chosen][1]
        if ports := sorted(port for port, _ in alive.values()):
            addresses = ", ".join(f"bolt://127.0.0.1:{port}" for port in ports)
            raise NotReachable(f"Several databases run on this host: name one of {addresses}")
        self.note(f"this user runs no database on this host (looked in {private_directory()})")
        endpoint = Endpoint("127.0.0.1", DEFAULT_PORT, self._token)
        connection = self._try(endpoint)
        return None if connection is None else (Fixed((endpoint,), routed=True), connection)

    def _first(self, place: Place, name: str) -> tuple[Place, BoltConnection] | None:
        """Connect to the first gateway of a place that answers."""
        try:
            endpoints = place.endpoints()
        except Exception as error:  # Ray raises nothing more specific
            self.note(f"{name}: {error}")
            return None
        if not endpoints:
            self.note(f"{name}: no database has been started on it")
        for endpoint in endpoints:
            connection = self._try(endpoint)
            if connection is not None:
                return place, connection
        return None

    def _try(self, endpoint: Endpoint, *, quiet: bool = False) -> BoltConnection | None:
        left = min(TRY_SECONDS_MAX, self._deadline - time.monotonic())
        if left <= 0:
            self.note(f"{endpoint}: not tried, because the timeout had passed")
            return None
        try:
            return BoltConnection(endpoint, left)
        except Refused as error:
            # The secret is stale: it is from before the gateway's restart.
            if endpoint.token.get("scheme") == "rayft":
                self.note(f"{endpoint}: {error}")
                return None
            raise refused(error, endpoint) from None
        except ConnectionLost as error:
            if not quiet or isinstance(error, NotBolt):
                self.note(f"{endpoint}: {error}")
        return None


def refused(error: Refused, endpoint: Endpoint) -> QueryError:
    """Make the error that a program gets when its login is rejected."""
    text = error.message
    if error.code == codes.UNAUTHORIZED and endpoint.token.get("scheme") == "none":
        text += (
            " A user name and password are needed: rayft.connect(..., auth=('user', 'password')), "
            f"or the variables {USERNAME_VARIABLE} and {PASSWORD_VARIABLE}."
        )
    return QueryError(error.code, f"{endpoint}: {text}")
