"""Regular expressions: Java's syntax is translated, and no pattern runs away."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rayft.graph.cypher.expressions.regex import matches_regex
from rayft.graph.errors import CypherArgumentError, LimitError
from rayft.graph.values import regex_matching
from rayft.graph.values.regex_matching import JavaPattern, compile_pattern
from rayft.graph.values.regex_translation import RUN_ATOMS_MAX, translate


def nothing():
    """No deadline."""


MATCHES = [
    ("a.c", "abc", True),
    ("a.c", "a\nc", False),
    ("(?s)a.c", "a\nc", True),
    ("abc", "abcd", False),
    ("", "", True),
    ("a|", "", True),
    ("(?i)abc", "aBC", True),
    ("a(?i)b", "aB", True),
    ("a(?i:b)c", "aBC", False),
    ("(?i)a(?-i)b", "AB", False),
    ("[^a-c]+", "xyz", True),
    ("[]x]+", "]x", True),
    (r"[\]\d]+", "]7", True),
    (r"\d{2,3}", "1234", False),
    (r"\w+@\w+\.com", "me@x.com", True),
    (r"\w", "\u00e9", False),
    (r"\Qa.b\E+", "a.bb", True),
    (r"\Qa.b", "axb", False),
    ("^a$", "a", True),
    ("a^b", "ab", False),
    (r"\bfoo\b.*", "foo bar", True),
    (r"\bfoo\b.*", "foobar", False),
    ("(?<year>\\d+)-(?P<month>\\d+)", "2020-01", True),
    ("a{0}", "", True),
    ("(ab){2}", "abab", True),
    (r"x\{,2}", "x{,2}", True),
    ("(?m)a$\n^b", "a\nb", True),
    (r"\u00e9\x41\t", "\u00e9A\t", True),
    ("a*?", "aaa", True),
    ("(a|b)*c", "ababc", True),
    ("((a*)*)*", "aaaa", True),
    ("\U0001f600+", "\U0001f600\U0001f600", True),
]


@pytest.mark.parametrize(("pattern", "text", "expected"), MATCHES)
def test_match(pattern, text, expected):
    assert matches_regex(text, pattern, nothing) is expected


ERRORS = ["(", ")", "a)", "[a", "*", "a{3,2}", "(?z)a", "\\", "[z-a]", "a" * 30_000]
ERRORS += ["(?R)", "(?1)(a)", "(*SKIP)a", r"\x{110000}", "(" * 2_000 + ")" * 2_000]
# Compiling these would fill the memory.
ERRORS += ["((a{1000}){1000}){1000}", "a{999999999}", "(" * 40 + "a" + ")+" * 40]


@pytest.mark.parametrize("pattern", ERRORS)
def test_error(pattern):
    with pytest.raises(CypherArgumentError, match="Invalid Regex"):
        compile_pattern(pattern)


@pytest.mark.parametrize("pattern", ["point({x: 1}).*", "x{,2}", "{a}", "(a{b)"])
def test_a_brace_that_repeats_nothing_is_a_mistake(pattern):
    with pytest.raises(CypherArgumentError, match=r"write .{ for a literal brace"):
        matches_regex("a", pattern, nothing)


atoms = st.sampled_from(["a", "b", "c", ".", "[ab]", "[^a]", r"\w", r"\b", "^", "$", ""])


def compounds(inner):
    quantified = st.tuples(inner, st.sampled_from(["*", "+", "?", "{2}", "{1,2}", "*?", ""]))
    return (
        st.tuples(inner, inner).map("".join)
        | st.tuples(inner, inner).map("|".join)
        | quantified.map(lambda pair: f"(?:{pair[0]}){pair[1]}")
    )


patterns = st.recursive(atoms, compounds, max_leaves=8)


@given(patterns, st.text("abc \n", max_size=7))
def test_the_translation_agrees_with_re(pattern, text):
    expected = re.fullmatch(pattern, text, re.ASCII) is not None
    assert matches_regex(text, pattern, nothing) is expected


class Recorder:
    """Stands in for a compiled pattern that never ends, and records how it is called."""

    def __init__(self):
        self.calls = []

    def fullmatch(self, text, pos=None, endpos=None, concurrent=None, timeout=None):
        self.calls.append((concurrent, timeout))
        if timeout is not None:
            raise TimeoutError


def recorded(pattern):
    compiled = JavaPattern(pattern)
    compiled._compiled = recorder = Recorder()
    return compiled, recorder.calls


@pytest.mark.parametrize(
    ("pattern", "text"),
    [
        ("(a+)+b", "a" * 40),
        ("(a|aa)+b", "a" * 40),
        ("a+*b", "a" * 40),
        ("(a?){100}a{100}b", "a" * 150),
        ("a?" * 40 + "a" * 40, "a" * 40),
        ("(a|a)" * 40 + "b", "a" * 40),
        (".*.*.*.*=.*", "x" * 500),
        (r"(.*)\1b", "a" * 5_000),
        (".*a.*", "b" * 1_000_000),
    ],
    ids=range(9),
)
def test_a_match_that_may_take_long_has_a_time_limit_and_lets_other_threads_run(pattern, text):
    compiled, calls = recorded(pattern)
    with pytest.raises(LimitError):
        compiled.matches(text, nothing)
    assert calls[-1] == (True, regex_matching.SECONDS_MAX)
    assert calls[:-1] in ([], [(False, regex_matching.LOCKED_SECONDS_MAX)])


@pytest.mark.parametrize("pattern", ["abc", "a.*b", r"\d+-\d+", "(ab|cd)x?", "(?i).*foo.*"])
def test_ordinary_matches_need_no_timer(pattern):
    compiled, calls = recorded(pattern)
    compiled.matches("some text of ordinary length", nothing)
    assert calls == [(False, None)]


def test_the_deadline_is_checked_before_a_match_that_may_take_long():
    def over():
        raise LimitError("time is up")

    with pytest.raises(LimitError, match="time is up"):
        matches_regex("a" * 100, "(a+)+b", over)


@pytest.mark.parametrize("atom", ["a", r"\x61", "[a]", "(?:a)", r"\Qa\E"])
def test_long_literals_are_broken_up_and_still_match(atom):
    pattern = f".*{atom * 500}"
    runs = translate(pattern).text.split(r"(?:\b|\B)")
    assert len(runs) > 500 // RUN_ATOMS_MAX
    assert matches_regex("b" + "a" * 500, pattern, nothing)
    assert not matches_regex("b" + "a" * 499, pattern, nothing)


JAVA = [
    ("a{2}{3}", "a" * 6, True),
    ("a{1", "a{1", True),
    ("{1}", "{1}", True),
    ("[a||b]+", "a|b", True),
    ("[+--]+", "+,-", True),
    ("[--/]+", "-./", True),
    ("[.(]+", ".(", True),
    ("[.]", "a", False),
    ("(?s:a.)b.", "a\rb\r", False),
    ("(?d)a.b", "a\rb", True),
    ("(?x) a + # no ( group {\n b", "aab", True),
    (r"(?U:\w)\w", "\u00e9\u00e9", False),
    (r"\p{L}+", "\u00c9a", True),
    ("(?iu)\u00e9", "\u00c9", True),
    ("(?i)\u00e9", "\u00c9", False),
    ("foo(?=bar).*", "foobar", True),
    ("(?<!a)b", "b", True),
    (r"(ab)\1", "abab", True),
    (r"(?<x>a)\k<x>", "aa", True),
    ("a++b", "aab", True),
    ("a*+a", "aa", False),
    ("[a-z&&[^x]]", "x", False),
    (r"(?=.)\w", "\u00e9", False),
    (r"(?U)\w", "\u00e9", True),
    (r"(?=a)a\Q.*\E", "a.*", True),
    (r"\x{41}(?=B)B", "AB", True),
    ("(?iu)ss", "\u00df", False),
    ("a.b", "a\rb", False),
    ("a.b", "a\u2028b", False),
]
# These answers, and those of the next two tables, are Java 25's.
JAVA += [
    (r"\p{Alpha}+", "café", False),
    (r"(?U)\p{Alpha}+\p{IsAlpha}", "caféé", True),
    (r"\p{Punct}+", "$+<=>^`|~", True),
    (r"\p{Punct}", "¿", False),
    (r"(?U)\p{Punct}", "$", False),
    (r"[\P{Lower}&&\P{Upper}&&\P{Alnum}&&\P{Graph}&&\P{Print}]+", "éÉ", True),
    (r"\p{Digit}|\p{XDigit}|\p{Space}|\p{Blank}|\p{Cntrl}", "٣", False),
    (r"\p{Space}|\p{Blank}|\p{javaWhitespace}", "\xa0", False),
    (r"\p{Sc}\p{IsGreek}\p{InCyrillic}\p{sc=Latn}\p{gc=Lu}\pL\p{L1}\p{LD}", "€αжaAbé1", True),
    (r"\p{javaLetterOrDigit}\p{javaMirrored}\P{javaLowerCase}\p{IsEmoji}", "1(A😀", True),
    (r"(?i)\p{Lower}\p{Lu}", "Aé", True),
    (r"(?i)é\p{L}", "Éa", False),
    (r"(?i:é)(?u)", "É", False),
    (r"(?i)[^a-k]", "K", False),
    (r"(?iu)[à-ÿ]σk", "Éς\u212a", True),
    (r"(?iu)\w", "\u212a", False),
    (r"\h\h\H\v\v\V", "\u180e\t\n\n\u2028 ", True),
    (r"\cJ\0101\07\e\uD83D\uDE00\N{DIGIT ONE}", "\nA\a\x1b😀1", True),
    (r"(a)\11", "aa1", True),
    (r"\R{2}", "\r\n", False),
    (r"\R\n", "\r\n", True),
    ("[[:alpha:]]", "b", False),
    (r"[\d-z][\Qa\E-c][a-[x]]", "-b-", True),
    ("[^a[b]]", "b", False),
    ("(?x)[a b]", " ", False),
    ("(?x)a\xa0", "a\xa0", True),
]
MARKED = [
    (r"\p{Punct}", "$5.00", "<$>5<.>00"),
    ("$", "a\r\n", "a<>\r\n<>"),
    (r"\Z", "a\u2028", "a<>\u2028<>"),
    ("(?m)$", "a\r\nb\rc", "a<>\r\nb<>\rc<>"),
    ("(?m)^", "a\r\nb\rc\n", "<>a\r\n<>b\r<>c\n"),
    ("(?md)^.", "a\rb\nc", "<a>\rb\n<c>"),
    (r"\b|\pN", "café", "<>caf<>é"),
    (r"\b", "e\u0301 ", "<>e\u0301<> "),
    (r"\ba", "\u2764\ufe0fa", "\u2764\ufe0f<a>"),
    (r"(?U)\b", "café", "<>café<>"),
    ("|a", "aa", "<>a<>a<>"),
    ("(?<=a)|a*?", "a" * 300, "<>a" * 300 + "<>"),
]
REFUSED = [r"\p{alpha}", r"\p{Greek}", r"\p{IsNothing}", r"\K", r"\m", r"[\b]", r"[a-\d]", r"\08"]


@pytest.mark.parametrize(("pattern", "text", "expected"), MARKED, ids=range(len(MARKED)))
def test_a_search_finds_what_java_finds(pattern, text, expected):
    assert "".join(compile_pattern(pattern).replace(text, "<$0>", nothing)) == expected


@pytest.mark.parametrize("pattern", REFUSED)
def test_what_only_the_package_knows_is_refused(pattern):
    with pytest.raises(CypherArgumentError, match="Invalid Regex"):
        compile_pattern(pattern)


@pytest.mark.parametrize(("pattern", "text", "expected"), JAVA)
def test_the_rest_of_javas_language(pattern, text, expected):
    assert compile_pattern(pattern).matches(text, nothing) is expected


def test_a_pattern_that_takes_too_long_ends(monkeypatch):
    monkeypatch.setattr(regex_matching, "SECONDS_MAX", 0.05)
    with pytest.raises(LimitError, match="exponential"):
        compile_pattern(r"(?=a)(a|aa)+\1b").matches("a" * 100, nothing)
