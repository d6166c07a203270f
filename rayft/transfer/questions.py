"""The questions that a load asks its user, as values.

A load that cannot decide something raises ``OpenQuestions`` before it writes. Each choice of a
question is a set of options. The user answers by running the load again with those options, so
there is no second way to decide anything. The command shows the choices as prompts or flags, Python
as keyword arguments, and the web UI as buttons.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from rayft.option_spelling import Option, OptionValue, arguments_of, either, spelled
from rayft.transfer.entities import FileProblem

# The options that change which tables and columns a file has, or which recorded flags apply.
_RESHAPING_FLAGS: Final = frozenset(
    {"encoding", "delimiter", "unnest", "split", "table", "same-as"}
)
# The options of choices that a load may need several times, with different values.
_REPEATABLE_FLAGS: Final = frozenset(
    {
        "column",
        "convention",
        "from",
        "id",
        "kind",
        "leave-out",
        "reference",
        "same-as",
        "to",
        "unnest",
    }
)


@dataclass(frozen=True, slots=True)
class Choice:
    """A possible answer to a ``Question``. As a string, it is what the user would type."""

    meaning: str  # a phrase in lower case, such as "leave it out", that can stand on a button
    flags: tuple[Option, ...]

    def __str__(self) -> str:
        return spelled(self.flags)

    @property
    def arguments(self) -> dict[str, OptionValue | list[OptionValue]]:
        """The keyword arguments that select this choice in Python."""
        return arguments_of(self.flags)

    @property
    def reshapes_tables(self) -> bool:
        """Whether this answer may change the tables or columns that other questions name."""
        return any(
            flag in _RESHAPING_FLAGS or (flag == "convention" and "=header:" in str(value))
            for flag, value in self.flags
        )


@dataclass(frozen=True, slots=True)
class Question:
    """Something that only the user can decide. The user may always decline all of its choices."""

    text: str  # names no option, because the web UI shows it as it is
    choices: tuple[Choice, ...]
    details: tuple[str, ...] = ()  # further lines, such as the rows that are concerned

    def lines(self) -> Iterator[str]:
        """Yield the question, and a line for each choice that says how to select it."""
        yield self.text
        yield from self.details
        for choice in self.choices:
            yield f"  {choice.meaning}: add {choice}"

    def as_note(self) -> str:
        """Describe a question whose last choice was assumed, and how to select the other ones."""
        others = (f"To {choice.meaning}, add {choice}" for choice in self.choices[:-1])
        return "\n  ".join([self.text, *others])


class OpenQuestions(FileProblem):
    """A load needs answers before it can begin. Nothing was written.

    Args:
        questions: all questions that can be asked without knowing the answers to the others.
        doubts: questions that need no answer, because their last choice is assumed.
        outcome: the first words of the message.
    """

    def __init__(
        self,
        questions: Iterable[Question],
        doubts: Iterable[Question] = (),
        outcome: str = "nothing was imported",
    ) -> None:
        self.questions = tuple(dict.fromkeys(questions))
        self.doubts = tuple(doubts)
        count = len(self.questions)
        wanted = "this question" if count == 1 else f"these {count} questions"
        again = either(command="run the command again", python="call again")
        choices = (choice for question in self.questions for choice in question.choices)
        if any(flag in _REPEATABLE_FLAGS for choice in choices for flag, _ in choice.flags):
            again += either(command="", python=" (to give an argument twice, pass a list)")
        lines = [f"{outcome}. Answer {wanted}, and {again}:"]
        for question in self.questions:
            lines += question.lines()
        lines += [f"note: {doubt.as_note()}" for doubt in self.doubts]
        super().__init__("\n".join(lines))
