"""Parses ``--zone`` and ``--preferred_leader``, whose values may name zones."""

import re
from dataclasses import dataclass

from rayft.actors.base.config import refuse_flag, shown
from rayft.actors.base.zones import NAME_RULE, is_zone_name

_ID = re.compile(r"[1-9][0-9]{0,4}")


@dataclass(frozen=True, slots=True)
class Zones:
    """The value of ``--zone``: one zone for all servers of the command, or one for each id."""

    common: str = ""
    by_server: tuple[tuple[int, str], ...] = ()

    def of(self, server_id: int) -> str:
        """A server's zone; empty if it has none."""
        return dict(self.by_server).get(server_id, self.common)


NO_ZONES = Zones()


def read_zones(flag: str, text: str) -> Zones:
    """Parse ``NAME`` or ``ID=NAME,ID=NAME``. Empty text, as from an unset variable, is no zone."""
    if "=" not in text and "," not in text:
        return Zones(text and _zone(flag, text))
    zones: dict[int, str] = {}
    for entry in text.split(","):
        number, equals, name = (part.strip() for part in entry.partition("="))
        if not (equals and _ID.fullmatch(number)):
            remedy = "name one zone, or one for each server, such as 1=east,2=west,3=north"
            refuse_flag(flag, f"{shown(entry)} does not say which server it is for", remedy)
        server_id = int(number)
        if server_id in zones:
            refuse_flag(flag, f"server {server_id} is listed twice", "give each server one zone")
        zones[server_id] = _zone(flag, name)
    return Zones(by_server=tuple(zones.items()))


def read_preferred_leaders(flag: str, text: str) -> tuple[int | str, ...]:
    """Parse a list of server ids and zones. A number is always an id."""
    entries = [entry.strip() for entry in text.split(",")] if text else []
    preferred = tuple(int(one) if one.isdigit() else one for one in filter(is_zone_name, entries))
    # The set is smaller if an entry was invalid, or is repeated.
    if 0 in preferred or len(set(preferred)) < len(entries):
        message = f"{shown(text)} is not a list of distinct server ids or zones"
        refuse_flag(flag, message, "write it like 2 or 2,1 or eu-central-1a")
    return preferred


def _zone(flag: str, text: str) -> str:
    if not is_zone_name(text):
        refuse_flag(flag, f"{shown(text)} is not the name of a zone", f"use {NAME_RULE}")
    return text
