"""The cause, the outcome and the remedy of an error, also after it has travelled as text."""

import pickle

import pytest

from rayft.client.errors import NotReachable, QueryError
from rayft.graph.errors import ErrorText, GraphError


@pytest.mark.parametrize(
    "text",
    [
        ErrorText("The disk is full."),
        ErrorText("The disk is full.", "Delete data."),
        ErrorText.of_it("The transaction timed out.", "Raise the timeout."),
        ErrorText("There is no leader.", outcome="Nothing was done; try again."),
        ErrorText("A conflict.", outcome="Nothing of the transaction was done; run it again."),
        ErrorText("There is no role 'a'.", outcome="Nothing was changed."),
        ErrorText("The value 'a Nothing was done. b' is taken."),
        ErrorText("The value 'Nothing was done.' is taken.", outcome=""),
        ErrorText("The outcome of this write is unknown.", outcome=""),
    ],
)
def test_every_kind_of_error_gives_the_same_parts(text):
    sent = str(text)
    for error in (GraphError(text), GraphError(sent), QueryError("a", sent), NotReachable(sent)):
        assert ErrorText.from_error(pickle.loads(pickle.dumps(error))) == text


def test_the_reason_has_cause_and_remedy_but_no_outcome():
    assert ErrorText("The disk is full.", "Delete data.").reason == "The disk is full. Delete data"
