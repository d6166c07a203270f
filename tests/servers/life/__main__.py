"""Lives many lives: ``python -m tests.servers.life --seeds 100``."""

import argparse
import sys
import traceback
from collections import Counter

import pytest
import structlog

from tests.servers.life.life import STEPS
from tests.servers.life.running import live


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=1)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--steps", type=int, default=60)
    parser.add_argument("--log", action="store_true", help="show what the servers log")
    options = parser.parse_args()
    if not options.log:
        structlog.configure(processors=[], logger_factory=structlog.ReturnLoggerFactory())
    taken, failed = Counter(dict.fromkeys(STEPS, 0)), []
    for seed in range(options.first, options.first + options.seeds):
        try:
            taken.update(live(seed, options.steps))
        except Exception, pytest.fail.Exception:
            traceback.print_exc()
            failed.append(seed)
        print(f"seed {seed}: {'FAILED' if seed in failed else 'passed'}", flush=True)
    print(", ".join(f"{name} {count}" for name, count in sorted(taken.items())))
    print(f"{options.seeds - len(failed)} passed, {len(failed)} failed", *failed)
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
