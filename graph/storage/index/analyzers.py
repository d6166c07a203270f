"""The analyzers of full-text indexes, which split texts into terms. Most have Neo4j's names.

The standard analyzers follow Unicode's word boundaries (UAX #29). Each Han or Hiragana character is
a term. Letters and digits form words, including inner punctuation (``can't``, ``3.14``,
``example.com``). Language analyzers stem words with Snowball's algorithms. English analyzers remove
stop words (``standard-no-stop-words`` keeps them).

Case is folded as in Lucene (``case_folding.py``). A query term that is not tokenized, such as
``İst*``, is only *normalised*, by the analyzer's own rule.

``find_analyzer`` is the entry point: ``find_analyzer("english")("The running dogs")`` gives
``["run", "dog"]``. To add an analyzer, add an entry to ``ANALYZERS``.
"""

import re
import unicodedata
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache, partial
from typing import Final

import regex
import Stemmer

from rayft.graph.storage.index import case_folding
from rayft.graph.storage.index.case_folding import lower

DEFAULT_ANALYZER: Final = "standard-no-stop-words"
# All that terms depend on. ``regex`` has tables of Unicode of its own, apart from Python's.
# Increment the first number whenever an analyzer's output changes.
TERMS_VERSION: Final = f"1 {Stemmer.version()} {unicodedata.unidata_version} {regex.__version__}"

Split = Callable[[str], list[str]]

STOP_WORDS: Final = frozenset(
    (
        "a",
        "an",
        "and",
        "are",
        "as",
        "at",
        "be",
        "but",
        "by",
        "for",
        "if",
        "in",
        "into",
        "is",
        "it",
        "no",
        "not",
        "of",
        "on",
        "or",
        "such",
        "that",
        "the",
        "their",
        "then",
        "there",
        "these",
        "they",
        "this",
        "to",
        "was",
        "will",
        "with",
    )
)
# A text is truncated to this many terms, so that one node cannot fill the index.
TERMS_MAX: Final = 1_000_000

# An ASCII text is split at blanks, after all characters outside of words have become blanks. That
# is several times as fast as matching each word.
_ASCII_BLANKED = re.sub(rb"[^\w:.',;]", b" ", bytes(range(256)))
# Punctuation that is not inside a word or a number, as it is in "can't" or "3.14".
_OUTER_PUNCTUATION = re.compile(r"[:.',;](?!(?<=[A-Za-z][:.'])[A-Za-z]|(?<=[0-9][,;.'])[0-9])")
_LETTER = r"[\p{Alphabetic}\p{M}--[\p{Han}\p{Hiragana}\p{Katakana}]]"
_PART = r"[\p{Alphabetic}\p{M}\p{Nd}_--[\p{Han}\p{Hiragana}\p{Katakana}]]+"
# A word of a text beyond ASCII: a Han or Hiragana character, a run of Katakana, letters and digits
# with inner punctuation, or an emoji.
_WORDS = regex.compile(
    rf"[\p{{Han}}\p{{Hiragana}}]|[\p{{Katakana}}ー]+|{_PART}"
    rf"(?:(?:(?<={_LETTER})[:·.'\u2018\u2019\u2024](?={_LETTER})|(?<=\p{{Nd}})[,;.'\u2018\u2019](?=\p{{Nd}})){_PART})*"
    r"|\p{Extended_Pictographic}",
    regex.V1,
)
_LETTERS = regex.compile(r"\p{L}+")
_ADDRESSES = regex.compile(
    rf"\w+://\S*[\w/]|[\w.+-]+@[\w-]+(?:\.[\w-]+)+|{_WORDS.pattern}", regex.V1
)
_CJK_RUNS = regex.compile(r"[\p{Han}\p{Hiragana}\p{Katakana}\p{Hangul}ー]+")
_IDENTIFIERS = regex.compile(rf"[\p{{Han}}\p{{Hiragana}}]|[\p{{Katakana}}ー]+|{_PART}", regex.V1)
_UPPER = r"(?:[\p{Lu}\p{Lt}]\p{M}*+)"
# An acronym's plural ("URLs", but not "URLIsValid"), an acronym, a word, or a number.
_IDENTIFIER_PARTS = regex.compile(
    rf"{_UPPER}{{2,}}+(?:(?<![AI])s(?!\p{{Ll}})|s(?!\p{{L}}))|{_UPPER}+(?!\p{{Ll}})"
    rf"|{_UPPER}?[^\p{{Lu}}\p{{Lt}}\p{{Nd}}_]+|\p{{Nd}}+"
)
# Clitics to strip from words: articles, pronouns and endings attached by an apostrophe, as in
# "l'eau" or "John's".
_CLITICS: Final = {
    language: re.compile(pattern.replace("'", "['\u2019]"))
    for language, pattern in {
        "catalan": "^[dlmnst]'",
        "english": "'s$",
        "french": "^(?:[cdjlmnst]|(?:jus|lors|puis|quoi)?qu)'",
        "irish": "^[bdm]'",
        "italian": "^(?:[cdlmstv]|un|gl|coll|pell|(?:a|da|de|ne|su)(?:gl|ll))'",
        "turkish": "'.*",
    }.items()
}
# Languages with rules of their own for case.
_FOLDINGS: Final = {
    "greek": case_folding.lower_greek,
    "irish": case_folding.lower_irish,
    "turkish": case_folding.lower_turkish,
}
# The German stemmer removes umlauts from indexed terms. So they must also be removed from query
# terms that are not stemmed, such as wildcards.
_NORMALISERS: Final = {**_FOLDINGS, "german": case_folding.lower_german}


def _split_into_words(text: str) -> list[str]:
    """Split a text into words, preserving their case."""
    if text.isascii():
        return _OUTER_PUNCTUATION.sub(" ", text.encode().translate(_ASCII_BLANKED).decode()).split()
    return _WORDS.findall(text)  # type: ignore[no-any-return]


def _lowercase_words(text: str) -> list[str]:
    return _split_into_words(lower(text))


def _letter_runs(text: str) -> list[str]:
    return _LETTERS.findall(lower(text))  # type: ignore[no-any-return]


def _words_and_addresses(text: str) -> list[str]:
    return _ADDRESSES.findall(lower(text))  # type: ignore[no-any-return]


def _identifiers(text: str) -> list[str]:
    """Split identifiers into their words, and also keep each compound as one term.

    For example, ``getUserName`` gives ``get``, ``user``, ``name`` and ``getusername``.
    """
    terms: list[str] = []
    for identifier in _IDENTIFIERS.findall(text):
        parts = _IDENTIFIER_PARTS.findall(identifier)
        terms += map(lower, parts)
        if len(parts) > 1:
            terms.append(_identifier_as_term(identifier))
    return terms


def _identifier_as_term(identifier: str) -> str:
    """Return an identifier as one term: in lower case and without underscores."""
    return lower(identifier).replace("_", "")


def _words_and_bigrams(text: str) -> list[str]:
    """Split a text into words, and Chinese, Japanese and Korean into overlapping bigrams."""
    text = case_folding.lower_narrow(text)
    found: list[str] = []
    end = 0
    for run in _CJK_RUNS.finditer(text):
        found += _split_into_words(text[end : run.start()])
        characters = run[0]
        end = run.end()
        found += [characters[i : i + 2] for i in range(max(len(characters) - 1, 1))]
    return found + _split_into_words(text[end:])


def _ascii_words(text: str) -> list[str]:
    """Split a text into words, with their Latin letters folded to ASCII."""
    return [case_folding.ascii_letters(word) for word in _lowercase_words(text)]


def _stemming_tokenizer(language: str, algorithm: str, stop_words: frozenset[str]) -> Split:
    """Build the tokenizer of a language, which folds case, strips clitics and stems words."""
    stem = Stemmer.Stemmer(algorithm).stemWords
    fold = _FOLDINGS.get(language, lower)
    clitics = _CLITICS.get(language)

    def split(text: str) -> list[str]:
        words = [fold(word) for word in _split_into_words(text)]
        if clitics is not None:
            words = [clitics.sub("", word) for word in words]
        return stem([word for word in words if word not in stop_words])  # type: ignore[no-any-return]

    return split


@dataclass(frozen=True)
class Analyzer:
    """A full-text analyzer. ``make`` returns its tokenizer; ``stop_words`` are removed later.

    ``normalize`` is applied to a query's wildcard, fuzzy and regex terms, and to its range bounds.
    """

    name: str
    description: str
    make: Callable[[], Split]
    stop_words: frozenset[str] = frozenset()
    normalize: Callable[[str], str] = lower


def _without_setup(split: Split) -> Callable[[], Split]:
    """Wrap a tokenizer that needs no setup as the ``make`` function of an ``Analyzer``."""
    return lambda: split


# Maps each language analyzer's name to its Snowball stemming algorithm.
_LANGUAGES = {
    "brazilian": "portuguese",
    **{
        name: name
        for name in (
            "arabic",
            "armenian",
            "basque",
            "catalan",
            "czech",
            "danish",
            "dutch",
            "finnish",
            "french",
            "german",
            "greek",
            "hindi",
            "hungarian",
            "indonesian",
            "irish",
            "italian",
            "lithuanian",
            "norwegian",
            "persian",
            "portuguese",
            "romanian",
            "russian",
            "spanish",
            "swedish",
            "turkish",
        )
    },
}

ANALYZERS: Final = {
    analyzer.name: analyzer
    for analyzer in (
        Analyzer(
            "cjk",
            "Chinese, Japanese and Korean by pairs of characters.",
            _without_setup(_words_and_bigrams),
            normalize=case_folding.lower_narrow,
        ),
        Analyzer(
            "code",
            "Identifiers in camelCase, snake_case or with dots, and the words in them.",
            _without_setup(_identifiers),
            normalize=_identifier_as_term,
        ),
        Analyzer(
            "english",
            "English words by their stems, without the commonest.",
            lambda: _stemming_tokenizer("english", "porter", STOP_WORDS),
            STOP_WORDS,
        ),
        Analyzer(
            "keyword", "The whole text as one term.", lambda: lambda text: [text], normalize=str
        ),
        Analyzer("simple", "Runs of letters.", _without_setup(_letter_runs)),
        Analyzer(
            "standard",
            "Words, without the commonest in English.",
            _without_setup(_lowercase_words),
            STOP_WORDS,
        ),
        Analyzer(
            "standard-folding",
            "Words without accents, and without the commonest in English.",
            _without_setup(_ascii_words),
            STOP_WORDS,
        ),
        Analyzer(DEFAULT_ANALYZER, "Words. The default.", _without_setup(_lowercase_words)),
        Analyzer(
            "stop",
            "Runs of letters, without common English words.",
            _without_setup(_letter_runs),
            STOP_WORDS,
        ),
        Analyzer(
            "url_or_email",
            "Words; addresses stay whole.",
            _without_setup(_words_and_addresses),
            STOP_WORDS,
        ),
        Analyzer(
            "whitespace",
            "What stands between blanks, as it stands there.",
            _without_setup(str.split),
            normalize=str,
        ),
        *[
            Analyzer(
                language,
                f"{language.capitalize()} words by their stems.",
                partial(_stemming_tokenizer, language, algorithm, frozenset()),
                normalize=_NORMALISERS.get(language, lower),
            )
            for language, algorithm in _LANGUAGES.items()
        ],
    )
}


@cache
def find_analyzer(name: str) -> Split:
    """Return the named analyzer's function from a text to its terms. Raises ``KeyError``."""
    analyzer = ANALYZERS[name]
    split = analyzer.make()
    left_out = analyzer.stop_words

    def terms(text: str) -> list[str]:
        found = split(text)
        if left_out:
            found = [term for term in found if term not in left_out]
        return found[:TERMS_MAX]

    return terms
