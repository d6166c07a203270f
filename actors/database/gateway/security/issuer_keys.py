"""Fetches the public keys of an OpenID Connect issuer on demand, and caches them.

Keys are fetched again when they are old, and when a token fits none of them, since issuers rotate
their keys. Concurrent logins share one fetch, and fetches are rate-limited, so wrong tokens cannot
flood the issuer. While the issuer is down, its last keys stay valid for a day.
"""

import asyncio
import io
import json
import time
from collections.abc import Callable, Mapping
from typing import Any, Final
from urllib.parse import urlsplit

from rayft.actors.base.errors import NotDone
from rayft.actors.base.http_client import DownloadFailed, DownloadRules, download
from rayft.actors.base.logs import log
from rayft.actors.database.auth.authentication_settings import OidcSettings, url_problem

type Key = Mapping[str, Any]  # a JSON Web Key (RFC 7517)

# The lifetime of cached keys. A withdrawn key may still be accepted for this time.
FRESH_SECONDS: Final = 300.0
KEPT_SECONDS_MAX: Final = 24 * 3600.0  # how long stale keys are used while fetches fail
RETRY_SECONDS: Final = 30.0  # the pause after a failed fetch, as long as the cached keys suffice
DISTANCE_SECONDS: Final = 1.0  # the minimum pause between two fetches
FETCH_SECONDS_MAX: Final = 5.0  # for discovery and keys together
DOCUMENT_BYTES_MAX: Final = 2**20
KEYS_MAX: Final = 100


class IssuerKeys:
    """The cache of one issuer's keys. It belongs to the event loop; ``clock`` is monotonic."""

    def __init__(self, settings: OidcSettings, clock: Callable[[], float]) -> None:
        self._settings = settings
        self._clock = clock
        self._keys: list[Key] = []
        # Start so far in the past that the empty cache counts as expired.
        self._fetched_at = -KEPT_SECONDS_MAX - abs(clock())
        self._tried_at = self._fetched_at
        self._fetching: asyncio.Task[str] | None = None

    async def current(self) -> list[Key]:
        """Return the cached keys, refreshed if stale. Raises ``NotDone`` if none are usable."""
        now = self._clock()
        if now - self._fetched_at >= KEPT_SECONDS_MAX:
            return await self.renewed()
        if now - self._fetched_at >= FRESH_SECONDS and now - self._tried_at >= RETRY_SECONDS:
            await self._shared_fetch()
        return self._keys

    async def renewed(self) -> list[Key]:
        """Fetch the issuer's keys, bypassing the cache. Raises ``NotDone`` if that fails."""
        if await self._shared_fetch():
            raise NotDone(
                "The token cannot be checked, because its issuer's keys cannot be fetched. The "
                "server's log says why. Try again."
            )
        return self._keys

    async def _shared_fetch(self) -> str:
        """Join the running fetch, or start one. Return what ``_fetch`` returns."""
        if self._fetching is None or self._fetching.done():
            self._fetching = asyncio.create_task(self._fetch())
        # A login that is cancelled must not cancel the fetch for the others.
        return await asyncio.shield(self._fetching)

    async def _fetch(self) -> str:
        """Fetch the keys into the cache. Return the reason for a failure, or "" on success."""
        await asyncio.sleep(max(0.0, self._tried_at + DISTANCE_SECONDS - self._clock()))
        deadline = time.monotonic() + FETCH_SECONDS_MAX
        try:
            async with asyncio.timeout(FETCH_SECONDS_MAX):
                self._keys = await asyncio.to_thread(_keys_of, self._settings, deadline)
        except (OSError, ValueError, RecursionError) as error:
            reason = str(error) or f"there is no answer within {FETCH_SECONDS_MAX:g} s"
            log.warning("the keys of the OIDC issuer cannot be fetched", reason=reason)
            return reason
        finally:
            self._tried_at = self._clock()
        self._fetched_at = self._tried_at
        return ""


def _keys_of(settings: OidcSettings, deadline: float) -> list[Key]:
    """Fetch an issuer's signing keys. OIDC discovery finds their URL unless it is configured."""
    url = settings.jwks_uri
    if not url:
        described = _document(settings.discovery_url, deadline)
        if described.get("issuer") != settings.issuer:
            found = str(described.get("issuer"))[:200]
            raise ValueError(
                f"the OIDC discovery document names the issuer {found!r}, not {settings.issuer!r}"
            )
        url = str(described.get("jwks_uri"))
        # An https issuer must give an https URL. Otherwise a remote issuer could make this server
        # send requests to localhost.
        is_plain = urlsplit(url).scheme != "https"
        if url_problem(url) or (is_plain and settings.discovery_url.startswith("https:")):
            raise ValueError(
                f"the OIDC discovery document has the jwks_uri {url[:200]!r}, which is not an "
                "https URL"
            )
    listed = _document(url, deadline).get("keys")
    found_keys = listed if isinstance(listed, list) else []
    keys = [key for key in found_keys if isinstance(key, dict) and key.get("use", "sig") == "sig"]
    if not 1 <= len(keys) <= KEYS_MAX:
        raise ValueError(f"{url} has {len(keys)} signing keys, but must have 1 to {KEYS_MAX}")
    return list(keys)


def _document(url: str, deadline: float) -> dict[str, Any]:
    """Fetch a JSON object. Redirects are not followed, and only https goes through a proxy."""
    rules = DownloadRules(
        silence_seconds_max=FETCH_SECONDS_MAX,
        redirects_max=0,
        uses_proxy=url.startswith("https:"),
        seconds_max=deadline - time.monotonic(),
        bytes_max=DOCUMENT_BYTES_MAX,
        too_large=f"it is larger than {DOCUMENT_BYTES_MAX >> 20} MiB",
    )
    body = io.BytesIO()
    try:
        download(url, body, rules, accept="application/json")
        document = json.loads(body.getvalue())
    except DownloadFailed as error:
        raise ValueError(f"{url} cannot be read: {error}") from None
    except ValueError:
        document = None
    if not isinstance(document, dict):
        raise ValueError(f"the answer of {url} is not a JSON object")
    return document
