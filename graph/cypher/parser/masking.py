"""Masks the literal values in a statement's text, for logs and statistics.

The text is rebuilt from the lexer's tokens, so comments are left out, and a string is recognized
in each spelling that the language has. Names of labels, properties and parameters stay.

With ``ALL_LITERALS``, ``WHERE n.id IN [1, 2, 3]`` becomes ``WHERE n.id IN [?, ...]``.
"""

from collections.abc import Mapping
from typing import Final

from rayft.graph.cypher.parser.lexer import tokenize
from rayft.graph.errors import CypherError

ALL_LITERALS: Final = dict.fromkeys(
    ("STRING", "INTEGER", "FLOAT", "BADNUMBER", "TRUE", "FALSE"), "?"
)


def masked_text(text: str, masks: Mapping[str, str]) -> str:
    """Return the statement on one line, with ``masks[kind]`` in place of each token of that kind.

    In a list, ``...`` stands for the masked members after the first, so lists of all lengths look
    alike. The result is empty if the text cannot be split into tokens.
    """
    try:
        tokens = tokenize(text)
    except CypherError:
        return ""
    parts: list[str] = []
    brackets: list[str] = []
    end = 0
    for kind, start, stop in zip(tokens.kinds[:-2], tokens.starts, tokens.ends, strict=False):
        space = " " if parts and start > end else ""
        end = stop
        # A parameter whose name begins with a space replaces a literal (see ``normalise``).
        mask = masks.get("STRING" if tokens.text.startswith("$ ", start) else kind)
        if kind in ("(", "[", "{"):
            brackets.append(kind)
        elif kind in (")", "]", "}"):
            del brackets[-1:]
        if mask is None:  # not a literal
            parts.append(space + tokens.text[start:stop])
        elif brackets[-1:] != ["["] or parts[-1].lstrip() != ",":  # not after a list's comma
            parts.append(space + mask)
        elif parts[-2] == " ...":  # the dots cover this member, too, so drop its comma
            parts.pop()
        else:
            parts.append(" ..." if parts[-2].lstrip() == mask else space + mask)
    return "".join(parts)
