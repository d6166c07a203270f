"""Ways to spoil a query: tokens lost, doubled, exchanged; ends cut off; noise; deep nesting."""

import re
from collections.abc import Callable
from random import Random

from tests.queries.fuzz.seeds import SEEDS, VALUES, random_call, random_operation

__all__ = ["spoiled"]

_TOKENS = re.compile(r"\w+|'[^']*'|\s+|[<>=!]=|.", re.DOTALL)
_NOISE = "'\"`\\\0\n\r\t$({[<|:;,.*/-+%&!@#~?^_=0eEx\u00e9\u0661\u200b\ud83d\U0001f600\ufeff"
_NESTS = (("(", ")"), ("[", "]"), ("{a: ", "}"), ("NOT ", ""), ("-", ""), ("", "[0]"), ("", ".a"))
_NESTS += (("abs(", ")"), ("CASE WHEN true THEN ", " END"), ("[x IN ", " | x]"), ("", " + 1"))


def _delete(tokens: list[str], random: Random) -> None:
    at = random.randrange(len(tokens))
    del tokens[at : at + random.choice((1, 1, 2, 5))]


def _double(tokens: list[str], random: Random) -> None:
    at = random.randrange(len(tokens))
    part = tokens[at : at + random.choice((1, 1, 3, 9))]
    tokens[at:at] = part * random.choice((1, 1, 2))


def _exchange(tokens: list[str], random: Random) -> None:
    a, b = random.randrange(len(tokens)), random.randrange(len(tokens))
    tokens[a], tokens[b] = tokens[b], tokens[a]


def _truncate(tokens: list[str], random: Random) -> None:
    del tokens[random.randrange(len(tokens)) :]


def _noise(tokens: list[str], random: Random) -> None:
    noise = "".join(random.choice(_NOISE) for _ in range(random.randint(1, 4)))
    tokens.insert(random.randrange(len(tokens) + 1), noise)


def _nest(tokens: list[str], random: Random) -> None:
    opening, closing = random.choice(_NESTS)
    depth = random.choice((2, 10, 90, 190, 250, 2_000))
    at = random.randrange(len(tokens))
    tokens[at] = opening * depth + tokens[at] + closing * depth


def _graft(tokens: list[str], random: Random) -> None:
    other = _TOKENS.findall(random.choice(SEEDS))
    begin = random.randrange(len(other))
    at = random.randrange(len(tokens))
    tokens[at : at + random.randint(0, 3)] = other[begin : begin + random.randint(1, 12)]


def _replace(tokens: list[str], random: Random) -> None:
    tokens[random.randrange(len(tokens))] = random.choice(VALUES)


def _join(tokens: list[str], random: Random) -> None:
    tokens += [" ", random.choice(SEEDS)]


_WAYS: tuple[Callable[[list[str], Random], None], ...] = (
    _delete,
    _delete,
    _double,
    _exchange,
    _exchange,
    _truncate,
    _noise,
    _nest,
    _graft,
    _graft,
    _graft,
    _replace,
    _replace,
    _replace,
    _join,
)


def _with_other_values(random: Random) -> str:
    """A good query with one or two of its literals and properties exchanged for other values."""
    tokens: list[str] = _TOKENS.findall(random.choice(SEEDS))
    places = [at for at, token in enumerate(tokens) if re.match(r"\d+$|'|true|null|[xs]$", token)]
    for at in random.sample(places, min(len(places), random.choice((1, 1, 2)))):
        if tokens[at - 1] != "." and tokens[at + 1 : at + 2] != [":"]:
            tokens[at] = random.choice(VALUES)
    return "".join(tokens)


def spoiled(random: Random) -> str:
    """A query that is probably wrong; the same for the same state of ``random``."""
    kind = random.random()
    if kind < 0.15:
        return random_call(random)
    if kind < 0.25:
        return random_operation(random)
    if kind < 0.5:
        return _with_other_values(random)
    tokens: list[str] = _TOKENS.findall(random.choice(SEEDS))
    for _ in range(random.choice((1, 1, 1, 2, 3, 5))):
        if tokens:
            random.choice(_WAYS)(tokens, random)
    return "".join(tokens)
