"""Rewrites scripts that the tools of Neo4j 2 to 4 exported into current Cypher.

By default, ``apoc.export.cypher`` wrote scripts for neo4j-shell, in which BEGIN, COMMIT and SCHEMA
AWAIT have no semicolon. These commands are dropped, because the import chooses its own
transactions. Values set by ``:param`` are inlined, so that each statement is self-contained.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from rayft.graph.cypher.parser.lexer import TOKEN_PATTERN
from rayft.graph.cypher.parser.scripts import ScriptStatement
from rayft.graph.cypher.syntax.literals import quoted_name

_SHELL_LINES: Final = re.compile(
    r"(?i:(?:begin|commit|schema await)[ \t\r]*(?:\n\s*(?://.*\s*)*|\Z))+"
)
_PARAMETER: Final = re.compile(r":param\s+`?(\w+)`?\s*=>\s*([^\r]+)")
_TEXT: Final = r"""(?:'[^'\\]*'|"[^"\\]*")"""
_TEXTS: Final = rf"\[((?:\s*{_TEXT}\s*,?)+)\]"
# Matches a relationship between bare variables, as in ``create _1-[:T]->_2``. Quoted text is
# matched too, so that its contents are skipped.
_DUMPED_LINK: Final = re.compile(
    r"""(?m)^create (_\d+)(-\[.*\]->)(_\d+)(?=\r?$)"""
    r"""|`[^`]*`|"(?:[^"\\]|\\[\s\S])*"|'(?:[^'\\]|\\[\s\S])*'"""
)
_SCHEMA: Final = r"CREATE\s+(?:\w+\s+)?(?:INDEX|CONSTRAINT)\b"


def _names(texts: str) -> list[str]:
    return [quoted_name(text[1:-1]) for text in re.findall(_TEXT, texts)]


def _fulltext_index(call: re.Match[str]) -> str:
    kind, name, owners, keys, analyzer = call.groups()
    owner = f"x:{'|'.join(_names(owners))}"
    pattern = f"({owner})" if kind.lower() == "node" else f"()-[{owner}]-()"
    properties = ", ".join(f"x.{key}" for key in _names(keys))
    options = f" OPTIONS {{indexConfig: {{`fulltext.analyzer`: {analyzer}}}}}" if analyzer else ""
    return f"CREATE FULLTEXT INDEX {_names(name)[0]} FOR {pattern} ON EACH [{properties}]{options}"


def _with_parentheses(dump: re.Match[str]) -> str:
    def mended(found: re.Match[str]) -> str:
        return found.expand(r"create (\1)\2(\3)") if found[1] else found[0]

    return _DUMPED_LINK.sub(mended, dump[0])


_REWRITES: Final[dict[str, str | Callable[[re.Match[str]], str]]] = {
    r"CREATE\s+BTREE\s+INDEX\b": "CREATE RANGE INDEX",
    # Drop the B-tree options, which only configure how points are indexed.
    rf"({_SCHEMA}.*)\sOPTIONS\s*\{{.*(?:native-btree-1\.0|lucene\+native-3\.0).*\}}\Z": r"\1",
    r"CALL\s+db\.awaitIndex\(['\"]:.*\)\Z": "CALL db.awaitIndexes()",
    rf"CALL\s+db\.index\.fulltext\.create(Node|Relationship)Index\(\s*({_TEXT})\s*,\s*{_TEXTS}\s*,"
    rf"\s*{_TEXTS}\s*(?:,\s*\{{(?:.*analyzer\W?\s*:\s*({_TEXT}))?.*\}}\s*)?\)\Z": _fulltext_index,
    r"create \(_\d.*": _with_parentheses,  # the command ``dump`` of neo4j-shell
}
_COMPILED: Final = [(re.compile(f"(?is){old}"), new) for old, new in _REWRITES.items()]


def modernized(statements: Iterable[ScriptStatement]) -> Iterator[ScriptStatement]:
    """Yield a script's statements and commands, with obsolete syntax rewritten."""
    parameters: dict[str, str] = {}
    for statement in statements:
        text = statement.text
        if given := _PARAMETER.fullmatch(text):
            value = _filled_in(given[2], parameters)
            parameters[given[1]] = value if value.startswith("{") else f"({value})"
            continue
        dropped = lines[0] if (lines := _SHELL_LINES.match(text)) else ""
        text = text[len(dropped) :]
        for pattern, new in _COMPILED:
            if found := pattern.match(text):
                start = found.expand(new) if isinstance(new, str) else new(found)
                text = start + text[found.end() :]
        if text:
            line = statement.line + dropped.count("\n")
            yield ScriptStatement(_filled_in(text, parameters), line)


def _filled_in(text: str, parameters: dict[str, str]) -> str:
    def token(found: re.Match[str]) -> str:
        value = parameters.get((found["parameter"] or "")[1:].strip("`"))
        return found[0] if value is None else found[0].removesuffix(found["parameter"]) + value

    return TOKEN_PATTERN.sub(token, text) if parameters and "$" in text else text
