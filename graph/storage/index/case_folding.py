"""Case, accent and width folding for analyzers, matching the results of Lucene's filters.

Lucene lowercases each character on its own. ``str.lower`` differs in two cases: it turns ``İ`` into
two characters, and its result for ``Σ`` depends on the neighbouring characters.
"""

import re
import unicodedata
from functools import cache
from typing import Final

_DOTLESS_I: Final = "\u0131"
_GREEK: Final = str.maketrans("άέήίϊΐόύϋΰώς", "αεηιιιουυυωσ")
_GERMAN: Final = str.maketrans({"ä": "a", "ö": "o", "ü": "u", "ß": "ss"})
_WRITTEN_UMLAUT: Final = re.compile(r"(?<=[ao])e|(?<=(?<![aeiouyq])u)e")
_IRISH_PREFIX: Final = re.compile("^([nt])(?=[AEIOUÁÉÍÓÚ])")
_OTHER_WIDTH: Final = re.compile("[\uff01-\uff5e\uff65-\uff9f]+")

# Extracts the ASCII base letter from a Unicode name like LATIN SMALL LETTER L WITH STROKE.
_LATIN_NAME: Final = re.compile(
    r"LATIN (?:SMALL |CAPITAL )?(?:LETTER|LIGATURE) "
    r"(?:(?:SMALL CAPITAL|DOTLESS|LONG|OPEN|TURNED|REVERSED|SCRIPT|BARRED|INSULAR) )*"
    r"([A-Z]{1,2})(?: WITH .*| BAR| DIGRAPH)?"
)
_OTHER_LATIN: Final = {"ß": "ss", "þ": "th", "ð": "d", "ŋ": "n", "ĸ": "q", "ə": "a", "ŉ": "n"}


def lower(text: str) -> str:
    """Lower a text's case character by character, as Lucene does."""
    if text.isascii():
        return text.lower()
    return text.replace("İ", "i").replace("Σ", "\u03c3").lower()


def lower_turkish(text: str) -> str:
    """Lower a Turkish text's case: ``I`` becomes dotless, unless a combining dot follows."""
    return lower(text.replace("I\u0307", "i").replace("I", _DOTLESS_I))


def lower_greek(text: str) -> str:
    """Lower a Greek text's case, and remove accents and the final form of sigma."""
    return lower(text).translate(_GREEK)


def lower_irish(word: str) -> str:
    """Lower an Irish word's case, with a hyphen after a prefix such as that of ``nAthair``."""
    return lower(_IRISH_PREFIX.sub(r"\1-", word))


def lower_german(text: str) -> str:
    """Lowercase a German text and remove umlauts: both ``ä`` and ``ae`` become ``a``."""
    return _WRITTEN_UMLAUT.sub("", lower(text)).translate(_GERMAN)


def lower_narrow(text: str) -> str:
    """Lower a text's case, and normalise full-width ASCII and half-width Katakana."""
    return lower(_OTHER_WIDTH.sub(lambda run: unicodedata.normalize("NFKC", run[0]), text))


def ascii_letters(word: str) -> str:
    """Fold the Latin letters of a lower-case word to ASCII. Other scripts keep their marks."""
    if word.isascii():
        return word
    return "".join(map(_ascii_letter, unicodedata.normalize("NFC", word)))


@cache  # one entry for each character of Unicode at most
def _ascii_letter(character: str) -> str:
    if character in _OTHER_LATIN:
        return _OTHER_LATIN[character]
    named = _LATIN_NAME.fullmatch(unicodedata.name(character, ""))
    if named is not None:
        return named[1].lower()
    plain = unicodedata.normalize("NFKD", character)
    return plain.lower() if plain.isascii() else character
