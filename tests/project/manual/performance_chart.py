"""Draws the chart of docs/performance.md from the first table of that page."""

import math
import re
from html import escape
from pathlib import Path

PAGE = Path(__file__).parents[3] / "docs" / "performance.md"
CHART = PAGE.with_suffix(".svg")

# Positions in pixels.
WIDTH, TOP, ROW_HEIGHT = 860, 58, 22
PEER_X, AXIS_LEFT, AXIS_RIGHT = 350, 490, 815
BETTER, WORSE, GREY = "#2f72b8", "#c4531d", "#59636e"


def comparisons(page: str) -> list[tuple[str, str, str]]:
    """The workload, the peer and the ratio in each row of the page's first table."""
    lines = re.findall(r"(?:^\|.*\n)+", page, re.MULTILINE)[0].splitlines()[2:]
    plain = (re.sub(r"\]\([^)]*\)|[\[`*]", "", line) for line in lines)
    rows = ([cell.strip() for cell in line.strip("|").split("|")] for line in plain)
    return [(row[0], row[1], row[-1]) for row in rows]


def chart(page: str) -> str:
    """An SVG with one bar for each ratio. The axis is logarithmic, and the bars start at 1."""
    rows = comparisons(page)
    ratios = [float(ratio) for _, _, ratio in rows]
    low, high = min(0.1, *ratios), max(10, *ratios)
    bottom = TOP + len(rows) * ROW_HEIGHT

    def x_of(ratio: float) -> int:
        return round(AXIS_LEFT + (AXIS_RIGHT - AXIS_LEFT) * math.log(ratio / low, high / low))

    middle = x_of(1)
    parts = [
        f'<rect width="{WIDTH}" height="{bottom + 30}" fill="#fff"/>',
        _text(12, 22, "Rayft's time or size divided by the peer's (logarithmic scale)"),
        _text(middle - 8, TOP - 10, "← Rayft is better", "end", BETTER),
        _text(middle + 8, TOP - 10, "the peer is better →", "start", WORSE),
    ]
    for tick in (0.01, 0.03, 0.1, 0.3, 1, 3, 10, 30, 100):
        if low <= tick <= high:
            colour = GREY if tick == 1 else "#e4e7eb"
            parts.append(f'<path d="M{x_of(tick)} {TOP}V{bottom}" stroke="{colour}"/>')
            parts.append(_text(x_of(tick), bottom + 18, str(tick), "middle", GREY))
    for index, (workload, peer, ratio) in enumerate(rows):
        y, end = TOP + index * ROW_HEIGHT + 15, x_of(float(ratio))
        colour, gap, anchor = (BETTER, -5, "end") if end < middle else (WORSE, 5, "start")
        parts += [
            _text(12, y, workload),
            _text(PEER_X, y, peer, "start", GREY),
            f'<path d="M{middle} {y - 4}H{end}" stroke="{colour}" stroke-width="14"/>',
            _text(end + gap, y, ratio, anchor),
        ]
    head = (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" '
        f'viewBox="0 0 {WIDTH} {bottom + 30}" font-family="sans-serif" font-size="13">'
    )
    return "\n".join([head, *parts, "</svg>\n"])


def _text(x: int, y: int, words: str, anchor: str = "start", colour: str = "#1f2328") -> str:
    return f'<text x="{x}" y="{y}" text-anchor="{anchor}" fill="{colour}">{escape(words)}</text>'


def write_chart() -> None:
    CHART.write_text(chart(PAGE.read_text("utf-8")), "utf-8")


if __name__ == "__main__":
    write_chart()
