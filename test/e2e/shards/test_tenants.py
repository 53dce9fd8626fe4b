"""What is indexed by user, database or prefix, so that a command's cost does not grow with the tenants."""

import pytest

from support.pipelines import run_all as run
from support.replication import DEBUG, info
from support.wait import wait_for_info, wait_until

pytestmark = pytest.mark.axes("node")


@pytest.fixture(params=[1, 4])
def node(request, new_server):
    return new_server(shards=request.param, args=DEBUG | {"databases": 5000, "hz": 100})


def log_in(node, *names):
    client = node.client()
    run(client, [f"AUTH {name} any" for name in names])
    return client


def test_a_change_of_a_user_reaches_exactly_its_current_connections(node):
    admin = node.client()
    run(admin, [f"ACL SETUSER {name} on nopass ~* +@all" for name in "ab"])
    of_a = [log_in(node, "a"), log_in(node, "b", "a"), log_in(node, "a", "a")]
    others = [log_in(node, "a", "b"), log_in(node, "a"), node.client()]
    assert others[1]("RESET") == "RESET"
    run(admin, ["ACL SETUSER a -get"])
    assert [client("GET", "k").code for client in of_a] == ["NOPERM"] * 3
    assert admin("ACL", "DELUSER", "a") == 1 and all(client.is_closed() for client in of_a)
    assert [client("GET", "k") for client in others] == [None] * 3


def test_keys_expire_in_every_database_also_after_a_swap_or_flush(node):
    client, dbs = node.client(), [0, 1, 63, 64, 2500, 4999]
    run(client, ["DEBUG SET-ACTIVE-EXPIRE 0", "SELECT 1", "SET flushed v PX 1", "FLUSHDB"])
    run(client, [command for db in dbs for command in (f"SELECT {db}", "SET kept v EX 9000", "SET brief v PX 1")])
    run(client, ["SWAPDB 0 4000", "SWAPDB 63 64", "DEBUG SET-ACTIVE-EXPIRE 1"])
    wait_for_info(client, "stats", "expired_keys", str(len(dbs)))
    run(client, ["SELECT 4000", "PEXPIRE kept 1"])
    wait_for_info(client, "stats", "expired_keys", str(len(dbs) + 1))


def test_a_flush_affects_only_the_watchers_and_waiters_of_its_database(node):
    admin, watchers, readers = node.client(), [node.client() for _ in range(3)], [node.client() for _ in range(3)]
    for db, (watcher, reader) in enumerate(zip(watchers, readers)):
        run(watcher, [f"SELECT {db}", "XGROUP CREATE s g $ MKSTREAM", "WATCH s"])
        run(reader, [f"SELECT {db}"])
        reader.send(*"XREADGROUP GROUP g c BLOCK 0 STREAMS s >".split())
    wait_for_info(admin, "clients", "total_blocking_keys_on_nokey", "3")
    run(admin, ["SELECT 1", "FLUSHDB"])
    assert readers[1].reply().code == "NOGROUP"
    assert [watcher.pipeline("MULTI", "EXEC")[1] for watcher in watchers] == [[], None, []]
    wait_until(lambda: info(admin, "total_blocking_keys_on_nokey") == "2")


def test_each_tracking_prefix_gets_its_keys_in_one_message(new_server):
    """Also prefixes that differ only beyond the part that is indexed."""
    server, stem = new_server(shards=1), "p" * 60
    prefixes, keys = ["", "a", "ab", "b", stem + "1", stem + "2"], sorted(["a", "aa", "ab1", "ab2", "b1", "c", stem + "1x", stem + "2x"])
    clients = [server.client(resp=3) for _ in prefixes]
    for client, prefix in zip(clients, prefixes):
        assert client("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", prefix) == "OK"
    server.client()("MSET", *(word for key in keys for word in (key, 1)))
    for client, prefix in zip(clients, prefixes):
        assert client.read()[1] == [key.encode() for key in keys if key.startswith(prefix)]
