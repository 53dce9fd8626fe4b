"""Large values, which the log, the shard streams and the backlog share with their keys."""

import random
import signal

import pytest

from support.replication import info
from support.resp import Error
from support.shard_streams import KEYS, assert_same, follow, node, promote, proxied, syncs  # noqa: F401
from support.stream_proxy import LINK
from support.wait import suspend, wait_until

SIZES = [16383, 16384, 32768, 65536, 200_000]  # around the limits for sharing, for receiving into a blob, and for slabs


def write_and_change(primary, rng):
    """Logs large values in every way, and changes the stored ones in place. Each change differs if it is applied twice."""
    commands = []
    for size in SIZES:
        a, b = rng.sample(KEYS, 2)
        value = rng.randbytes(size)
        commands += [("SET", a, value), ("COPY", a, f"copy{size}", "REPLACE"), ("SETRANGE", a, 5, "changed"), ("APPEND", a, value),
                     ("MSET", a, value, b, value[::-1]), ("BITFIELD", b, "INCRBY", "u8", 0, 1), ("RENAME", b, f"renamed{size}"),
                     "MULTI", ("SET", b, value), ("BITFIELD", b, "INCRBY", "u8", 8, 1), ("RPUSH", "list", value, "small", value), "EXEC",
                     ("EVAL", "redis.call('APPEND', KEYS[1], ARGV[1] .. 'x')", 1, f"script{size}", value), ("PUBLISH", "channel", value),
                     ("RENAME", b, f"counted{size}")]
    assert not any(isinstance(reply, Error) for reply in primary.pipeline(*commands))


@pytest.mark.axes("layout")
@pytest.mark.parametrize("layout", [(1, 1), (4, 3)])
def test_changes_in_place_do_not_reach_the_stream(node, layout, seed):
    """The first replica is suspended, so the values wait in the primary. The last one reads the merged stream."""
    primary = node(layout[0])
    first = follow(node(layout[1]), primary)
    chained = follow(node(2), first)
    last = follow(node(1, repl_shard_streams="no"), chained, streams=0)
    suspend(first.server.process)
    write_and_change(primary, random.Random(seed))
    first.server.process.send_signal(signal.SIGCONT)
    assert_same(primary, first, chained, last)
    assert syncs(primary) == syncs(first) == syncs(chained) == (1, 0)


def test_values_travel_over_tls_and_in_merged_rounds(node, seed):
    primary = node(2, tls=True, tls_replication="yes")
    replica = follow(node(2, tls=True, tls_replication="yes"), primary)
    value = random.Random(seed).randbytes(100_000)
    assert primary.pipeline("MULTI", "FLUSHALL", ("SET", "a", value), "EXEC")[-1] == ["OK", "OK"]
    write_and_change(primary, random.Random(seed))
    assert_same(primary, replica)
    assert syncs(primary) == (1, 0)


def test_waiting_values_are_counted_and_a_promotion_applies_them(proxied, seed):
    primary, proxy, replica = proxied
    follow(replica, primary, proxy.port)
    proxy.edits[LINK] = lambda data: b""
    value = random.Random(seed).randbytes(65536)
    assert [primary("SET", key, value) for key in KEYS] == ["OK"] * 4
    wait_until(lambda: int(info(replica, "master_streams_buffered_bytes")) >= 4 * (len(value) + 70))
    primary.server.kill()
    promote(replica)
    assert [replica("GET", key) for key in KEYS] == [value] * 4


def test_unsent_values_count_against_the_output_limit(node):
    primary = node(1, repl_backlog_size="1mb")
    replica = follow(node(1), primary)
    assert primary("CONFIG", "SET", "client-output-buffer-limit", "replica 2mb 0 0") == "OK"
    suspend(replica.server.process)
    wait_until(lambda: primary.pipeline(*[("SET", "a", bytes(1 << 20))] * 4) and info(primary, "connected_slaves") == "0")
    assert info(primary, "client_output_buffer_limit_disconnections") == "1"
    replica.server.kill()


def test_a_replica_with_another_format_is_offered_no_streams(new_server):
    """It could read a value frame as records. It uses the standard stream instead."""
    client = new_server(shards=2).client()
    assert client("REPLCONF", "capa", "shard-streams") == "OK" and len(client("REPLCONF", "capa", "shard-streams-4").split()) == 4
