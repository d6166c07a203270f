"""One signal stops a command, whatever a library does with the interrupt."""

import signal
import socket
from contextlib import suppress

import pytest

from rayft.cli import stop_signals
from rayft.cli.stop_signals import run_until_stopped

SIGNALS = [signal.SIGINT, signal.SIGTERM]


@pytest.fixture(autouse=True)
def _handlers():
    before = [signal.signal(number, signal.default_int_handler) for number in SIGNALS]
    yield
    for number, handler in zip(SIGNALS, before, strict=True):
        signal.signal(number, handler)


@pytest.mark.parametrize("number", SIGNALS)
def test_an_interrupt_that_was_swallowed_comes_again(number, monkeypatch):
    monkeypatch.setattr(stop_signals, "REPEAT_SECONDS", 0.3)
    timeouts = []

    def work():
        with suppress(KeyboardInterrupt):
            signal.raise_signal(number)
        silent, waiting = socket.socketpair()
        with silent, waiting:
            waiting.settimeout(60)
            try:
                waiting.recv(1)
            except TimeoutError as error:
                timeouts.append(error)

    assert run_until_stopped(work)
    assert not timeouts


def test_an_error_of_the_clean_up_does_not_hide_the_signal():
    def work():
        try:
            signal.raise_signal(signal.SIGTERM)
        finally:
            raise BufferError

    assert run_until_stopped(work)


def test_without_a_signal_work_ends_or_fails_as_it_would():
    assert not run_until_stopped(lambda: None)
    with pytest.raises(ZeroDivisionError):
        run_until_stopped(lambda: 1 / 0)
