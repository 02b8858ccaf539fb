"""Within a block, a signal sets an event or interrupts. A deferred interrupt is never lost."""

import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext

import pytest

from agent.system.signals import interrupt_deferred, interrupted_by_signals, only_ctrl_c_interrupts, set_by_signals


@pytest.fixture(params=[signal.SIGINT, signal.SIGTERM, signal.SIGHUP], ids=lambda each: each.name)
def number(request):
    before = signal.signal(request.param, signal.default_int_handler)
    yield request.param
    signal.signal(request.param, before)


@pytest.mark.parametrize(("signals", "repeat_seconds", "deferred"), [(1, 0, [0]), (2, 0, [0]), (2, 3600, [0, 1])])
def test_only_a_signal_that_is_repeated_later_ends_the_block(number, signals, repeat_seconds, deferred):
    survived = []

    @interrupt_deferred(repeat_seconds)
    def block():
        for each in range(signals):
            with interrupt_deferred():
                signal.raise_signal(number)
            survived.append(each)

    with pytest.raises(KeyboardInterrupt):
        block()
    assert survived == deferred
    assert signal.getsignal(number) is signal.default_int_handler


def test_an_error_of_the_block_does_not_hide_the_interrupt(number):
    @interrupt_deferred()
    def block():
        signal.raise_signal(number)
        raise TimeoutError

    with pytest.raises(KeyboardInterrupt):
        block()


def test_a_handler_that_does_not_interrupt_stays(number):
    signal.signal(number, signal.SIG_IGN)
    with interrupt_deferred(), interrupted_by_signals(), set_by_signals(threading.Event()):
        assert signal.getsignal(number) is signal.SIG_IGN


def test_another_thread_changes_no_handler(number):
    with ThreadPoolExecutor() as pool:
        assert pool.submit(interrupt_deferred()(signal.getsignal), number).result() is signal.default_int_handler


def test_the_innermost_block_decides_what_a_signal_does(number):
    signal.signal(number, signal.SIG_DFL)
    event = threading.Event()
    with interrupted_by_signals():
        with set_by_signals(event):
            signal.raise_signal(number)
        assert event.wait(60)
        with pytest.raises(KeyboardInterrupt):
            signal.raise_signal(number)
    assert signal.getsignal(number) is signal.SIG_DFL


@pytest.mark.parametrize("around", [nullcontext, interrupt_deferred])
def test_only_ctrl_c_interrupts_the_cleanup_after_an_interrupt(number, around):
    if number != signal.SIGINT:
        signal.signal(number, signal.SIG_DFL)
    cleaned = []

    def command():
        try:
            with around():
                signal.raise_signal(number)
        finally:
            try:
                raise TimeoutError
            except TimeoutError:
                with around():
                    signal.raise_signal(number)
            cleaned.append(True)

    with interrupted_by_signals(), pytest.raises(KeyboardInterrupt):
        command()
    assert bool(cleaned) is (number != signal.SIGINT)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP], indirect=True)
def test_a_closed_terminal_does_not_interrupt_an_undo_after_another_failure(number):
    signal.signal(number, signal.SIG_DFL)
    with interrupted_by_signals():
        with only_ctrl_c_interrupts(), interrupt_deferred():
            signal.raise_signal(number)
        with pytest.raises(KeyboardInterrupt):
            signal.raise_signal(number)
