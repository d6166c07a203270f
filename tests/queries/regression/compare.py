"""Judges how a statement fares beside a release.

It must not start to fail, fail in another way, change its rows or the graph that it leaves, or take
three times the CPU time. ``explained.txt`` lists the exceptions, each under its reason.
"""

import hashlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

SLOWDOWN_MAX = 3
# Shorter times are mostly noise.
_SECONDS_MIN = 0.010
_ERROR_SECONDS_MAX = 15
_REPEATS = 2
_THREAD = ThreadPoolExecutor(1)


class Verdict(NamedTuple):
    word: str  # in capitals if it needs an explanation
    description: str = ""
    # What an explanation covers. If the statement changes once more, it needs a new one.
    evidence: str = ""

    def key(self, text: str) -> str:
        return hashlib.sha256(ascii([self.word, self.evidence, text]).encode()).hexdigest()[:10]


def explanations() -> dict[str, str]:
    """The reason for each key of an accepted difference."""
    reasons = {}
    _, *paragraphs = Path(__file__).with_name("explained.txt").read_text("utf-8").split("\n\n")
    for paragraph in paragraphs:
        reason, *lines = paragraph.strip().splitlines()
        reasons |= {line.split()[0]: reason for line in lines}
    return reasons


def verdict(statement, current, release, seconds_max, *, timed) -> Verdict:
    """Run a statement on both versions. The release is stopped after ``seconds_max``."""
    running = _THREAD.submit(release.run, statement, seconds_max)
    now = current.run(statement, seconds_max)
    before = running.result()
    if before.status == "stopped" and now.status in ("stopped", "answered"):
        return Verdict("too long for the release")
    if before.status == "stopped":  # it may have been on its way to the same error
        before = release.run(statement, _ERROR_SECONDS_MAX)
    patience = max(seconds_max, (SLOWDOWN_MAX + 1) * before.seconds)
    if now.status == "stopped" and patience > seconds_max:
        now = current.run(statement, patience)
    pairs = [(before, now)]
    if now.seconds < _SECONDS_MIN or not timed:
        generated = current.run(statement, patience, generated=True)
        if generated.status == "stopped":
            earlier = release.run(statement, patience / SLOWDOWN_MAX, generated=True)
            if earlier.status != "stopped":
                return Verdict("SLOWER", f"generated code was stopped after {patience} s")
        if _difference(before, generated):  # the release's two execution paths may differ, too
            pairs.append((release.run(statement, patience, generated=True), generated))
    for expected, outcome in pairs:
        if word := _difference(expected, outcome):
            return Verdict(word, f"{outcome.detail}\n    before: {expected.detail}", outcome.detail)
    if now.status == "failed":
        return Verdict("fails as before")
    old = before.seconds
    new = now.seconds
    for _ in range(_REPEATS if timed and now.status == "answered" else 0):
        if _is_slower(old, new):  # one run may have paid for a cache or a collection
            old = min(old, release.run(statement, seconds_max).seconds)
            new = min(new, current.run(statement, patience).seconds)
    if now.status == "stopped" or (timed and _is_slower(old, new)):
        times = f"{now.status} after {new * 1e3:.0f} ms; before: {old * 1e3:.1f} ms"
        return Verdict("SLOWER", times)
    return Verdict("faster" if timed and _is_slower(new, old) else "same")


def _difference(before, now) -> str:
    if now.status == "crashed":
        return "CRASHES"
    if now.status == "stopped":
        return ""  # the times decide
    if (now.status, now.detail) == (before.status, before.detail):
        return ""
    if now.status == "answered":
        return "DIFFERS" if before.status == "answered" else "NO-LONGER-FAILS"
    return "OTHER-ERROR" if now.status == before.status else "FAILS"


def _is_slower(old, new):
    return new > max(_SECONDS_MIN, SLOWDOWN_MAX * old)
