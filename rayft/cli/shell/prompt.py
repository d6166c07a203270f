"""The interactive prompt of ``rayft shell``, built on prompt_toolkit.

``converse`` reads input with line editing, history, syntax colours and tab completion, and passes
each complete statement to the ``ShellSession``. Input that may contain a password is kept out of
the history file.
"""

import threading
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

import click
from prompt_toolkit import PromptSession
from prompt_toolkit.completion import CompleteEvent, Completer, Completion
from prompt_toolkit.document import Document
from prompt_toolkit.filters import completion_is_selected, is_searching
from prompt_toolkit.history import FileHistory, History, InMemoryHistory
from prompt_toolkit.key_binding import KeyBindings, KeyPressEvent
from prompt_toolkit.lexers import PygmentsLexer
from prompt_toolkit.patch_stdout import patch_stdout
from pygments.lexers.graph import CypherLexer

from rayft.cli.command_client import CommandOutcomeUnknown, Failed
from rayft.cli.shell.completion import SchemaNames, read_schema, suggestions
from rayft.cli.shell.session import COMMANDS, EndOfShell, ShellSession
from rayft.graph.cypher.parser.commands.grammar import opening
from rayft.graph.cypher.parser.scripts import ScriptReader, split_script

HISTORY: Final = Path("~/.rayft/shell_history")
_BARE_COMMANDS: Final = {
    "exit": ":exit",
    "quit": ":exit",
    "bye": ":exit",
    "help": ":help",
    "?": ":help",
}


def converse(session: ShellSession) -> None:
    """Run the interactive prompt until the user exits."""
    names = _NameCompleter(session)
    prompt: PromptSession[str] = PromptSession(
        history=_history(),
        lexer=PygmentsLexer(CypherLexer),
        completer=names,
        complete_while_typing=False,
        multiline=True,
        key_bindings=_keys(),
        prompt_continuation=lambda width, *_: " " * width,
        enable_open_in_editor=True,
    )
    click.echo("Type Cypher, and end it with a semicolon. :help lists commands, :exit leaves.")
    names.refresh()
    home = session.home_database()
    while True:
        mark = "#" if session.in_transaction else ">"
        try:
            with patch_stdout():
                text = prompt.prompt(f"{session.db.name or home}{mark} ")
        except KeyboardInterrupt:
            continue  # the typed input is discarded
        except EOFError:
            break
        try:
            _run(session, text)
        except EndOfShell:
            break
        if session.schema_changed and not session.in_transaction:
            session.schema_changed = False
            names.refresh()
    if session.close():
        click.echo("The open transaction was rolled back.")


def _run(session: ShellSession, text: str) -> None:
    for statement in split_script([_with_colon(text)]):
        try:
            session.run(statement)
        except (Failed, CommandOutcomeUnknown) as error:
            click.secho(error.message, fg="red", err=True)
            return
        except KeyboardInterrupt as interrupt:
            outcome = getattr(interrupt, "__notes__", ())
            click.echo("\n".join(["The query was ended by Ctrl-C.", *outcome]), err=True)
            return


def _with_colon(text: str) -> str:
    """Translate a bare word such as ``quit`` to its command, ``:exit``. Other text is unchanged."""
    return _BARE_COMMANDS.get(text.strip().rstrip(";").lower(), text)


def is_complete(text: str) -> bool:
    """Whether Enter runs the text: it is a command, or its last statement has its semicolon."""
    if not text.strip() or _with_colon(text) != text:
        return True
    reader = ScriptReader()
    for _ in reader.feed(text):
        pass
    return not reader.open_text


def _keys() -> KeyBindings:
    keys = KeyBindings()

    @keys.add("enter", filter=~is_searching & ~completion_is_selected)
    def _enter(event: KeyPressEvent) -> None:
        buffer = event.current_buffer
        if is_complete(buffer.text):
            buffer.validate_and_handle()
        else:
            buffer.insert_text("\n")

    @keys.add("enter", filter=completion_is_selected)
    def _take(event: KeyPressEvent) -> None:
        event.current_buffer.complete_state = None

    return keys


def _history() -> History:
    path = HISTORY.expanduser()
    try:
        path.parent.mkdir(mode=0o700, exist_ok=True)
        path.touch(mode=0o600)
    except OSError:
        return InMemoryHistory()
    return _DiscreetHistory(str(path))


class _DiscreetHistory(FileHistory):
    """A history file that omits input which may contain a password."""

    def store_string(self, string: str) -> None:
        starts = (opening(statement.text) for statement in split_script([string]))
        secret = any(start.secret and start.words[0] != "SHOW" for start in starts)
        if not secret and "password" not in string.lower():  # as in :param password => '...'
            super().store_string(string)


class _NameCompleter(Completer):
    """Completes names from the schema, which a background thread reads."""

    def __init__(self, session: ShellSession) -> None:
        self._session = session
        self._schema = SchemaNames()

    def refresh(self) -> None:
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        self._schema = read_schema(self._session.db)

    def get_completions(self, document: Document, event: CompleteEvent) -> Iterable[Completion]:
        known: Any = self._session.parameters
        length, names = suggestions(document.text_before_cursor, self._schema, known, COMMANDS)
        for name in names:
            yield Completion(name, start_position=-length)
