"""Finds the versions of the software on which a server runs, for SHOW SERVERS."""

import platform
import sys

import pytz  # type: ignore[import-untyped]

INSTALLATION_COLUMNS = ("python_version", "ray_version", "zone_rules")


def installation() -> dict[str, str]:
    """The versions that this process has loaded, by column. Without Ray, its version is empty."""
    ray_version = getattr(sys.modules.get("ray"), "__version__", "")
    versions = platform.python_version(), ray_version, pytz.OLSON_VERSION
    return dict(zip(INSTALLATION_COLUMNS, versions, strict=True))
