"""Runs Cypher scripts on a cluster, each statement once, even if the run is interrupted.

Several statements share one transaction. That transaction also updates the script's progress
(``progress.py``): the number of completed statements and a digest of their text. So the user can
correct a script at the failed statement, and resume from there.

A statement that cannot share a transaction, such as a schema change, runs alone with an idempotency
key. A statement that commits in batches cannot have such a key, so it is never retried
automatically.
"""

import hashlib
import re
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Any, Final
from uuid import uuid4

from rayft.actors.database.databases.directory import FIRST
from rayft.actors.database.statements.classification import TransactionUse, transaction_use
from rayft.client.errors import QueryError
from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.cypher.parser.scripts import ScriptStatement, split_script
from rayft.graph.cypher.parser.use_clauses import without_use
from rayft.graph.cypher.syntax.commands import Command, UseDatabase
from rayft.graph.errors import GraphError
from rayft.graph.storage.sources import LoadRecord
from rayft.option_spelling import either
from rayft.transfer.entities import FileProblem
from rayft.transfer.loads import ImportStopped, import_with
from rayft.transfer.older_scripts import modernized
from rayft.transfer.progress import Progress, forget
from rayft.transfer.text_files import TextFile

STATEMENTS_MAX: Final = 500  # the most statements in one transaction
CHARS_MAX: Final = 1 << 20
_PIECE_CHARS: Final = 1 << 16

# Transaction markers of cypher-shell scripts. The import chooses its own transactions.
_IGNORED: Final = (":begin", ":commit")
# The error codes with which a change of the schema fails if it is repeated.
_DONE_BEFORE: Final = re.compile("AlreadyExists|DropFailed|NotFound")


def check_script(path: Path, encoding: str, statements_max: int | None = None) -> None:
    """Parse a script, or its first ``statements_max`` statements.

    Raises ``FileProblem`` on errors.
    """
    for statement in islice(_statements(TextFile(path, encoding)), statements_max):
        if statement.is_command:
            continue
        try:
            parsed = parse(without_use(statement.text))
        except GraphError as error:
            raise FileProblem(f"{path}:{statement.line}: {error}\nNothing was done") from None
        if _leaves_database(parsed):
            raise FileProblem(
                f"{path}:{statement.line}: an import writes to a single database. Remove USE "
                "DATABASE, and name the database with "
                f"{either(command='--database', python='use()')}. Nothing was done"
            )


def _leaves_database(parsed: object) -> bool:
    """Whether a statement is USE DATABASE with another name than the default database's."""
    action = parsed.action if isinstance(parsed, Command) else None
    return isinstance(action, UseDatabase) and str(action.name).lower() not in FIRST.names


def _statements(file: TextFile) -> Iterator[ScriptStatement]:
    with file.open() as text:
        pieces = iter(lambda: "".join(text.readlines(_PIECE_CHARS)), "")
        for statement in modernized(split_script(pieces)):
            if statement.is_command and (word := statement.text.split()[0]).lower() not in _IGNORED:
                raise FileProblem(
                    f"{file.path}:{statement.line}: {word} is a command of the shell. Run this "
                    "script with rayft shell -f"
                )
            yield statement


class ScriptRunner:
    """Runs one Cypher script, and records its progress in the database.

    The record is found by the script's absolute path. An upload is in a new folder each time, so
    its record is found by the file's name.
    """

    def __init__(
        self, cluster: JobHandle, path: Path, encoding: str = "", *, is_upload: bool = False
    ) -> None:
        self._cluster = cluster
        self._file = TextFile(path, encoding)
        self.path = path
        place = path.name if is_upload else str(path.resolve())
        self.name = hashlib.sha256(place.encode()).hexdigest()[:24]
        self._digest = hashlib.sha256()  # of the text of the first ``_done`` statements
        self._done = 0
        # ``run`` replaces this by the progress that the database has.
        self._progress = Progress(self.name, LoadRecord("script", uuid4().hex, str(path)))

    def run(self, progress: Callable[[], None]) -> int:
        """Run the statements that no earlier run has done. Returns the script's statement count.

        Raises:
            ImportStopped: a statement failed; the message has its line.
            FileProblem: the part that an earlier run has executed has changed since.
        """
        self._progress = Progress.begin(self._cluster, self.name, self._progress.record)
        done = self._progress.record.done
        digest = self._progress.record.digest
        waiting: list[ScriptStatement] = []  # the statements for the next transaction
        chars = 0
        for statement in _statements(self._file):
            progress()
            if statement.is_command:
                continue
            if self._done < done:  # an earlier run has committed this statement
                self._count(statement)
                if self._done == done and self._digest.hexdigest() != digest:
                    raise self._changed_script_error()
                continue
            if (use := transaction_use(statement.text)) is not TransactionUse.SHARED:
                self._run_in_transaction(waiting)
                is_first_after_resuming = done > 0 and self._done == done
                self._run_alone(statement, use, may_have_run=is_first_after_resuming)
                waiting, chars = [], 0
                continue
            waiting.append(statement)
            chars += len(statement.text)
            if len(waiting) >= STATEMENTS_MAX or chars > CHARS_MAX:
                self._run_in_transaction(waiting)
                waiting, chars = [], 0
        if self._done < done:
            raise self._changed_script_error()
        self._run_in_transaction(waiting)
        return self._done

    def forget(self) -> None:
        """Delete the progress record, so that the script would run from its beginning."""
        forget(self._cluster, [self._progress])

    def _changed_script_error(self) -> FileProblem:
        return FileProblem(
            f"{self.path}: an earlier run has executed {self._done} statements that are not at "
            f"the start of the script any more. {import_with('forget')} lets it start over"
        )

    def _count(self, statement: ScriptStatement) -> None:
        self._digest.update(f"{statement.text};".encode())
        self._done += 1

    def _advance(self, run: Callable[[str, dict[str, Any]], object]) -> None:
        """Record with ``run`` that the statements counted so far are done."""
        clauses = self._progress.advancing(self._done, self._digest.hexdigest())
        run(f"{clauses.text} FINISH", clauses.parameters)

    def _run_alone(
        self, statement: ScriptStatement, use: TransactionUse, *, may_have_run: bool
    ) -> None:
        """Run a statement that cannot share a transaction, and record it in a second write."""
        try:
            if use is TransactionUse.SEVERAL:
                self._cluster.run_once(statement.text)
            else:
                self._cluster.run(statement.text, {}, f"{self._progress.record.token}/{self._done}")
        except QueryError as error:
            # An interrupted run may have executed the statement without recording it.
            is_done = use is TransactionUse.OWN and _DONE_BEFORE.search(error.code)
            if not (may_have_run and is_done):
                raise self._failure(statement, error) from None
        self._count(statement)
        self._advance(self._cluster.run)

    def _run_in_transaction(self, statements: Sequence[ScriptStatement]) -> None:
        """Run statements in one transaction, which is retried until its outcome is known."""
        if not statements:
            return
        name = f"{self._progress.record.token}/{self._done}+{len(statements)}"
        for statement in statements:
            self._count(statement)
        self._cluster.transact(name, partial(self._run_and_record, statements))

    def _run_and_record(
        self, statements: Sequence[ScriptStatement], run: Callable[..., object]
    ) -> None:
        for statement in statements:
            try:
                run(statement.text, {})
            except QueryError as error:
                if error.retryable:
                    raise
                raise self._failure(statement, error) from None
        self._advance(run)

    def _failure(self, statement: ScriptStatement, error: QueryError) -> ImportStopped:
        return ImportStopped(
            f"{self.path}:{statement.line}: {error.message}\nThe script stopped; what it has "
            "committed stays. Correct it and run it again to continue, or "
            f"{import_with('forget')} to abandon it"
        )
