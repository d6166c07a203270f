"""Nodes and relationships as an SVG picture, without scripts and without anything to load.

The layout is that of Fruchterman and Reingold, from a fixed start, so a result always looks the
same. All text of the graph is escaped.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from html import escape
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from rayft.graph.cypher.literals import short_text
from rayft.graph.values import Node, Relationship

__all__ = ["graph_picture"]

_RADIUS: Final = 14
_WIDTH: Final = 700  # a picture is wider only if its nodes would crowd
_GAP_MIN, _EDGE_LENGTH_MAX = 70, 190
_MARGIN: Final = 70
_STEPS: Final = 300
_NAME_CHARS: Final = 20
_NAMED_RELATIONSHIPS_MAX: Final = 60  # the types of more would hide the picture
# Okabe and Ito's colours, which people with colour blindness can tell apart.
_COLOURS: Final = ("#56b4e9", "#e69f00", "#009e73", "#cc79a7", "#f0e442", "#0072b2", "#d55e00")
_GREY: Final = "#8c8c8c"
_CAPTIONS: Final = ("name", "title", "label", "id")

Points = npt.NDArray[np.float64]


def graph_picture(nodes: Sequence[Node], relationships: Sequence[Relationship]) -> str:
    """Draw a graph as an ``svg`` element. Both ends of each relationship must be in ``nodes``."""
    numbers = {node.id: number for number, node in enumerate(nodes)}
    pairs = [(numbers[one.start], numbers[one.end]) for one in relationships]
    places = _layout(len(nodes), pairs)
    labels = dict.fromkeys(node.labels[0] for node in nodes if node.labels)
    colours = {label: _COLOURS[number % len(_COLOURS)] for number, label in enumerate(labels)}
    places += _MARGIN - places.min(axis=0)
    width, height = places.max(axis=0) + _MARGIN
    parts = [
        *_relationships(relationships, pairs, places),
        *(_node(node, place, colours) for node, place in zip(nodes, places, strict=True)),
    ]
    legend = " ".join(
        f'<span style="color:{colour}">&#9679;</span>&nbsp;{escape(label)}'
        for label, colour in colours.items()
    )
    return (
        f'<svg role="img" viewBox="0 0 {width:.0f} {height:.0f}" width="{width:.0f}" '
        'style="max-width:100%;height:auto" font-family="sans-serif" font-size="12" '
        f'text-anchor="middle" fill="currentColor">{"".join(parts)}</svg><div>{legend}</div>'
    )


def _layout(count: int, pairs: Sequence[tuple[int, int]]) -> Points:
    """Place the nodes by a force-directed layout, with gravity to keep parts together."""
    linked = np.zeros((count, count))
    for start, end in pairs:
        linked[start, end] = linked[end, start] = 1
    size = np.sqrt(count)
    places: Points = np.random.default_rng(0).uniform(-size, size, (count, 2)) / 2
    for reach in np.linspace(size / 4, 0.002, _STEPS):
        offsets = places[:, None] - places[None]
        distances = np.maximum(np.hypot(offsets[..., 0], offsets[..., 1]), 0.01)
        pushes = 0.5 / distances**3 + 0.15 / distances**2 - linked * distances
        forces = (offsets * pushes[..., None]).sum(axis=1) - places * (0.2, 0.45)
        lengths = np.maximum(np.hypot(*forces.T), 1e-9)[:, None]
        places += forces / lengths * np.minimum(lengths, reach)
    np.fill_diagonal(distances, size * 10)
    uncrowded = _GAP_MIN / float(np.median(distances.min(axis=1)))
    fitting = _WIDTH / max(float(np.ptp(places, axis=0).max()), 1e-9)
    return places * min(max(fitting, uncrowded), _EDGE_LENGTH_MAX)


def _node(node: Node, place: Points, colours: Mapping[str, str]) -> str:
    colour = colours[node.labels[0]] if node.labels else _GREY
    x, y = place
    return (
        f'<g>{_tooltip(node)}<circle cx="{x:.0f}" cy="{y:.0f}" r="{_RADIUS}" fill="{colour}"/>'
        f'<text x="{x:.0f}" y="{y + _RADIUS + 13:.0f}">{_name(_caption(node))}</text></g>'
    )


def _caption(node: Node) -> Any:
    named = {name.lower(): value for name, value in node.properties.items()}
    values = [named[name] for name in _CAPTIONS if name in named]
    values += [value for value in named.values() if isinstance(value, str)]
    return next(iter([*values, *named.values()]), "")


def _relationships(
    relationships: Sequence[Relationship], pairs: Sequence[tuple[int, int]], places: Points
) -> Iterator[str]:
    between: dict[tuple[int, int], list[tuple[Relationship, int, int]]] = defaultdict(list)
    for relationship, (start, end) in zip(relationships, pairs, strict=True):
        between[min(start, end), max(start, end)].append((relationship, start, end))
    for parallel in between.values():
        for number, (relationship, start, end) in enumerate(parallel):
            if start == end:
                curve = _loop(places[start], number)
            else:
                bend = (number - (len(parallel) - 1) / 2) * min(36, 120 / len(parallel))
                curve = _arc(places[start], places[end], bend if start < end else -bend)
            name = relationship.type if len(pairs) <= _NAMED_RELATIONSHIPS_MAX else ""
            yield f"<g>{_tooltip(relationship)}{_arrow(curve, name)}</g>"


def _arc(start: Points, end: Points, bend: float) -> Points:
    """The four points of a Bézier curve between the rims of two nodes."""
    along = end - start
    aside = _unit(along)[::-1] * (1, -1) * bend * 0.8
    first, second = start + along / 3 + aside, end - along / 3 + aside
    rims = start + _unit(first - start) * _RADIUS, end + _unit(second - end) * _RADIUS
    return np.array([rims[0], first, second, rims[1]])


def _loop(place: Points, number: int) -> Points:
    size = min(3.6 + 1.2 * number, 6)
    shape: Points = np.array([(-0.6, -0.8), (-2.2, -size), (2.2, -size), (0.6, -0.8)])
    return place + _RADIUS * shape


def _arrow(curve: Points, name: str) -> str:
    """Draw a relationship as SVG. Its head is a polygon, since markers' ids would collide."""
    tip, back = curve[3], _unit(curve[2] - curve[3])
    aside = back[::-1] * (3.5, -3.5)
    head = _points(np.array([tip, tip + 9 * back + aside, tip + 9 * back - aside]))
    x, y = np.array([1, 3, 3, 1]) @ curve / 8
    dx, dy = curve[3] - curve[0]
    angle = (np.degrees(np.arctan2(dy, dx)) + 90) % 180 - 90
    return (
        f'<path d="M{_points(curve[:1])} C{_points(curve[1:])}" fill="none" stroke="{_GREY}"/>'
        f'<polygon points="{head}" fill="{_GREY}"/><text font-size="9" y="-3" opacity="0.8" '
        f'transform="translate({x:.0f} {y:.0f}) rotate({angle:.0f})">{_name(name)}</text>'
    )


def _unit(vector: Points) -> Points:
    return vector / max(float(np.hypot(*vector)), 1e-9)


def _points(points: Points) -> str:
    return " ".join(f"{x:.1f},{y:.1f}" for x, y in points)


def _name(value: Any) -> str:
    return escape(short_text(value, _NAME_CHARS))


def _tooltip(entity: Node | Relationship) -> str:
    return f"<title>{escape(short_text(entity, 400))}</title>"
