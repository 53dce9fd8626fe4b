"""key-placement-prefixes: keys with a configured prefix stay on one shard."""

import re

import pytest

from support.counts import counting
from support.resp import info_dict

PREFIXES = "key-placement-prefixes"
SCRIPT = "for i = 1, 20 do redis.call('incr', ARGV[1] .. i) end"


def shards_with_keys(client):
    lines = info_dict(client("INFO", "threads")).values()
    return sum(bool(re.search(r",key_count=[1-9]", line)) for line in lines)


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.parametrize("names, is_together", [
    ("bull:mail:%d", True), ("bull:mail:%d:lock", True), ("jobs/%d", True), ("bull::%d", True),
    ("bull:%d:wait", False), ("bull:mail%d", False), ("job%d", False), ("bull:mail:{%d}", False)])
def test_which_keys_stay_together(new_server, names, is_together):
    client = new_server(shards=4, backend="epoll", args={PREFIXES: "bull:*: jobs/"}).client()
    client("MSET", *[word for i in range(50) for word in (names % i, i)])
    assert shards_with_keys(client) == (1 if is_together else 4)
    assert client("GET", names % 7) == b"7"


def test_a_script_on_keys_with_one_prefix_borrows_nothing(new_server):
    client = new_server(shards=4, args={PREFIXES: "bull:*:"}).client()
    for prefix, borrowers in (("bull:mail:", 0), ("other:", 1)):
        with counting(client) as counted:
            client("EVAL", SCRIPT, 1, prefix + "id", prefix)
        assert counted.borrowers == borrowers


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_each_aof_generation_is_replayed_with_its_own_prefixes(new_server):
    """SUNIONSTORE is logged as such if its keys share a shard, and FLUSHDB applies to one segment's keys."""
    server = new_server(shards=4, args={"appendonly": "yes", PREFIXES: "bull:*:"})
    expected = {}
    for start, prefixes in enumerate(("", "b*: striped", "bull:*:", "bull:*:")):
        client = server.client()
        for i in range(10):
            client("SADD", f"bull:q:source:{i}", start)
            client("SUNIONSTORE", f"bull:q:copy:{start}:{i}", f"bull:q:source:{i}")
            expected[f"bull:q:copy:{start}:{i}"] = start + 1
        server.kill()
        client = server.start(args={PREFIXES: prefixes}).client()
        assert {key: client("SCARD", key) for key in expected} == expected
        assert shards_with_keys(client) == (1 if prefixes else 4)


@pytest.mark.parametrize("args, reason", [
    ({PREFIXES: "bull:", "cluster-enabled": "yes"}, "use hash tags"), ({PREFIXES: "bull:", "shard-ports": "yes"}, "use hash tags"),
    ({PREFIXES: "bull:*"}, "needs a delimiter"), ({PREFIXES: "x" * 256}, "longer than"), ({PREFIXES: "a\tb"}, "printable")])
def test_invalid_settings_are_refused(new_server, args, reason):
    server = new_server(start=False, shards=2, args=args).start(wait=False)
    assert server.wait_for_exit() == 1
    assert reason in server.log()
