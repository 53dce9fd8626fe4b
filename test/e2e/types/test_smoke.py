"""Smoke tests: PING, SET, GET and HELLO."""

import pytest

from support.resp import Map, Status

pytestmark = pytest.mark.smoke


def test_ping(client):
    assert client("PING") == Status("PONG")


def test_set_and_get(client):
    assert client("SET", "k", "v") == "OK"
    assert client("GET", "k") == b"v"
    assert client("DEL", "k") == 1
    assert client("GET", "k") is None


def test_hello_negotiates_the_protocol(server):
    client = server.client()
    assert isinstance(client("HELLO", "2"), list)
    hello = client("HELLO", "3")
    assert isinstance(hello, Map)
    assert hello.as_dict()[b"proto"] == 3
