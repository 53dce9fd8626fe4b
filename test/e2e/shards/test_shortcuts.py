"""Shortcuts rest on guesses. A wrong one may cost time, but must not change a result."""

import time

import pytest

from support import stall
from support.wait import wait_until


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_an_exec_has_one_time_although_a_shard_is_late(new_server):
    """As in Redis 8.8.0: if one key has expired, the TTL of another shows a time after that."""
    server = new_server(shards=4, args=stall.ARGS)
    clients = [server.client() for _ in range(4)]
    late_ms = int(time.time() * 1000) + 200
    far_ms = late_ms + 3_600_000
    assert clients[0].pipeline(("SET", "a", 1, "PXAT", far_ms), ("SET", "b", 1, "PXAT", late_ms)) == ["OK", "OK"]
    with stall.stalled(server, 0):  # the owner of b
        for client in clients:
            client.send_raw(b"MULTI\r\nPTTL a\r\nGET b\r\nEXEC\r\n")
        wait_until(lambda: time.time() * 1000 > late_ms + 10)
    for client in clients:
        ttl_ms, value = [client.reply() for _ in range(4)][-1]
        assert value is None and far_ms - ttl_ms >= late_ms


@pytest.mark.parametrize("lines, code", [(["CLIENT CAPA redirect", "GET a"], "REDIRECT"),
                                         (["CONFIG SET replica-serve-stale-data no", "GET a"], "MASTERDOWN")])
def test_the_fast_path_sees_what_an_earlier_command_of_the_pipeline_has_changed(new_server, lines, code):
    """As in Valkey 9.1.0."""
    replica = new_server(shards=1, args={"replicaof": "127.0.0.1 1"})
    assert replica.client().pipeline(*lines)[-1].code == code
