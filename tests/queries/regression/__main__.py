"""Compares this checkout with the last release: ``python -m tests.queries.regression``.

It lists each statement whose rows, stored graph or error differ, or that takes three times the CPU
time, and each mix of long and short work in which a short statement waits three times as long.
"""

import argparse
import math
import sys
import time
from collections import Counter
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.queries.regression.compare import SLOWDOWN_MAX, Verdict, explanations, verdict
from tests.queries.regression.suites import SUITES
from tests.queries.regression.versions import LAST_RELEASE, ROOT, Version, source_of, start
from tests.queries.regression.waits import MIXES, PATIENCE_SECONDS

# A shorter wait may be due to other programs on the machine.
_WAIT_SECONDS_MIN = 1
_MIX_SECONDS_MAX = 120


def compare_statements(suite, sources, containing):
    with closing(Version(sources[0])) as current, closing(Version(sources[1])) as release:
        for statement in suite.statements():
            if containing in statement.text:
                judged = verdict(statement, current, release, suite.seconds_max, timed=suite.timed)
                yield statement.text, judged


def compare_waits(sources):
    """Both versions run at the same time, so that they meet the same load."""
    for number, mix in enumerate(MIXES):
        with ExitStack() as stack:
            processes = []
            for source in sources:
                directory = stack.enter_context(TemporaryDirectory())
                processes.append(start("waits.py", source, str(number), directory))
                stack.callback(processes[-1].kill)
            new, old = (float(each.communicate(timeout=_MIX_SECONDS_MAX)[0]) for each in processes)
        description = f"the longest wait is {new:.1f} s; before: {old:.1f} s"
        if new == math.inf:
            yield mix.__name__, Verdict("FAILS", "a statement has failed")
            continue
        is_unanswered = new >= PATIENCE_SECONDS > old  # its true wait is unknown
        is_longer = is_unanswered or new > max(_WAIT_SECONDS_MIN, SLOWDOWN_MAX * old)
        yield mix.__name__, Verdict("WAITS" if is_longer else "same", description)


def report(part, verdicts, reasons) -> bool:
    """Print what differs, and return whether every difference has an explanation."""
    began = time.monotonic()
    counts = Counter()
    explained = Counter()
    for text, judged in verdicts:
        key = judged.key(text)
        if key in reasons:
            explained[reasons[key]] += 1
            counts["explained"] += 1
            continue
        counts[judged.word] += 1
        if judged.description:
            print(f"{key} {judged.word} {' '.join(text.split())[:600]}\n    {judged.description}")
    words = ", ".join(f"{count} {word}" for word, count in counts.most_common())
    print(f"== {part}: {words} ({time.monotonic() - began:.0f} s)")
    for reason, count in explained.items():
        print(f"    {count}: {reason}")
    return not any(word.isupper() for word in counts)


def main() -> int:
    parts = [*SUITES, "waits"]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--release", default=LAST_RELEASE, help="the commit to compare with")
    parser.add_argument("--commit", help="judge this commit instead of the checkout")
    parser.add_argument("--parts", nargs="+", choices=parts, default=parts)
    parser.add_argument("--containing", default="", help="run only the statements with this text")
    options = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True, errors="backslashreplace")
    reasons = {} if options.commit else explanations()
    has_passed = True
    with TemporaryDirectory() as directory:
        commits = [options.commit, options.release]
        sources = [source_of(commit, Path(directory)) if commit else ROOT for commit in commits]
        for part in options.parts:
            if part in SUITES:
                verdicts = compare_statements(SUITES[part], sources, options.containing)
            else:
                verdicts = compare_waits(sources)
            has_passed &= report(part, verdicts, reasons)
    return int(not has_passed)


if __name__ == "__main__":
    sys.exit(main())
