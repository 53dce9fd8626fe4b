"""A change to connection or server state applies to the next command in the same pipeline.

The router checks this state only once per batch of simple commands.
"""

ROW = [("INCR", "n"), ("INCR", "n")]


def test_a_transaction_begins_and_ends(server):
    replies = server.client().pipeline(*ROW, ("MULTI",), *ROW, ("EXEC",), *ROW)
    assert replies == [1, 2, "OK", "QUEUED", "QUEUED", [3, 4], 5, 6]


def test_permissions_are_revoked(server):
    client = server.client()
    client("ACL", "SETUSER", "reader", "on", "nopass", "~*", "+get")
    try:
        replies = client.pipeline(*ROW, ("AUTH", "reader", "any"), ("GET", "n"), *ROW)
    finally:
        server.client()("ACL", "DELUSER", "reader")
    assert replies[:4] == [1, 2, "OK", b"2"]
    assert [reply.split()[0] for reply in replies[4:]] == ["NOPERM"] * 2


def test_subscriber_mode_rejects_commands(server):
    replies = server.client().pipeline(*ROW, ("SUBSCRIBE", "news"), *ROW)
    assert all(str(reply).startswith("ERR Can't execute 'incr'") for reply in replies[3:])


def test_arity_is_checked_for_a_repeated_command(server):
    replies = server.client().pipeline(*ROW, ("INCR", "n", "x"), ("INCR", "n", "x"), *ROW)
    assert replies == [1, 2, *["ERR wrong number of arguments for 'incr' command"] * 2, 3, 4]


def test_prefetched_keys_are_deleted(server):
    client = server.client()
    client("SET", "n", 10)
    replies = client.pipeline(*ROW, ("SELECT", 1), *ROW, ("SWAPDB", 0, 1), *ROW, ("FLUSHALL",), *ROW, ("DEL", "n"), *ROW)
    assert replies == [11, 12, "OK", 1, 2, "OK", 13, 14, "OK", 1, 2, 1, 1, 2]


def test_maxmemory_is_reached_in_the_middle_of_a_batch(new_server):
    client = new_server(shards=1).client()
    client("CONFIG", "SET", "maxmemory", "20mb")
    replies = client.pipeline(*[("SETRANGE", f"k{i}", 4 << 20, "x") for i in range(16)])
    assert replies[0] == (4 << 20) + 1
    assert all(str(reply).startswith("OOM") for reply in replies[6:])
