"""Parses the authentication flags of ``rayft``.

Passwords are never passed on the command line, which every user of the machine can read. The first
administrator's password comes from a file, or from the environment variables that the container
images of Neo4j and Memgraph use. It is hashed here, and only the hash is passed on.
"""

import os
import re
from collections.abc import Callable, Mapping
from dataclasses import asdict, replace
from typing import Any

import click

from rayft.actors.base.config import ConfigurationError, is_loopback, read_text, refuse_flag, shown
from rayft.actors.database.auth.authentication_settings import (
    AuthenticationSettings,
    OidcSettings,
    url_problem,
)
from rayft.actors.database.auth.passwords import PASSWORD_BYTES_MAX, hash_password, is_allowed
from rayft.actors.database.auth.users import name_problem
from rayft.actors.database.gateway.bolt_settings import BoltSettings
from rayft.actors.launch.flags import flags

ENABLED_FLAG = "--auth_enabled"
FILE_FLAG = "--auth_administrator_file"
NEO4J = "NEO4J_AUTH"
MEMGRAPH_USER = "MEMGRAPH_USER"
MEMGRAPH_PASSWORD = "MEMGRAPH_PASSWORD"  # noqa: S105  # the name of a variable
RESET_FLAG = "--auth_reset_password"
_OIDC = "--auth_oidc_"
_FORM = "name:password, on one line"

# A decorator that adds these flags to a command. Pass their values to
# ``read_authentication_options``.
authentication_options = flags(
    click.option(
        ENABLED_FLAG,
        is_flag=True,
        help="Require a user name and a password from clients. Once an administrator exists, this "
        "also holds if the flag is left out.",
    ),
    click.option(
        FILE_FLAG,
        metavar="FILE",
        help="File with the first administrator, as name:password. Used only while the cluster"
        " has no administrator. Without the file, the variables NEO4J_AUTH (name/password) or "
        "MEMGRAPH_USER and MEMGRAPH_PASSWORD are used.",
    ),
    click.option(
        RESET_FLAG,
        is_flag=True,
        help=f"For a lost password: give the user in {FILE_FLAG} the password in that file. "
        "A server does that once for each time that the file is written.",
    ),
    click.option(
        "--auth_oidc_issuer",
        metavar="URL",
        help="Let clients log on with the tokens of this OpenID Connect issuer. The URL must equal "
        "the tokens' 'iss' claim exactly.",
    ),
    click.option(
        "--auth_oidc_audience",
        metavar="NAME[,...]",
        help="The audience (claim aud) that a token must be for. Required with --auth_oidc_issuer.",
    ),
    click.option(
        "--auth_oidc_jwks_uri",
        metavar="URL",
        help="URL of the issuer's signing keys. By default it comes from the issuer's discovery "
        "document.",
    ),
    click.option(
        "--auth_oidc_discovery_uri",
        metavar="URL",
        help="URL of the discovery document, if it is not ISSUER/.well-known/openid-configuration.",
    ),
    click.option(
        "--auth_oidc_username_claim",
        metavar="CLAIM",
        help="The token claim that holds the user's name; by default 'sub'.",
    ),
    click.option(
        "--auth_oidc_groups_claim",
        metavar="CLAIM",
        help="The token claim that holds the user's groups; by default 'groups'. Use dots for "
        "nested claims.",
    ),
    click.option(
        "--auth_oidc_group_to_role",
        metavar="GROUP=ROLE,...;...",
        help="Map the groups in a token to roles. A group that is not listed gives no role. "
        "Without this flag, each group gives the role of the same name.",
    ),
)


def read_logins(
    given: Mapping[str, Any], has_cluster: Callable[[], bool]
) -> tuple[AuthenticationSettings, tuple[str, ...]]:
    """Like ``read_authentication_options``, with warnings for the operator.

    Only a new cluster needs the first administrator's file. Operators delete or empty it later.
    """
    try:
        return read_authentication_options(**given), ()
    except ConfigurationError as error:
        file = os.path.expanduser(given["auth_administrator_file"] or "")
        if error.file != file or given.get("auth_reset_password") or not has_cluster():
            raise
        warning = f"{FILE_FLAG} is ignored, since the cluster exists: {file}: {error.message}"
    without_file: dict[str, Any] = {**given, "auth_administrator_file": None, "environment": {}}
    return read_authentication_options(**without_file), (warning,)


def read_authentication_options(
    *,
    auth_enabled: bool,
    auth_administrator_file: str | None,
    auth_reset_password: bool = False,
    environment: Mapping[str, str] = os.environ,
    **oidc_flags: str | None,
) -> AuthenticationSettings:
    """Convert the authentication flags to settings. Raises ``ConfigurationError``."""
    given = {n.removeprefix("auth_oidc_"): v for n, v in oidc_flags.items() if v is not None}
    if given and not auth_enabled:
        message = "tokens are only checked if clients must log on"
        refuse_flag(_OIDC + next(iter(given)), message, f"add {ENABLED_FLAG}")
    if auth_reset_password and not auth_administrator_file:
        remedy = f"add {FILE_FLAG}, with a file that has {_FORM}"
        refuse_flag(RESET_FLAG, "no user and no new password are given", remedy)
    oidc = asdict(_oidc_settings(given)) if given else None
    settings = replace(
        _with_passwords(auth_enabled, auth_administrator_file, environment), oidc=oidc
    )
    if auth_reset_password and auth_administrator_file:
        written_ns = os.stat(os.path.expanduser(auth_administrator_file)).st_mtime_ns
        return replace(settings, resets_password=True, password_written_ns=written_ns)
    return settings


def _oidc_settings(given: dict[str, str]) -> OidcSettings:
    """Validate the ``--auth_oidc_*`` flags, which ``given`` has without that prefix."""
    for name in ("issuer", "audience", *given):
        if not given.get(name, "").strip(" ,;"):
            remedy = "give it a value; tokens need at least an issuer and an audience"
            refuse_flag(_OIDC + name, "this flag is missing or empty", remedy)
    if {"jwks_uri", "discovery_uri"} <= given.keys():
        message = f"the OIDC discovery URL is not needed with {_OIDC}jwks_uri"
        refuse_flag(f"{_OIDC}discovery_uri", message, "leave one of them out")
    # Check the first URL that will be fetched in order to get the issuer's keys.
    fetched = next(name for name in ("jwks_uri", "discovery_uri", "issuer") if name in given)
    if problem := url_problem(given[fetched]):
        refuse_flag(_OIDC + fetched, problem, "write https://host/path")
    audience = [name.strip() for name in given.pop("audience").split(",") if name.strip()]
    mapping = _group_to_role(given.pop("group_to_role", ""))
    return OidcSettings(audience=audience, group_to_role=mapping, **given)


def _group_to_role(text: str) -> dict[str, list[str]]:
    """Parse ``group=role,role;group=role``. A group may have equal signs, and be in quotes."""
    mapping: dict[str, list[str]] = {}
    for part in filter(str.strip, text.split(";")):
        group, _, listed = part.rpartition("=")
        group = group.strip().strip('"')
        roles = [role.strip() for role in listed.split(",")]
        if not group or any(map(name_problem, roles)):
            message = f"{shown(part.strip())} is not a group with its roles"
            refuse_flag(f"{_OIDC}group_to_role", message, "write 'group=role,role;group=role'")
        mapping.setdefault(group, []).extend(roles)
    return mapping


def _with_passwords(
    auth_enabled: bool, auth_administrator_file: str | None, environment: Mapping[str, str]
) -> AuthenticationSettings:
    """The settings for passwords, with the first administrator from the file or a variable."""
    if not auth_enabled:
        if auth_administrator_file:
            message = "an administrator is only needed if clients must log on"
            refuse_flag(FILE_FLAG, message, f"add {ENABLED_FLAG}")
        return AuthenticationSettings()
    if auth_administrator_file:
        source = os.path.expanduser(auth_administrator_file)
        name, password = _parted(read_text(source), source)
    elif environment.get(NEO4J, "none") != "none":
        source = f"the variable {NEO4J}"
        name, password = _parted(environment[NEO4J], source)
    elif MEMGRAPH_USER in environment or MEMGRAPH_PASSWORD in environment:
        source = f"the variables {MEMGRAPH_USER} and {MEMGRAPH_PASSWORD}"
        name = environment.get(MEMGRAPH_USER, "")
        password = environment.get(MEMGRAPH_PASSWORD, "")
    else:
        return AuthenticationSettings(enabled=True)
    problem = name_problem(name)
    if not problem and not is_allowed(password):
        problem = f"the password must have 1 to {PASSWORD_BYTES_MAX} bytes"
    if problem:
        raise ConfigurationError(source, "", problem, f"write {_FORM}")
    return AuthenticationSettings(True, (name, hash_password(password)))


def _parted(text: str, place: str) -> tuple[str, str]:
    """Split a login into name and password, at Neo4j's slash or Memgraph's colon."""
    line = text.strip("\r\n")
    match = re.fullmatch(r"([^:/\r\n]*)[:/]([^\r\n]*)", line)
    if match is None:
        raise ConfigurationError(
            place, "", "the login does not have the form name:password", f"write {_FORM}"
        )
    return match[1], match[2]


def check_access(address: str, bolt: BoltSettings, *, insecure: bool) -> None:
    """Check that clients may be served at ``address``. Raises ``ConfigurationError``.

    ``insecure`` is the operator's explicit permission to serve clients without authentication.
    """
    if is_loopback(address) or insecure or bolt.authentication.enabled:
        return
    refuse_flag(
        "--bolt_address",
        f"{address} can be reached from other hosts, but clients need no password",
        f"add {ENABLED_FLAG} and name an administrator (docs/guides/users.md); or leave the "
        "address at 127.0.0.1; or, if everybody who can reach it may read and change all data, "
        "add --insecure-bolt-without-authentication",
    )


def access_warnings(
    address: str, bolt: BoltSettings, environment: Mapping[str, str] = os.environ
) -> list[str]:
    """Return warnings for the operator about insecure access."""
    if not bolt.authentication.enabled:
        warnings = []
        if environment.get(NEO4J, "none") != "none" or MEMGRAPH_PASSWORD in environment:
            warnings.append(
                f"a password is set for an administrator, but without {ENABLED_FLAG} clients "
                "need no password"
            )
        if not is_loopback(address):
            warnings.append(
                f"everybody who can reach {address} can read, change and delete all data, "
                "because clients need no password"
            )
        return warnings
    if bolt.plain and not is_loopback(address):
        return [
            "passwords and data can be intercepted, because clients may connect without "
            "encryption. Use --bolt_cert_file and --bolt_key_file, and do not make "
            "--bolt_tls_level optional"
        ]
    return []
