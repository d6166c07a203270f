"""The reference of error codes: all that ``bolt/status.py`` lists, with their meanings."""

import tomllib
from pathlib import Path

from rayft.bolt.status import GQL_STATUSES, retryable
from tests.project.manual.markdown import table

MEANINGS = Path(__file__).with_name("error_meanings.toml")

INTRODUCTION = """# Error codes

Each error has one of Neo4j's codes, and a message that says what is wrong. Drivers and
`rayft.QueryError` have them as `code` and `message`.

After an error, nothing of the transaction has been written. There are two exceptions.
`TransactionCommitFailed` means that the write may have been committed. And a statement that commits
in batches keeps the batches before the error; its message says how many.

*Retried* says whether drivers run a managed transaction (`execute_query`, `execute_write`) again by
themselves. From Bolt 5.7 on, an error also has a GQLSTATUS: the one below, or a more exact one."""


def errors_page() -> str:
    meanings = tomllib.loads(MEANINGS.read_text("utf-8"))
    rows: dict[str, list[tuple[str, ...]]] = {}
    for code in sorted(GQL_STATUSES, key=lambda code: code.split(".")[2:]):
        category, title = code.split(".")[2:]
        meaning = meanings.get(category, {}).pop(title, None)
        assert meaning, f"say in {MEANINGS} what {code} means"
        row = (f"`{code}`", meaning, "yes" if retryable(code) else "no", GQL_STATUSES[code][0])
        rows.setdefault(category, []).append(row)
    unused = [title for titles in meanings.values() for title in titles]
    assert not unused, f"{MEANINGS} explains codes that bolt/status.py lacks: {unused}"
    header = ("code", "meaning and remedy", "retried", "GQLSTATUS")
    sections = [f"## {category}\n\n{table(header, each)}" for category, each in rows.items()]
    return "\n\n".join([INTRODUCTION, *sections])
