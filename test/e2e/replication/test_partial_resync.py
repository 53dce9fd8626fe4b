"""A partial resync between Basalt servers: the link carries the missed writes, and the shard streams the later ones."""

import threading

import pytest

from support.replication import info
from support.shard_streams import KEYS, assert_same, counts_of, follow, node, promote, proxied, syncs, write  # noqa: F401
from support.stream_proxy import HEARTBEAT, LINK
from support.wait import wait_until


def leave_gap(primary, proxy, replica, seed):
    """Cuts the link for about 8 MB of writes, of which the first are unapplied writes. With a seed, some are random."""
    proxy.edits[LINK] = lambda data: b"" if b"ROUND" in data else data
    assert [primary("INCR", key) for key in KEYS] == [1] * 4
    wait_until(lambda: int(info(replica, "master_streams_buffered_bytes")) >= 4 * 70)
    assert primary("ACL", "SETUSER", "default", "-psync") == "OK"
    proxy.cut(LINK)
    wait_until(lambda: int(info(replica, "repl_unapplied_bytes")) > 0)
    for turn in range(8):
        primary.pipeline(*(("SET", f"large{turn}:{i}", b"v" * (20000 if i % 10 == 0 else 9000)) for i in range(100)))
        if seed is not None:
            write(primary, seed + turn, 1)
    proxy.edits.clear()


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.axes("is_chained")
@pytest.mark.parametrize("is_chained", [False, True])
def test_the_link_carries_the_gap_of_a_partial_resync(proxied, node, is_chained, seed):
    primary, proxy, replica = proxied
    last = follow(node(2), follow(replica, primary, proxy.port)) if is_chained else follow(replica, primary, proxy.port)
    leave_gap(primary, proxy, replica, seed)
    sizes = dict.fromkeys([LINK, *range(4)], 0)
    for name in sizes:
        proxy.edits[name] = lambda data, name=name: sizes.update({name: sizes[name] + len(data)}) or data
    assert primary("ACL", "SETUSER", "default", "+psync") == "OK"
    assert_same(primary, replica, last)
    assert syncs(primary) == (1, 1) and info(replica, "repl_unapplied_bytes") == "0"
    assert sizes[LINK] > 8_000_000
    primary.pipeline(*(("SET", key, b"v" * 9000) for key in KEYS))
    assert_same(primary, replica, last)
    assert all(9000 < sizes[stream] < 1_000_000 for stream in range(4))


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_later_writes_take_no_bandwidth_from_a_link_that_is_far_behind(proxied):
    """Redis 8.8.0 sends them after the missed ones, so its lag shrinks whenever the network is faster than the writes.
    Streams that ran ahead would make the lag grow towards client-output-buffer-limit."""
    primary, proxy, replica = proxied
    follow(replica, primary, proxy.port)
    assert primary.pipeline("CONFIG SET repl-backlog-size 64mb", "ACL SETUSER default -psync") == ["OK"] * 2
    proxy.cut(LINK)
    wait_until(lambda: info(primary, "connected_slaves") == "0")
    for _ in range(48):
        primary("SET", "large", b"v" * 1_000_000)
    may_pass, streamed = threading.Event(), set()
    proxy.edits[LINK] = lambda data: data if len(data) < 1000 or may_pass.wait() else b""
    for stream in range(4):
        proxy.edits[stream] = lambda data, stream=stream: (data[:1] not in (b"+", HEARTBEAT) and streamed.add(stream)) or data
    assert primary("ACL", "SETUSER", "default", "+psync") == "OK"
    wait_until(lambda: syncs(primary) == (1, 1))
    for key in KEYS:
        info(primary, "master_repl_offset")  # ends a round
        assert primary("INCR", key) == 1
    may_pass.set()
    assert_same(primary, replica)
    assert streamed == set()
    assert [primary("INCR", key) for key in KEYS] == [2] * 4
    assert_same(primary, replica)
    assert streamed == {0, 1, 2, 3} and syncs(primary) == (1, 1)


def test_a_primary_that_dies_in_the_middle_of_the_gap_loses_no_unapplied_write(proxied, seed):
    primary, proxy, replica = proxied
    leave_gap(primary, proxy, follow(replica, primary, proxy.port), None)
    offset, left = info(replica, "master_repl_offset"), 100_000 * (seed % 30 + 1)

    def cut_short(data):
        nonlocal left
        data = data[:left]
        left -= len(data)
        return data

    proxy.edits[LINK] = cut_short
    assert primary("ACL", "SETUSER", "default", "+psync") == "OK"
    wait_until(lambda: syncs(primary) == (1, 1) and info(replica, "master_repl_offset") != offset)
    primary.server.kill()
    promote(replica)
    assert counts_of(replica, KEYS) == [1] * 4
