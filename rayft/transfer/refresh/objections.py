"""Says why the difference that a refresh has found must not be written.

An objection is a *question* if an option can answer it, as ``--max-removed`` does. Otherwise it is
an error in the input, such as a row that breaks a constraint.
"""

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import islice

from rayft.option_spelling import hint, option
from rayft.transfer.importer import SHOWN_MAX
from rayft.transfer.questions import Choice, Question
from rayft.transfer.refresh.difference import Difference, RefreshOptions


def objection_lines(
    difference: Difference, options: RefreshOptions, about_guesses: Sequence[Question] = ()
) -> Iterator[str]:
    """Yield the text of all objections. ``about_guesses`` are those of ``guesses.py``."""
    if count := difference.bad_rows.skipped_count:
        yield _bad_rows_headline(count)
        yield from _bad_row_lines(difference)
        if count > SHOWN_MAX:
            yield "  ..."
        if difference.lacks_nodes:
            flag = option("skip-missing-nodes", True)
            yield f"{flag} leaves out the relationships that lack a node."
        return
    if violations := Counter(map(str, difference.violations)):
        yield "The input breaks constraints:"
        for text, count in islice(violations.items(), SHOWN_MAX):
            yield f"  {text}" + (f", in {count:,} rows" if count > 1 else "")
        if len(violations) > SHOWN_MAX:
            yield "  ..."
    for question in about_guesses:
        text, *choices = question.lines()
        yield text
        yield from filter(None, map(hint, choices))  # the web UI shows those as buttons, later
    if difference.doubts:
        yield from _ownership_question(difference).lines()
    yield from too_many_removed(difference, options)


def too_many_removed(difference: Difference, options: RefreshOptions) -> Iterator[str]:
    """Yield the lines of the question about too many removals, if there is one."""
    for question in _removal_questions(difference, options):
        yield from question.lines()


def next_questions(
    difference: Difference, options: RefreshOptions, about_guesses: Sequence[Question]
) -> list[Question]:
    """Return the questions to ask now. Those that depend on their answers come in a later run.

    The result is empty if there is no objection, or if the input has an error.
    """
    if count := difference.bad_rows.skipped_count:
        if not difference.lacks_nodes:
            return []
        choice = Choice(
            "leave out the relationships that lack a node", (("skip-missing-nodes", True),)
        )
        return [Question(_bad_rows_headline(count), (choice,), _bad_row_lines(difference))]
    if about_guesses:
        return [*about_guesses]
    if difference.violations:
        return []
    if difference.doubts:  # the answer decides how much is removed
        return [_ownership_question(difference)]
    return _removal_questions(difference, options)


def _bad_rows_headline(count: int) -> str:
    return f"The input has {count:,} bad {'row' if count == 1 else 'rows'}:"


def _bad_row_lines(difference: Difference) -> tuple[str, ...]:
    return tuple(f"  {row}" for row in difference.bad_rows.skipped[:SHOWN_MAX])


def _ownership_question(difference: Difference) -> Question:
    """Ask whose facts those are that the input or another table may have given."""
    take = Choice("this input's own, so replace or delete them", (("unclaimed", "take"),))
    leave = Choice("another table's or source's, so leave them", (("unclaimed", "leave"),))
    choices: tuple[Choice, ...] = (take, leave)
    if difference.finds_named_sources:
        choices = (*difference.source_choices, leave)
    details = tuple(f"  {text}" for text in sorted(difference.doubts)[:SHOWN_MAX])
    return Question(
        "The graph does not say whose these facts are. Whose are they?", choices, details
    )


def _removal_questions(difference: Difference, options: RefreshOptions) -> list[Question]:
    """Return one question about all labels and types that would lose too many entities."""
    lines = []
    fraction_to_allow = 0.0
    for entities, groups in (("nodes", difference.labels), ("relationships", difference.types)):
        for name, changes in groups.items():
            removed = len(changes.removed) + changes.released_count
            stored = changes.stored_count
            if removed and removed / stored > options.max_removed:
                share = f"{removed:,} of the {stored:,} {entities} :{name}"
                lines.append(f"  {share} would be removed")
                fraction_to_allow = max(fraction_to_allow, math.ceil(10 * removed / stored) / 10)
    if not lines:
        return []
    text = "The refresh would remove a large share of the data. Is the input complete?"
    choice = Choice("yes, remove them", (("max-removed", fraction_to_allow),))
    return [Question(text, (choice,), tuple(lines))]
