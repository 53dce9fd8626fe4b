"""Active expiry slows down for a subscriber to its events, but a subscriber cannot stop it.

Redis 8.8.0 expires 22,000 to 66,000 keys a second, and a subscriber that reads 60,000 events a second gets all of
600,000. Basalt is faster, so it has to wait for such a subscriber."""

import socket

import pytest

from support.placement import client_on
from support.resp import info_dict
from support.wait import wait_until

KEYS = 60_000
PADDING = "x" * 400
EVENT_BYTES = len(f"*3\r\n$7\r\nmessage\r\n$22\r\n__keyevent@0__:expired\r\n$406\r\n{PADDING}000000\r\n")
FILL = f"for i = ARGV[1], ARGV[1] + 999 do redis.call('SET', '{PADDING}' .. string.format('%06d', i), 1, 'PX', 1) end"


def prepare(new_server, shards, limit):
    """Returns a client and a subscriber. All keys are due, and active expiry is off."""
    server = new_server(shards=shards, args={"notify-keyspace-events": "Ex", "enable-debug-command": "yes", "active-expire-effort": 10,
                                             "client-output-buffer-limit": f"pubsub {limit} 0 0"})  # fmt: skip
    client, subscriber = server.client(), client_on(server, shards - 1)
    assert client("DEBUG", "SET-ACTIVE-EXPIRE", 0) == "OK"
    assert client.pipeline(*[("EVAL", FILL, 0, first) for first in range(0, KEYS, 1000)]) == [None] * (KEYS // 1000)
    subscriber.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
    subscriber("SUBSCRIBE", "__keyevent@0__:expired")
    return client, subscriber


def stat(client, field):
    return int(info_dict(client("INFO", "stats"))[field])


@pytest.mark.own_shards("its data makes a long task only on few shards")
@pytest.mark.parametrize("shards", [1, 4])
def test_expiry_takes_small_steps_while_a_subscriber_lags(new_server, shards):
    """Counts the keys per cycle, which does not depend on how fast the test reads."""
    client, subscriber = prepare(new_server, shards, 0)
    client("DEBUG", "SET-ACTIVE-EXPIRE", 1)
    wait_until(lambda: stat(client, "expired_keys") >= KEYS * 3 // 4)
    assert stat(client, "expired_time_cap_reached_count") >= KEYS // 600
    received = 0
    while received < KEYS * EVENT_BYTES:
        received += len(data := subscriber.sock.recv(1 << 20))
        assert data
    assert received == KEYS * EVENT_BYTES and client("DBSIZE") == 0


@pytest.mark.parametrize("shards", [1, 4])
def test_a_stuck_subscriber_is_closed_and_all_keys_expire(new_server, shards):
    client, _ = prepare(new_server, shards, "4mb")
    client("DEBUG", "SET-ACTIVE-EXPIRE", 1)
    wait_until(lambda: client("DBSIZE") == 0)
    assert stat(client, "client_output_buffer_limit_disconnections") == 1
