"""What a command changes about its connection or its server holds for the next one of the same pipeline.

The router asks about such things once for a row of simple commands (shards/route.c)."""

ROW = [("INCR", "n"), ("INCR", "n")]


def test_a_transaction_begins_and_ends(server):
    replies = server.client().pipeline(*ROW, ("MULTI",), *ROW, ("EXEC",), *ROW)
    assert replies == [1, 2, "OK", "QUEUED", "QUEUED", [3, 4], 5, 6]


def test_rights_are_given_up(server):
    client = server.client()
    client("ACL", "SETUSER", "reader", "on", "nopass", "~*", "+get")
    try:
        replies = client.pipeline(*ROW, ("AUTH", "reader", "any"), ("GET", "n"), *ROW)
    finally:
        server.client()("ACL", "DELUSER", "reader")
    assert replies[:4] == [1, 2, "OK", b"2"]
    assert [reply.split()[0] for reply in replies[4:]] == ["NOPERM"] * 2


def test_a_listener_is_refused(server):
    replies = server.client().pipeline(*ROW, ("SUBSCRIBE", "news"), *ROW)
    assert all(str(reply).startswith("ERR Can't execute 'incr'") for reply in replies[3:])


def test_a_repeated_command_has_its_arguments_counted(server):
    replies = server.client().pipeline(*ROW, ("INCR", "n", "x"), ("INCR", "n", "x"), *ROW)
    assert replies == [1, 2, *["ERR wrong number of arguments for 'incr' command"] * 2, 3, 4]


def test_keys_that_were_fetched_ahead_go_away(server):
    client = server.client()
    client("SET", "n", 10)
    replies = client.pipeline(*ROW, ("SELECT", 1), *ROW, ("SWAPDB", 0, 1), *ROW, ("FLUSHALL",), *ROW, ("DEL", "n"), *ROW)
    assert replies == [11, 12, "OK", 1, 2, "OK", 13, 14, "OK", 1, 2, 1, 1, 2]


def test_memory_runs_out_in_the_middle_of_a_row(new_server):
    client = new_server(shards=1).client()
    client("CONFIG", "SET", "maxmemory", "20mb")
    replies = client.pipeline(*[("SETRANGE", f"k{i}", 4 << 20, "x") for i in range(16)])
    assert replies[0] == (4 << 20) + 1
    assert all(str(reply).startswith("OOM") for reply in replies[6:])
