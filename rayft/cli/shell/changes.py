"""The shell's command ``:changes``, which shows a branch's diff as a table for review.

``read_changes`` counts all rows of ``rayft.branch.diff()``, and keeps the first ones of each kind.
``BranchChanges`` formats them, with a summary and the statement that merges them.

The rows and the state come from one query, so the statement that is printed last merges exactly
the changes that were counted. The branch's texts are not trusted, so control characters are escaped
(``visible``).
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from rayft.client.handle_result import Record
from rayft.graph.cypher.syntax.literals import cypher_name, shown
from rayft.graph.values.number_vectors import NumberVector
from rayft.handle.database import Database

COLUMNS: Final = ("change", "kind", "which", "values")
# The limit applies to each kind of change, so that a few deletions show beside a million new nodes.
LISTED_MAX: Final = 1_000
_LISTED_CHARS_MAX: Final = 30_000  # of the values of each kind of change
_NUMBERS_MAX: Final = 8  # a longer list of numbers, such as an embedding, is shortened
_NUMBERS_SHOWN: Final = 3
_KEYS_NAMED_MAX: Final = 10
_VALUE_CHARS_MAX: Final = 400
_CAPTION_CHARS_MAX: Final = 40
_CONTEXT_CHARS: Final = 40  # how much of two long values is shown before their first difference
_CAPTION_KEYS: Final = (
    "name",
    "title",
    "label",
    "caption",
    "username",
    "email",
    "code",
    "id",
    "uuid",
    "key",
)
_DIFF: Final = "CALL rayft.branch.diff() YIELD change, entity, id, before, after, state"
_NODES: Final = "MATCH (n) WHERE id(n) IN $ids RETURN id(n), labels(n), properties(n)"


@dataclass
class BranchChanges:
    """The changes of the branch ``parent@name``."""

    parent: str
    name: str
    state: str = "unchanged"
    counts: Counter[tuple[str, str]] = field(default_factory=Counter)  # by change and entity
    keys: Counter[str] = field(default_factory=Counter)  # how many entities each has changed in
    listed: list[Record] = field(default_factory=list)
    captions: dict[int, str] = field(default_factory=dict)  # by the id of the node
    behind: int = 0
    warnings: list[str] = field(default_factory=list)

    def rows(self, *, repeats: bool) -> Iterator[list[str]]:
        """Yield a row for each value. Without ``repeats``, only the first names its entity."""
        for change, entity, number, before, after, _ in self.listed:
            lead = [change, *self._described(entity, number, after or before)]
            for value in list(_values(entity, before, after)) or [""]:
                yield [*lead, value]
                lead = lead if repeats else ["", "", ""]

    def remarks(self) -> Iterator[str]:
        """Yield the lines that follow the table. The last one says how to merge."""
        if len(self.listed) < (total := self.counts.total()):
            yield f"Listed: {len(self.listed):,} of {total:,}. rayft.branch.diff() returns all."
        if self.behind:
            yield f"The branch lacks {_counted(self.behind, 'later change')} of {self.parent}."
        yield from (f"warning: {warning}" for warning in self.warnings)
        if self.counts:
            names = f"{cypher_name(self.name)} INTO {cypher_name(self.parent)}"
            yield f"To merge exactly this: MERGE BRANCH {names} AT STATE '{self.state}'"

    def summary(self) -> Iterator[str]:
        """Yield the lines that precede the table."""
        sentences = []
        for change in ("created", "changed", "deleted"):
            parts = [
                _counted(count, of) for (how, of), count in self.counts.items() if how == change
            ]
            if parts:
                sentences.append(f"{change.capitalize()}: {', '.join(parts)}.")
        yield " ".join(sentences) or "This branch has changed nothing."
        if self.keys:
            common = self.keys.most_common(_KEYS_NAMED_MAX)
            parts = [f"{cypher_name(key):.{_CAPTION_CHARS_MAX}} ({n:,})" for key, n in common]
            others = len(self.keys) - len(common)
            if others:
                parts.append(f"and {others:,} more")
            yield f"Changed properties: {', '.join(parts)}."

    def _described(self, entity: str, number: int, item: Mapping[str, Any]) -> tuple[str, str]:
        if entity == "node":
            return " ".join(map(_label, item["labels"])), self.captions[number]
        if entity == "relationship":
            ends = (self.captions.get(item[end], f"node {item[end]}") for end in ("start", "end"))
            return f"[{_label(item['type'])}]", " → ".join(ends)
        return f"{item['type']} {entity}", item["name"]


def read_changes(branch: Database, parent: str, name: str) -> BranchChanges:
    """Read the changes through a handle to the branch. Raises ``QueryError``."""
    changes = BranchChanges(parent, name)
    chars: Counter[tuple[str, str]] = Counter()
    for row in branch.query(_DIFF, read=True):
        changes.state = row["state"]
        changes.counts[kind := (row["change"], row["entity"])] += 1
        if row["entity"] == "node":
            node = row["before"] or row["after"]  # the reviewer knows it by its old name
            changes.captions[row["id"]] = _caption(row["id"], node["labels"], node["properties"])
        if row["change"] == "changed" and row["id"] is not None:
            changes.keys.update(_changed_keys(row["before"], row["after"]))
        if changes.counts[kind] <= LISTED_MAX and chars[kind] < _LISTED_CHARS_MAX:
            chars[kind] += sum(map(len, _values(row["entity"], row["before"], row["after"])))
            changes.listed.append(row)
    links = [
        row["after"] or row["before"] for row in changes.listed if row["entity"] == "relationship"
    ]
    unchanged = {link[end] for link in links for end in ("start", "end")} - changes.captions.keys()
    for number, labels, properties in branch.query(_NODES, read=True, ids=sorted(unchanged)):
        changes.captions[number] = _caption(number, labels, properties)
    names = {"name": name, "parent": parent}
    status = branch.query("SHOW BRANCH STATUS $name FROM $parent", names, read=True).single()
    changes.behind = status["behind"]
    changes.warnings = status["warnings"]
    return changes


def visible(text: str) -> str:
    """Replace the characters that a terminal would obey or hide by their escapes."""
    return "".join(one if one.isprintable() else ascii(one)[1:-1] for one in text)


def _counted(count: int, noun: str) -> str:
    ending = "" if count == 1 else "es" if noun == "index" else "s"
    return f"{count:,} {noun}{ending}"


def _label(name: str) -> str:
    return f":{cypher_name(name)}"


def _caption(number: int, labels: list[str], properties: Mapping[str, Any]) -> str:
    """Return a short name for a node: its name or title, another text, or else its id."""
    by_lowercase = {key.lower(): value for key, value in sorted(properties.items())}
    values = [
        *(by_lowercase[key] for key in _CAPTION_KEYS if key in by_lowercase),
        *(value for key, value in by_lowercase.items() if key.endswith(("name", "title"))),
        *by_lowercase.values(),
    ]
    words = (value for value in values if isinstance(value, str) and value)
    if text := next(words, ""):
        return text if len(text) <= _CAPTION_CHARS_MAX else f"{text[: _CAPTION_CHARS_MAX - 1]}…"
    if key := next((key for key in _CAPTION_KEYS if key in by_lowercase), ""):
        return shown(by_lowercase[key])[:_CAPTION_CHARS_MAX]
    return f"{labels[0] if labels else 'node'} #{number}"


def _values(
    entity: str, before: Mapping[str, Any] | None, after: Mapping[str, Any] | None
) -> Iterator[str]:
    """Yield the differences of a changed entity, or all properties of any other."""
    sides = [side for side in (before, after) if side is not None]
    if entity not in ("node", "relationship"):
        yield " → ".join(map(_definition, sides))
    elif before is None or after is None:
        for key, value in sorted(sides[0]["properties"].items()):
            yield f"{cypher_name(key)}: {_shortened(value)[0]}"
    else:
        old_labels = set(before.get("labels", ()))
        new_labels = set(after.get("labels", ()))
        yield from (f"{_label(label)} added" for label in sorted(new_labels - old_labels))
        yield from (f"{_label(label)} removed" for label in sorted(old_labels - new_labels))
        for key in _changed_keys(before, after):
            texts = _shortened(*(side["properties"].get(key) for side in sides))
            yield f"{cypher_name(key)}: {' → '.join(texts)}"


def _changed_keys(before: Mapping[str, Any], after: Mapping[str, Any]) -> list[str]:
    old = before["properties"]
    new = after["properties"]
    # Unlike ==, the texts tell 1 from 1.0, and find NaN unchanged.
    return [key for key in sorted({*old, *new}) if repr(old.get(key)) != repr(new.get(key))]


def _shortened(*values: Any) -> list[str]:
    """Return the texts of one or two values. Long ones are cut around their first difference."""
    numbers = list(map(_many_numbers, values))
    if not any(numbers):
        texts = list(map(shown, values))
        start = max(_common_length(*texts) - _CONTEXT_CHARS, 0) if len(texts) > 1 else 0
        return [_excerpt(text, start) for text in texts]
    start = _common_length(*numbers) if len(numbers) > 1 else 0
    return [
        _some_numbers(own, start) if own else _excerpt(shown(value))
        for value, own in zip(values, numbers, strict=True)
    ]


def _many_numbers(value: Any) -> list[float]:
    """Return the items of a long vector or list of numbers, and none for other values."""
    items = value.to_native() if isinstance(value, NumberVector) else value
    is_long = isinstance(items, list) and len(items) > _NUMBERS_MAX
    return items if is_long and all(type(item) in (int, float) for item in items) else []


def _some_numbers(numbers: list[float], start: int) -> str:
    end = start + _NUMBERS_SHOWN
    parts = [f"{one:.4g}" if type(one) is float else str(one) for one in numbers[start:end]]
    shown_parts = ["…"] * (start > 0) + parts + ["…"] * (end < len(numbers))
    return f"[{', '.join(shown_parts)}] ({len(numbers):,} numbers)"


def _common_length(one: Sequence[object], other: Sequence[object]) -> int:
    differences = (
        at for at, pair in enumerate(zip(one, other, strict=False)) if pair[0] != pair[1]
    )
    return next(differences, min(len(one), len(other)))


def _excerpt(text: str, start: int = 0) -> str:
    if len(text) <= _VALUE_CHARS_MAX:
        return text
    part = text[start : start + _VALUE_CHARS_MAX]
    return f"{'…' if start else ''}{part} [cut from {len(text):,} characters]"


def _definition(rule: Mapping[str, Any]) -> str:
    owners = "|".join(map(cypher_name, rule["labelsOrTypes"])) or "all"
    details = [str(rule[key]) for key in ("propertyType", "enforcedLabel") if key in rule]
    details += [shown(rule["options"])] if "options" in rule else []
    return " ".join([f"{owners}({', '.join(rule['properties'])})", *details])
