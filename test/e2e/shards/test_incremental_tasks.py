"""Incremental tasks that interleave with commands: KEYS on a large database and lazy free of a flushed one."""

import threading

from support.wait import wait_for_info

KEYS = 60000


def fill(client, count=KEYS):
    for start in range(0, count, 2000):
        client("MSET", *[word for i in range(start, min(start + 2000, count)) for word in (f"key:{i}", i)])


def test_keys_lists_every_key_once_during_cross_shard_transactions(server):
    client = server.client()
    fill(client)
    stop = threading.Event()

    def borrow():
        """A cross-shard COPY temporarily removes its keys from their hash tables."""
        with server.client() as other:
            i = 0
            while not stop.is_set():
                other.pipeline(*[("COPY", f"key:{(i + k) % KEYS}", f"copy:{k}", "REPLACE") for k in range(16)])
                i += 16

    threads = [threading.Thread(target=borrow) for _ in range(2)]
    for thread in threads:
        thread.start()
    try:
        for _ in range(3):
            listed = client("KEYS", "key:*")
            assert len(listed) == KEYS
            assert len(set(listed)) == KEYS
    finally:
        stop.set()
        for thread in threads:
            thread.join()


def test_keys_preserves_pipeline_order(server):
    client = server.client()
    fill(client)
    ok, listed, pong = client.pipeline(("SET", "one", "more"), ("KEYS", "*"), ("ECHO", "after"))
    assert ok == "OK" and len(listed) == KEYS + 1 and pong == b"after"


def test_disconnect_during_keys(server):
    fill(server.client())
    for _ in range(5):
        leaving = server.client()
        leaving.send("KEYS", "*")
        leaving.close()
    assert server.client()("DBSIZE") == KEYS


def test_flushed_databases_are_freed(server):
    client = server.client()
    fill(client)
    client("FLUSHALL")
    assert client("DBSIZE") == 0
    wait_for_info(client, "memory", "lazyfree_pending_objects", 0)


def test_multiple_keys_commands_run_concurrently(server):
    """The scans interleave; each delays only its own pipeline."""
    fill(server.client())
    scanners = [server.client() for _ in range(6)]
    for scanner in scanners:
        scanner.send("KEYS", "key:*")
        scanner.send("ECHO", "done")
    quick = server.client()
    assert quick("GET", "key:1") == b"1"
    for scanner in scanners:
        assert len(scanner.reply()) == KEYS
        assert scanner.reply() == b"done"


def test_shutdown_during_keys(new_server):
    for shards in (1, 3):
        server = new_server(shards=shards)
        fill(server.client())
        for _ in range(10):
            server.client().send("KEYS", "*")
        assert server.terminate() == 0
