"""Spoil queries and run them: ``python -m tests.queries.fuzz --count 100000 --seed 0``.

Each kind of finding is printed once, with the shortest text that showed it; last come the numbers.
"""

import argparse
import sys
import time

from tests.queries.fuzz.check import Finding, Fuzzer, fuzz

_AT_ONCE = 500


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.queries.fuzz", description=__doc__)
    parser.add_argument("--count", type=int, default=20_000, help="how many texts")
    parser.add_argument("--seed", type=int, default=0, help="of the random choices")
    parser.add_argument("--seconds", type=float, default=float("inf"), help="the time limit")
    given = parser.parse_args()
    fuzzer = Fuzzer()
    kinds: dict[str, Finding] = {}
    found = done = 0
    begin = time.monotonic()
    while done < given.count and time.monotonic() - begin < given.seconds:
        for finding in fuzz(given.seed + done, min(_AT_ONCE, given.count - done), fuzzer):
            found += 1
            kind = _kind(finding)
            known = kinds.get(kind)
            if known is None or len(finding.text) < len(known.text):
                kinds[kind] = finding
        done += _AT_ONCE
    for finding in kinds.values():
        print(f"--- {finding}\n", flush=True)
    print(f"{done} texts: {fuzzer.outcomes}; {found} findings of {len(kinds)} kinds")
    return 1 if kinds else 0


def _kind(finding: Finding) -> str:
    """The lines of code where it happened, or the beginning of the message."""
    places = [line for line in finding.what.splitlines() if line.strip().startswith("File ")]
    return places[-1] if places else finding.what[:60]


if __name__ == "__main__":
    sys.exit(main())
