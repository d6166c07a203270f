"""The settings of pytest fail a test for a deprecated call in our code, and for no other."""

import warnings

import pytest

CATEGORIES = (DeprecationWarning, PendingDeprecationWarning, FutureWarning)


def warn(category: type[Warning], calling_module: str) -> None:
    warnings.warn_explicit("this call will fail", category, "file.py", 1, calling_module)


@pytest.mark.parametrize("category", CATEGORIES)
@pytest.mark.parametrize("module", ["rayft", "rayft.actors.database.gateway.security.tokens"])
def test_a_notice_about_our_call_is_an_error(category: type[Warning], module: str) -> None:
    with pytest.raises(category):
        warn(category, module)


@pytest.mark.parametrize("category", CATEGORIES)
@pytest.mark.parametrize("module", ["ray._private.worker", "pandas", "rayft_plugin"])
def test_a_notice_about_other_code_is_none(
    category: type[Warning], module: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(warnings, "_showwarnmsg", lambda _: None)
    warn(category, module)
