"""Heuristics on the names of tables and columns, independent of their spelling.

``CustomerID``, ``customer_id``, ``Customer No.`` and ``fk_customer`` all have the stem
``("customer",)``, which is also the *subject* (the normalized name) of the tables ``customers`` and
``dbo.tblCustomer``.
"""

import re
from collections import Counter
from collections.abc import Container, Hashable, Sequence
from enum import IntEnum
from functools import cache, lru_cache
from typing import Final

from rayft.transfer.mapping.singular import singular

Words = tuple[str, ...]

_NAMES_CACHED: Final = 4_096  # each column is compared with each table, several times


class NameMatch(IntEnum):
    """How well a column's name matches a table's name. The examples are for ``customers``."""

    NONE = 0
    PARTIAL = 1  # an abbreviation or a part of the name, as in ``cust_id``
    SUFFIX = 2  # the name at the end of a longer one, as in ``billing_customer_id``
    EXACT = 3  # ``customer_id``


def _set(text: str) -> frozenset[str]:
    return frozenset(text.split())


EDGE_TABLES: Final = ("edge", "link", "relationship", "relation", "rel")
_ID_WORDS: Final = _set("id key no nr num number code ref fk pk sk uuid guid nummer #")
_PREPOSITIONS: Final = _set("by to via of in at from for with")
_AMOUNTS: Final = _set("count total max min avg per qty quantity amount sort display")
_MEASURES: Final = _set(
    "age time day week month year hour rating score level rank grade type status size rate "
    "salary income price fee flag"
)
_POSITIONS: Final = _set("line position pos seq sequence sequential ordering")
_TABLE_PREFIXES: Final = _set("tbl tb t dim fact stg")
_PEOPLE: Final = _set(
    "person user employee staff member customer client author account contact agent student "
    "teacher professor instructor worker player rep mitarbeiter"
)
_UPWARD: Final = _set("manager mgr boss supervisor report mentor superior vorgesetzter")
_RELATIVES: Final = _set("father mother spouse sire dam")
_STAFF_ROLES: Final = _UPWARD | _set(
    "rep salesperson sold handled approved approver head lead advisor adviser instructor"
)
_ROLES: Final = _STAFF_ROLES | _set(
    "owner author assignee assigned creator reviewer reporter sender recipient receiver buyer "
    "seller friend follower followee followed following referrer referred spouse"
)
_RELATIONS: Final = _set(
    "parent child root reply next prev previous prior predecessor successor sequel prequel remake "
    "related linked duplicate merged replacement replace replaced supersede superseded partner "
    "twin sibling prerequisite depend return reverse opposite"
)
_PLACES: Final = _set("airport city country nation port station stop state place location region")
_PLACE_ROLES: Final = _set(
    "origin destination dest from to source target src dst departure arrival dep arr home "
    "nationality citizenship residence birthplace"
)
_OTHER_SYSTEMS: Final = _set("archive legacy external ext foreign remote erp crm sap imdb tmdb")
_ENDS: Final = (
    ("source", "target"),
    ("src", "dst"),
    ("src", "dest"),
    ("src", "tgt"),
    ("source", "destination"),
    ("from", "to"),
    ("start", "end"),
)
# As in ``dbo.customers``. A dot between digits, or before a final date, does not end a schema.
_SCHEMA: Final = re.compile(r"^.*\.(?!(?<=\d\.)\d|[\d\W_]+$)")
_WORD: Final = re.compile(r"IDs?(?![a-z])|[A-Z]+(?![^\W\d_A-Z])|[A-Z]?[^\W\d_A-Z]+|\d+|#")


def spelled(name: str) -> Words:
    """Split a name into words in lower case."""
    return tuple(word.lower() for word in _WORD.findall(name))


@cache
def words(name: str) -> Words:
    """Split a table's or column's name into words in lower case, without the endings of plurals.

    The result serves to compare names. It need not be English: ``respelled`` makes names of it.
    """
    import inflection  # imported lazily, because only proposing a mapping needs it

    found = spelled(name)
    return tuple(
        w if len(w) < 4 or w in ("data", "media") else inflection.singularize(w) for w in found
    )


def subjects(names: Sequence[str]) -> list[Words]:
    """Normalize table names to *subjects*: ``dbo.tblCustomers`` becomes ``("customer",)``.

    This drops the schema, numbers such as dates, and affixes that nearly all the tables share.
    """
    found = []
    for name in names:
        parts = words(_SCHEMA.sub("", name)) or words(name) or ("row",)
        parts = tuple(word for word in parts if not word.isdigit()) or ("row", *parts)
        found.append(parts[1:] if parts[0] in _TABLE_PREFIXES and parts[1:] else parts)
    for place, rest in ((0, slice(1, None)), (-1, slice(-1))):
        while word := _shared_word(found, place):
            found = [parts[rest] if parts[place] == word else parts for parts in found]
    return found


def distinct_subjects(names: Sequence[str], shapes: Sequence[Hashable]) -> list[Words]:
    """Like ``subjects``, but ``orders_2023`` and ``orders_2024`` share one only if shaped alike."""
    found = subjects(names)
    counts = Counter(subject for subject, _ in {*zip(found, shapes, strict=True)})
    return [s if counts[s] == 1 else words(name) or s for name, s in zip(names, found, strict=True)]


def _shared_word(subjects: Sequence[Words], place: int) -> str:
    """The first or last word (``place`` 0 or -1) that nearly all table names share, or "".

    A word does not count if it is the whole name of a table.
    """
    different = set(subjects)
    counts = Counter(parts[place] for parts in different)
    word, count = max(counts.items(), key=lambda item: item[1], default=("", 0))
    is_shared = count > 2 and count >= 0.8 * len(different)
    return word if is_shared and (word,) not in different else ""


@lru_cache(_NAMES_CACHED)
def stem(column: str) -> Words:
    """Split a column's name into words, and drop id markers such as "id", "key" and "no"."""
    parts = [word for word in words(column) if not word.isdigit()]
    if len(parts) > 1 and len(parts[0]) == 1:  # drop a one-letter prefix, as in c_custkey
        del parts[0]
    kept = [word for word in parts if word not in _ID_WORDS]
    if (
        kept
        and kept == parts
        and (fused := re.fullmatch(r"(.{3,}?)(id|key|nr|num[bm]er)", kept[-1]))
    ):
        kept[-1] = fused[1]
    return tuple(kept)


@lru_cache(_NAMES_CACHED)
def is_id_like(column: str) -> bool:
    """Whether a column's name suggests that it holds ids."""
    parts = [word for word in words(column) if not word.isdigit()]
    if not parts:
        return False
    is_fused = re.fullmatch(r".{4,}(id|key|nr|num[bm]er)", parts[-1]) is not None
    return parts[-1] in _ID_WORDS or parts[0] in ("id", "fk", "pk") or is_fused


def may_number_rows(column: str) -> bool:
    """Whether a column's name suggests that it numbers related rows, like lines of an order."""
    return is_id_like(column) or not _POSITIONS.isdisjoint(words(column)[-1:])


def dates_an_event(column: str, has_dates: bool) -> bool:
    """Whether a column holds the time of an event, and not that of its row's last change."""
    is_time = has_dates or words(column)[-1:] in (("timestamp",), ("time",), ("date",), ("at",))
    return is_time and not re.search(r"update|modif|changed", column, re.IGNORECASE)


def is_amount(column: str) -> bool:
    """Whether a column's name suggests a count or rank, such as ``orders`` or ``sort_order``."""
    parts = words(column)
    is_plural = parts[-1:] != spelled(column)[-1:]
    return not is_pointer(column) and (is_plural or bool(_AMOUNTS & set(parts)))


def measures(column: str) -> bool:
    """Whether a column's name ends in a measured quantity, as ``lead_time`` does."""
    return not _MEASURES.isdisjoint(stem(column)[-1:])


@lru_cache(_NAMES_CACHED)
def is_pointer(column: str) -> bool:
    """Whether a column's name clearly suggests a foreign key, as "id" or "ref" does.

    Weaker hints, such as "code" or "number", do not count.
    """
    parts = words(column)
    has_word = bool({*parts[:1], *parts[-1:]} & {"id", "key", "fk", "ref", "uuid", "guid"})
    is_fused = is_id_like(column) and parts[-1].endswith(("id", "key"))
    return has_word or is_fused or (len(parts) > 1 and parts[-1] in ("via", "to", "by"))


@lru_cache(_NAMES_CACHED)
def likeness(column: str, subject: Words) -> NameMatch:
    """Return how well a column's name matches the subject of a table."""
    parts = stem(column)
    if parts[-1:] == ("via",):
        parts = parts[:-1]
    if not parts:
        return NameMatch.NONE
    own = "".join(parts)
    other = "".join(subject)
    if own == other or words(own) == (other,) or other in (f"{own}n", f"{own}en", f"{own}e"):
        return NameMatch.EXACT
    if any("".join(parts[start:]) == other for start in range(1, len(parts))):
        return NameMatch.SUFFIX
    last = parts[-1]
    is_short = len(last) > 2 and re.match(".*".join(map(re.escape, last)), other) is not None
    # ``line_id`` may refer to the table ``product_lines``, but ``line_no`` is only a counter.
    is_ending = parts == subject[-len(parts) :] and (is_pointer(column) or not is_id_like(column))
    is_initials = len(subject) > 1 and own == "".join(word[0] for word in subject)
    is_abbreviation = is_short and last[:2] == other[:2]
    return NameMatch.PARTIAL if is_ending or is_initials or is_abbreviation else NameMatch.NONE


def _is_person(subject: Words) -> bool:
    return subject[-1] in _PEOPLE


def contradicts(column: str, subject: Words, key: str) -> bool:
    """Whether a column and a key name different kinds of thing, such as userId and movieId."""
    own = stem(column)
    if not own or not is_id_like(column) or {*own} & {*subject, *stem(key)}:
        return False
    if _is_person(own):
        return not _is_person(subject)
    # A table of people is never ruled out: the column may name an unlisted role, such as director.
    return is_id_like(key) and bool(stem(key)) and not _is_person(subject)


def is_role(column: str) -> bool:
    """Whether a column's name is a person's role, such as manager or author."""
    return bool(_ROLES & set(stem(column))) or stem(column)[-1:] == ("by",)


def ends_in_role(column: str) -> bool:
    """Whether the last word, which says what a column holds, is a role or the kind of a parent."""
    parts = stem(column)
    if not {"parent", "reply"}.isdisjoint(parts):
        return not measures(column)
    return not (_ROLES | _RELATIVES | _PEOPLE).isdisjoint(parts[-1:])


def ends_in_relation(column: str) -> bool:
    """Whether a column's name ends in a relation between rows, such as mother or sequel."""
    return not (_RELATIONS | _RELATIVES | _UPWARD).isdisjoint(stem(column)[-1:])


def fills_role(column: str, subject: Words) -> bool:
    """Whether a table's rows can have the role that a column names.

    For example, an employee can be a sales rep, but a customer cannot.
    """
    is_served = subject[-1] in ("customer", "client", "student")
    return _is_person(subject) and not (is_served and _STAFF_ROLES & set(stem(column)))


def names_place(column: str, subject: Words) -> bool:
    """Whether a column names the role of a place, such as an origin, and a table has places."""
    return not (_PLACES.isdisjoint(subject) or _PLACE_ROLES.isdisjoint(stem(column)))


def points_upward(column: str, subject: Words) -> bool:
    """Whether a column's name suggests a parent row of its own table, such as a manager."""
    parts = set(stem(column))
    is_above = bool(parts & (_UPWARD | _RELATIVES)) and _is_person(subject)
    return is_above or bool(parts & {"parent", "reply"})


def relates_rows(column: str, subject: Words) -> bool:
    """Whether a column's name says how its row relates to another one, as ``next_stop_id`` does."""
    qualifiers = {*stem(column), *spelled(column)} - set(subject)
    return bool(qualifiers & (_RELATIONS | _RELATIVES | _ROLES | _PREPOSITIONS))


def is_of_other_system(column: str, own_words: Words) -> bool:
    """Whether a column's name mentions another system, such as "legacy", outside ``own_words``."""
    return bool(_OTHER_SYSTEMS.intersection(spelled(column)) - set(own_words))


def edge_columns(header: Sequence[str]) -> tuple[str, str] | None:
    """The two columns whose names suggest the ends of an edge list, or None."""
    parts = {name: set(stem(name)) - {"node", "vertex"} for name in header}
    for first, second in _ENDS:
        for start in (name for name in header if first in parts[name]):
            wanted = parts[start] - {first} | {second}
            if end := next((name for name in header if parts[name] == wanted), None):
                return start, end
    return None


def label_of(subject: Words) -> str:
    return "".join(word.capitalize() for word in subject)


def respelled(name: str, subject: Words) -> Words:
    """Spell the words of a subject as ``name`` has them, and make only the last one singular."""
    own = dict(zip(words(name), spelled(name), strict=True))
    found = [own.get(word, word) for word in subject]
    last = max((place for place, word in enumerate(subject) if not word.isdigit()), default=None)
    if last is not None and subject[last] in own:
        found[last] = singular(found[last])
    return tuple(found)


def labels_for(name: str, subject: Words) -> tuple[str, str]:
    """The label for a subject of ``name``, and the one that releases up to 0.13.0 have given it."""
    return label_of(respelled(name, subject)), label_of(subject)


def label_for(name: str, subject: Words, existing: Container[str] = ()) -> str:
    """The label for a subject of ``name``: one of the ``existing`` labels, or else a new one."""
    labels = labels_for(name, subject)
    return next((label for label in labels if label in existing), labels[0])


def label_of_column(column: str, existing: Container[str] = ()) -> str:
    """A label for the nodes that a column names."""
    return label_for(column, stem(column) or words(column), existing)


def respelled_type(kind: str, name: str, subject: Words) -> str:
    """Spell a type such as ``HAS_CENSU_TRACT``, which is made of a subject, as ``name`` does."""
    old, new = ("_".join(("has", *one)).upper() for one in (subject, respelled(name, subject)))
    is_made_of_it = re.fullmatch(rf"{re.escape(old)}(_\d+)*", kind)
    return new + kind.removeprefix(old) if is_made_of_it else kind


def type_of_table(name: str, subject: Words) -> str:
    """The relationship type for a table: the words of ``subject``, spelled as in ``name``."""
    pairs = zip(spelled(name), words(name), strict=True)
    spelled_words = [own for own, word in pairs if {own, word} & {*subject}]
    numbers = [word for word in subject if word.isdigit() and word not in spelled_words]
    return "_".join([*spelled_words, *numbers] if spelled_words else subject).upper()


def member_name(column: str) -> str:
    """A name for one member of a column's lists, such as ``genre_id`` for ``genreIds``."""
    return "_".join("id" if word == "ids" else word for word in words(column)) or column


def list_type(column: str, subject: Words) -> str:
    """The relationship type for a list of keys, such as ``HAS_GENRE`` or ``DEPENDS_ON``."""
    parts = [word for word in spelled(column) if member_name(word) not in _ID_WORDS]
    if len(parts) > 1 and (parts[0] in ("has", "is") or parts[-1] in (*_PREPOSITIONS, "on")):
        return "_".join(parts).upper()
    return reference_type("_".join([*parts[:-1], *map(member_name, parts[-1:])]), subject)


def reference_type(column: str, subject: Words) -> str:
    """The relationship type for a foreign key, such as ``HAS_CUSTOMER`` or ``REPORTS_TO``."""
    parts = stem(column)
    if len(parts) > 1 and parts[-1] in _PREPOSITIONS:
        return "_".join(word for word in spelled(column) if word not in _ID_WORDS).upper()
    if not parts or (len(parts) == 1 and likeness(column, subject)):
        parts = subject
    else:
        own = dict(zip(words(column), spelled(column), strict=True))
        parts = tuple(own.get(word, word) for word in parts)
    numbers = [word for word in words(column) if word.isdigit()]
    return "_".join(("has", *parts, *numbers)).upper()
