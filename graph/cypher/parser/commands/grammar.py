"""The table of all commands. The parser chooses the longest matching sequence of keywords.

A *command* is an administrative statement, such as CREATE USER, which the gateway (the process that
talks to clients) executes itself. The other modules of this folder define a ``Form`` for each: its
leading keywords, and a function that parses the rest. ``read_command`` finds and runs that form.

``opening`` reads only the first words of a text, so a gateway can tell a command from a query
without parsing the query.
"""

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple

from rayft.graph.cypher.parser.clauses.use import read_use
from rayft.graph.cypher.parser.commands.branches import BRANCH_FORMS
from rayft.graph.cypher.parser.commands.current_database import CURRENT_DATABASE_FORMS
from rayft.graph.cypher.parser.commands.databases import DATABASE_FORMS
from rayft.graph.cypher.parser.commands.foreign import FOREIGN_FORMS
from rayft.graph.cypher.parser.commands.reader import (
    CommandReader,
    Form,
    UnquotedError,
    spellings,
    word_at,
)
from rayft.graph.cypher.parser.commands.servers import SERVER_FORMS
from rayft.graph.cypher.parser.commands.transactions import TRANSACTION_FORMS
from rayft.graph.cypher.parser.commands.users import USER_FORMS
from rayft.graph.cypher.parser.lexer import TEXT_CHARS_MAX, TOKEN_PATTERN, with_escapes_read
from rayft.graph.cypher.syntax import Mode
from rayft.graph.cypher.syntax.commands import Command, ShowDatabases
from rayft.graph.errors import CypherSyntaxError

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.parser import Parser


Keywords = tuple[str, ...]


_FORMS: Final[dict[Keywords, Form | None]] = {
    words: form
    for form in (
        *SERVER_FORMS,
        *USER_FORMS,
        *TRANSACTION_FORMS,
        *DATABASE_FORMS,
        *BRANCH_FORMS,
        *CURRENT_DATABASE_FORMS,
        *FOREIGN_FORMS,
    )
    for words in spellings(form.keywords)
}
# SHOW USER DEFINED FUNCTIONS is not a command about users. The engine runs it.
_FORMS["SHOW", "USER", "DEFINED"] = None
_FIRST_WORDS: Final = frozenset(words[0] for words in _FORMS)
# The lookahead in tokens. It covers the longest form, or CALL with a four-part name, plus one.
_WORDS_MAX: Final = 10


def _command_keywords(words: Sequence[str]) -> Keywords:
    """Return the longest prefix of ``words`` that names a command, or () if there is none."""
    for count in range(len(words), 0, -1):
        keywords = tuple(words[:count])
        if keywords in _FORMS:
            # Before ``=``, the last word is a path variable: CREATE user = (a)-[:R]->(b)
            names_path = "=" in words[count : count + 1]
            return () if names_path or _FORMS[keywords] is None else keywords
    return ()


def read_command(parser: Parser, mode: Mode) -> Command | None:
    """Parse a command if one is next."""
    begin = parser.at
    tokens = parser.tokens
    while parser.accept(";"):
        read_use(parser)
        parser.has_part_without_use = not parser.after_use
    if word_at(tokens, parser.at) not in _FIRST_WORDS:
        parser.at = begin
        return None
    keywords = _command_keywords([word_at(tokens, parser.at + n) for n in range(_WORDS_MAX)])
    command = _read_form(parser, keywords, mode) if keywords else None
    if command is None:
        parser.at = begin
    return command


def _read_form(parser: Parser, keywords: Keywords, mode: Mode) -> Command | None:
    form = _FORMS[keywords]
    assert form is not None, "_command_keywords gives only those of a form"
    parser.at += len(keywords)
    reader = CommandReader(parser, form, keywords)
    if mode is not Mode.RUN and keywords[0] not in ("SHOW", "TERMINATE"):
        reader.error(f"Leave {mode.value} out: among commands, only SHOW and TERMINATE have plans")
    action = form.read(reader)
    if action is None:
        return None
    selection = reader.selection(" ".join(keywords[1:]).lower()) if keywords[0] == "SHOW" else None
    if not reader.at_end():
        # More clauses follow, so SHOW DATABASES must be parsed as a clause of a query.
        if isinstance(action, ShowDatabases):
            return None
        reader.fail("the end of the command")
    text = parser.tokens.text
    return Command(action, reader.name, text, selection, mode, parser.cypher_version, form.secret)


class Opening(NamedTuple):
    """The first words of a statement, after any comments, CYPHER, EXPLAIN, PROFILE and USE.

    ``words`` are its first words in upper case, the dots between them, and the next symbol.
    """

    words: Keywords
    explained: bool
    version: str  # the Cypher version, if the text names one
    profiled: bool

    @property
    def command(self) -> str:
        """The name of the command that these words begin; empty if they begin none."""
        return " ".join(_command_keywords(self.words))

    @property
    def secret(self) -> bool:
        """Whether the statement may hold a password, even if it is malformed."""
        form = _FORMS.get(_command_keywords(self.words))
        return form is not None and form.secret

    @property
    def procedure(self) -> str:
        """The lower-case procedure name after a leading CALL; empty if there is none."""
        if self.words[:1] != ("CALL",):
            return ""
        parts = self.words[1:]
        count = 1
        while parts[count : count + 1] == (".",):
            count += 2
        return "".join(parts[:count]).lower()


def opening(text: str) -> Opening:
    """Read only the first words of a statement, without tokenizing the rest of the text."""
    found = _read_opening(text)
    if found.words[-1:] == ("\\",):  # a letter may be written as \u0041
        return _read_opening(with_escapes_read(text[:TEXT_CHARS_MAX]))
    return found


def _read_opening(text: str) -> Opening:
    tokens = _leading_tokens(text)
    words = list(islice(tokens, 3))
    explained = False
    version = ""
    profiled = False
    while skipped := _prefix_length(words):
        explained = explained or words[0] == "EXPLAIN"
        profiled = profiled or words[0] == "PROFILE"
        version = words[0] if words[0][0].isdigit() else version
        words = [*words[skipped:], *islice(tokens, skipped)]
    words += islice(tokens, _WORDS_MAX - len(words))
    return Opening(tuple(words), explained, version, profiled)


def _prefix_length(words: Sequence[str]) -> int:
    """Return how many of the next three tokens form a prefix to skip, such as EXPLAIN or USE x."""
    first, second = (*words, "", "")[:2]
    if first in ("CYPHER", "EXPLAIN", "PROFILE", ";") or first[:1].isdigit():
        return 1
    if first in ("USE", ".") and second not in ("DATABASE", "\\"):  # USE a.b
        return 2
    return 3 if second == "=" and words[-1] != "\\" else 0  # an option: runtime=slotted


def _leading_tokens(text: str) -> Iterator[str]:
    """Yield the leading tokens in upper case, ending with the first symbol other than ``. = ;``."""
    for match in TOKEN_PATTERN.finditer(text, 0, TEXT_CHARS_MAX):
        group = match.lastgroup
        if group in ("word", "number"):
            yield match[group].upper()
        elif group == "quoted":
            yield "name"
        elif group in ("symbol", "bad"):
            yield match[group]
            if match[group] not in (".", "=", ";"):
                return
        elif group != "comment":
            return


def without_secrets(error: CypherSyntaxError, text: str) -> CypherSyntaxError:
    """If the text may hold a password, replace a syntax error with one that does not quote it."""
    start = opening(text)
    if isinstance(error, UnquotedError) or not start.secret:
        return error
    if start.words[0] == "SHOW":  # the error is in the YIELD or WHERE part
        return error
    return UnquotedError(
        f"This {start.command} has a quote or a comment that is not closed, an unknown character, "
        "or other text before or after it. Nothing was done.",
        code=error.code,
    )
