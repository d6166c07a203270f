"""Finds the processes of a server's gateway, by its log."""

import json
from typing import Any


def gateway_pids(place: Any, server: int) -> dict[int, int]:
    """The ids of the living processes, by their numbers in the gateway. The first one has 0."""
    lines = (place.data / f"server_{server}" / "log" / "gateway.log").read_text().splitlines()
    events, living = (
        [json.loads(line) for line in lines if '"listening"' in line],
        place.processes(),
    )
    return {event["process"]: event["pid"] for event in events if event["pid"] in living}
