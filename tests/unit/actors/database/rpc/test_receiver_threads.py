"""A channel's threads do the work that a message brings, and never stop receiving for it."""

import os
import queue
import socket
import sys
import threading

import pytest

from rayft.actors.database.rpc.connection import Connection
from rayft.actors.database.rpc.receiver_threads import leave_to_receiver, receive_all

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs epoll")


class Work:
    def __init__(self, events, name, *, slow=False):
        self.events, self.name = events, name
        self.may_end = threading.Event()
        if not slow:
            self.may_end.set()

    def run_here(self):
        self.events.put(f"runs {self.name}")
        assert self.may_end.wait(20)

    def wake(self):
        self.events.put(f"wakes {self.name}")


class Channel:
    """Each byte that arrives is the name of a work to be left; "!" ends the channel."""

    def __init__(self, slow=""):
        self.events = queue.SimpleQueue()
        self.works = {name: Work(self.events, name, slow=name in slow) for name in "abc"}
        self.threads = set()
        self.far, near = socket.socketpair()
        self.connection = Connection(near)
        before = set(threading.enumerate())
        arguments = self.connection, self.take, self.ended
        threading.Thread(target=receive_all, args=arguments, daemon=True).start()
        self.far.send(b".")
        self.expect("takes .")
        self.threads = set(threading.enumerate()) - before

    def take(self, data):
        self.events.put(f"takes {data.decode()}")
        for name in data.decode():
            if name in self.works:
                assert leave_to_receiver(self.works[name])
        return b"!" not in data

    def ended(self):
        self.connection.release()
        self.events.put("ended")

    def expect(self, *events):
        assert tuple(self.events.get(timeout=20) for _ in events) == events

    def join(self):
        self.far.close()
        for thread in self.threads:
            thread.join(20)
            assert not thread.is_alive()


def test_other_threads_are_no_receivers():
    assert not leave_to_receiver(Work(None, "a"))


def test_the_receiver_runs_the_first_work_once_and_wakes_the_others():
    channel = Channel()
    channel.far.send(b"aba")
    channel.expect("takes aba", "wakes b", "runs a")
    channel.join()
    channel.expect("ended")


def test_messages_are_taken_while_work_lasts_and_their_work_goes_to_its_own_thread():
    channel = Channel(slow="a")
    channel.far.send(b"a")
    channel.expect("takes a", "runs a")
    for _ in range(3):
        channel.far.send(b"b")
        channel.expect("takes b", "wakes b")
    channel.works["a"].may_end.set()
    channel.join()
    channel.expect("ended")


@pytest.mark.parametrize("refused", [False, True])
def test_the_end_is_noticed_while_work_lasts_and_nothing_is_left_open(refused):
    descriptors = len(os.listdir("/proc/self/fd"))
    channel = Channel(slow="a")
    channel.far.send(b"a")
    channel.expect("takes a", "runs a")
    if refused:
        channel.far.send(b"b!")
        channel.expect("takes b!", "wakes b")
    else:
        channel.far.close()
    channel.expect("ended")
    channel.works["a"].may_end.set()
    channel.join()
    assert channel.events.empty()
    assert len(os.listdir("/proc/self/fd")) <= descriptors


def test_bytes_keep_their_order_while_the_threads_take_turns():
    far, near = socket.socketpair()
    came, takers, ended = [], set(), threading.Event()

    class Slow:
        def run_here(self):
            threading.Event().wait(0.0005)

        def wake(self):
            pass

    def take(data):
        came.append(data)
        takers.add(threading.get_ident())
        return leave_to_receiver(Slow())

    threading.Thread(target=receive_all, args=(Connection(near), take, ended.set)).start()
    sent = [b"%d," % number * 100 for number in range(20_000)]
    for piece in sent:
        far.sendall(piece)
    far.close()
    assert ended.wait(20)
    near.close()
    assert b"".join(came) == b"".join(sent)
    assert len(takers) == 2
