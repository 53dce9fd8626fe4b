"""A slow reader of a replica delays only the shard that it reads from."""

from support.placement import client_on
from support.shard_streams import KEYS, follow, node  # noqa: F401
from support.wait import let_time_pass


def test_a_script_that_arrives_together_with_a_round_does_not_occupy_shard_0(node):
    primary = node()
    replica = follow(node(busy_reply_threshold=600000, hz=1), primary)
    first, slow, other = (client_on(replica.server, 0) for _ in range(3))
    first.send("EVAL_RO", "for i = 1, 1e7 do end", 0)  # so that shard 0 reads the next two in one iteration
    let_time_pass(0.01, "the first script starts")
    assert primary("INCR", KEYS[1]) == 1
    slow.send("EVAL_RO", "while true do end", 1, KEYS[2])
    try:
        assert first.reply() is None and slow.is_silent() and other("PING") == "PONG"
    finally:
        replica.server.kill()
