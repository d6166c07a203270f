"""Who is turned out, and who may log in."""

import pytest

from rayft.actors.database.gateway.connections.admission import (
    Admission,
    ConnectionSlot,
    address_key,
)


class House:
    """Three unauthenticated connections, four clients, two of one address."""

    def __init__(self) -> None:
        self.admission = Admission(unauthenticated_max=3, clients_max=4, clients_per_address_max=2)
        self.aborted: list[str] = []
        self._now = 0.0

    def arrive(self, name: str, host: str) -> ConnectionSlot:
        self._now += 1
        return self.admission.arrive(host, self._now, lambda: self.aborted.append(name))

    def log_in(self, host: str) -> ConnectionSlot:
        slot = self.arrive("", host)
        assert not slot.refusal()
        slot.mark_logged_in()
        return slot


def test_the_oldest_of_the_largest_crowd_is_turned_out() -> None:
    house = House()
    house.arrive("other", "10.0.0.9")
    for name in ("first", "second", "third", "fourth"):
        house.arrive(name, "10.0.0.1")
    assert house.aborted == ["first", "second"]
    assert house.admission.counts() == (3, 0)


def test_clients_are_never_turned_out() -> None:
    house = House()
    for host in ("10.0.0.1", "10.0.0.1", "10.0.0.2"):
        house.log_in(host)
    for number in range(10):
        house.arrive(str(number), "10.0.0.1")
    assert house.admission.counts() == (3, 3)
    assert len(house.aborted) == 7


def test_there_is_room_for_so_many_clients() -> None:
    house = House()
    first = house.log_in("10.0.0.1")
    house.log_in("10.0.0.1")
    assert "2 clients of 10.0.0.1" in house.arrive("", "10.0.0.1").refusal()
    house.log_in("10.0.0.2")
    house.log_in("10.0.0.3")
    assert "4 clients" in house.arrive("", "10.0.0.4").refusal()
    assert not first.refusal(), "who is in may log in again"
    first.leave()
    first.leave()
    house.log_in("10.0.0.1")
    assert house.admission.counts() == (2, 4)


def test_late_unauthenticated() -> None:
    house = House()
    early, client, late = (house.arrive(name, "10.0.0.1") for name in "abc")
    client.mark_logged_in()
    assert house.admission.late(before=2.5) == [early]
    assert house.admission.late(before=9.0) == [early, late]


@pytest.mark.parametrize(
    ("host", "counted"),
    [
        ("10.1.2.3", "10.1.2.3"),
        ("::ffff:10.1.2.3", "10.1.2.3"),
        ("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::/64"),
        ("fe80::1%eth0", "fe80::/64"),
        ("", ""),
    ],
)
def test_what_counts_as_one_address(host: str, counted: str) -> None:
    assert address_key(host) == counted
