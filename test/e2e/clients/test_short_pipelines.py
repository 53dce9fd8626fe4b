"""No client gets into a pipeline that arrives in one read of up to 16 KiB.

Redis 8.12 runs all that one read delivers in a row (networking.c, readQueryFromClient). The server is suspended while the
clients send, so each has its pipeline waiting when the first one runs."""


import pytest
from support.placement import client_on, keys_of
from support.resp import Error, encode
from support.wait import suspended

SHARDS = 4
HERE, THERE, YONDER = (keys_of(shard, SHARDS)[0] for shard in range(3))
OTHER_THERE, OTHER_YONDER = (keys_of(shard, SHARDS, 2)[1] for shard in (1, 2))
SCRIPT = "return redis.call('GET', KEYS[1])"
# A busy machine must not make these pipelines slow. A connection's first command still counts as a whole turn.
ARGS = {"client-turn-us": 100_000, "move-clients": "no"}
RENAMES = [("SET", OTHER_THERE, 1), ("RENAME", OTHER_THERE, OTHER_YONDER)]
BETWEEN = {
    "time": [("TIME",)],
    "connection": [("PING",), ("ECHO", "x"), ("SELECT", 0), ("CLIENT", "SETINFO", "LIB-NAME", "x"), ("CLIENT", "GETNAME")],
    "constant": [("COMMAND", "COUNT"), ("ACL", "WHOAMI"), ("LASTSAVE",)],
    "databases": [("DBSIZE",), ("SWAPDB", 1, 2), ("SELECT", 1), ("FLUSHDB",), ("SELECT", 0)],
    "publish": [("PUBLISH", "news", "x")] * 40,
    "split": [("MGET", HERE, THERE, YONDER), ("DEL", OTHER_THERE, OTHER_YONDER)] * 20,
    "rename": RENAMES,
    "many renames": RENAMES * 50,
    "script": [("EVAL", SCRIPT, 1, THERE), ("EVAL", SCRIPT, 2, THERE, YONDER)],
    "exec": [("MULTI",), ("GET", THERE), ("GET", YONDER), ("EXEC",)] * 20,
    "hashes": [("HGETALL", f"h{n}") for n in range(50)] + [("DEL", f"h{n}") for n in range(50)],
    "more than the limit in flight": [("PING",)] * 1100,
}


def run_together(server, pipelines):
    """Returns the replies to each pipeline. All come from new connections on shard 0."""
    clients = [client_on(server, 0) for _ in pipelines]
    with suspended(server):
        for client, commands in zip(clients, pipelines, strict=True):
            client.send_raw(b"".join(encode(*command) for command in commands))
    return [[client.reply() for _ in commands] for client, commands in zip(clients, pipelines, strict=True)]


def test_no_client_gets_between_two_commands(new_server):
    server = new_server(shards=SHARDS, args=ARGS)
    client_on(server, 0)("SCRIPT", "LOAD", SCRIPT)
    interrupted = []
    for name, between in BETWEEN.items():
        for replies in run_together(server, [[("INCR", THERE), *between, ("INCR", THERE)]] * 3):
            assert not any(isinstance(reply, Error) for reply in replies), name
            if replies[-1] != replies[0] + 1:
                interrupted.append(name)
    assert interrupted == []


@pytest.mark.parametrize("local_commands", [1, 40])
def test_local_commands_do_not_run_ahead_of_their_pipeline(new_server, local_commands):
    server = new_server(shards=SHARDS, args=ARGS)
    remote_first = [("INCR", THERE), ("INCR", HERE)]
    local_first = [("INCR", HERE), *[("GET", HERE)] * (local_commands - 1), ("INCR", THERE)]
    for replies in run_together(server, [remote_first, local_first, remote_first]):
        assert replies[0] == replies[-1]
