"""A build leaves out the modules that earlier releases had, and no others."""

import pytest

from tests.project.removed_modules import FILE, removed_modules

pytestmark = pytest.mark.extended(needs="other programs")


def test_the_list_is_current():
    assert FILE.read_text() == removed_modules(), "run: python -m tests.project.removed_modules"
