"""Decides which web pages may send requests to the Query API.

Browsers let any page send a request, and name the page's site in the ``Origin`` header. Only the
page that this port serves can read the response. So the origin must equal the address that the
request was sent to.

That check is not enough without authentication: the owner of a domain can point it at 127.0.0.1
while a user views the owner's page ("DNS rebinding"). The address must then be one that nobody else
can own: an IP address, ``localhost``, or a name that the operator has listed.
"""

import ipaddress
from collections.abc import Sequence


class OriginPolicy:
    """Decides whether a web page may use the Query API, from its ``Origin`` and ``Host``.

    Args:
        login: whether clients must log in.
        advertised: host:port at which clients find this server.
        allowed: origins that the operator has named (``--bolt_allowed_origins``).
    """

    def __init__(self, *, login: bool, advertised: str = "", allowed: Sequence[str] = ()) -> None:
        self._login = login
        self._advertised = advertised
        self._allowed = allowed

    def refusal(self, origin: str, host: str) -> str:
        """Why a web page of ``origin`` may not send requests to ``host``; empty if it may."""
        if not origin:
            return ""  # not a browser, since browsers send an origin
        if origin.partition("://")[2].lower() != host.lower():
            return (
                f"Web pages of {origin:.100} may not use this port. Pages of other sites can use "
                "the JavaScript driver."
            )
        if self._login or host == self._advertised or _is_safe_from_rebinding(host):
            return ""
        if "*" in self._allowed or origin in self._allowed:
            return ""
        return (
            f"This database has no users, so its page works only at an IP address or localhost. "
            f"The operator can allow this name with --bolt_allowed_origins={origin:.100}"
        )


def _is_safe_from_rebinding(host: str) -> bool:
    """Whether a ``Host`` is safe from DNS rebinding: localhost or an IP address."""
    name = host.rpartition(":")[0] if not host.endswith("]") and ":" in host else host
    if name.lower() == "localhost":
        return True
    try:
        ipaddress.ip_address(name.strip("[]"))
    except ValueError:
        return False
    return True
