"""Checks a server's release, so that tools refuse a server that is too old for them.

The tools have no code for servers that are older than the previous release.
"""

from rayft.actors.base.errors import RayftError
from rayft.actors.base.formats import OLDEST_PEER_RELEASE, is_before


class ServerTooOld(RayftError):
    """A server runs a release before ``OLDEST_PEER_RELEASE``. Nothing was done."""


def check_release(release: str, server: str) -> None:
    """Raise ``ServerTooOld`` if ``release`` is not supported.

    ``server`` is the subject of the error's message.
    """
    if is_before(release, OLDEST_PEER_RELEASE):
        raise ServerTooOld(
            f"{server} runs Rayft {release}, and this version works only with "
            f"{OLDEST_PEER_RELEASE} or later. Restart it with this version, which opens its data, "
            "or use the tools of its own release. Nothing was done."
        )
