"""Real ENOSPC on an 8 MiB tmpfs: writes are rejected, reads continue, and the server recovers when space is freed.

Mounting requires root; the tests are skipped otherwise.
"""

import subprocess

import pytest

from support.mounts import mounted
from support.placement import keys_of
from support.resp import persistence_info
from support.wait import let_time_pass, wait_until

SPARE_BYTES = 4 << 20
VALUE = "v" * 20000


@pytest.fixture
def data_dir(tmp_path):
    with mounted("-t", "tmpfs", "-o", "size=8m", "tmpfs", tmp_path):
        yield tmp_path


def fill(client, observer):
    """Writes until a write fails or waits for disk space; returns the first unacknowledged index.

    Throttled, because the data that everysec buffers must also fit on the disk later.
    """
    for number in range(10000):
        let_time_pass(0.002, "the load is paced")
        client.send("SET", f"key{number}", VALUE)
        wait_until(lambda: not client.is_silent(0.05) or persistence_info(observer)["aof_last_write_status"] == "err")
        if client.is_silent(0.001) or client.reply() != "OK":
            return number
    raise AssertionError("the disk did not fill up")


@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["everysec", "always"])
def test_a_full_disk_refuses_writes_and_loses_none(new_server, data_dir, policy):
    (data_dir / "spare").write_bytes(bytes(SPARE_BYTES))
    server = new_server(shards=2, data_dir=data_dir, args={"appendonly": "yes", "appendfsync": policy, "auto-aof-rewrite-percentage": 0})
    client, other = server.client(), server.client()
    acked = fill(client, other)
    assert other("SET", "a", 1).code == "MISCONF"
    assert other("GET", "key0") == VALUE.encode()
    assert persistence_info(other)["aof_last_write_status"] == "err"
    assert "started" in other("BGREWRITEAOF")  # also runs out of space, which must do no harm
    wait_until(lambda: persistence_info(other)["aof_rewrite_in_progress"] == "0")
    assert persistence_info(other)["aof_last_bgrewrite_status"] == "err"
    (data_dir / "spare").unlink()
    wait_until(lambda: other("SET", "a", 1) == "OK")
    assert other("WAITAOF", 1, 0, 0) == [1, 0]
    server.kill()
    server.start(shards=2)
    client = server.client()
    assert client("EXISTS", "a", *[f"key{number}" for number in range(acked)]) == acked + 1
    client("DEL", *[f"key{number}" for number in range(acked + 1)])
    assert "started" in client("BGREWRITEAOF")
    wait_until(lambda: persistence_info(client)["aof_rewrite_in_progress"] == "0")
    assert persistence_info(client)["aof_last_bgrewrite_status"] == "ok"
    assert fill(client, server.client()) > acked // 2, "the failed rewrite must release its disk space"


@pytest.mark.axes("policy", "way")
@pytest.mark.parametrize("policy", ["everysec", "always"])
@pytest.mark.parametrize("way", ["rewrite", "shutdown"])
def test_freed_space_is_used_at_once(new_server, data_dir, policy, way):
    """Redis 8.8 also rewrites at once, and repeats the failed write before it exits."""
    (data_dir / "spare").write_bytes(bytes(7 << 20))
    server = new_server(shards=2, data_dir=data_dir, args={"appendonly": "yes", "appendfsync": policy, "save": ""})
    client, other = server.client(), server.client()
    client.send("SET", "large", bytes(3 << 19))
    wait_until(lambda: persistence_info(other)["aof_last_write_status"] == "err")
    (data_dir / "spare").unlink()
    if way == "rewrite":
        assert "started" in other("BGREWRITEAOF")
        wait_until(lambda: persistence_info(other)["aof_rewrite_in_progress"] == "0")
        assert persistence_info(other)["aof_last_bgrewrite_status"] == "ok"
    assert server.terminate() == 0
    assert server.start().client()("STRLEN", "large") == 3 << 19


def test_a_shutdown_ends_while_a_reply_waits_for_space(new_server, data_dir):
    """Redis 8.8.0 exits with status 1 as soon as the write fails."""
    (data_dir / "spare").write_bytes(bytes(7 << 20))
    server = new_server(shards=2, data_dir=data_dir, args={"appendonly": "yes", "appendfsync": "always", "save": ""})
    client, other = server.client(), server.client()
    assert client("SET", "small", 1) == "OK"
    client.send("SET", "large", bytes(3 << 19))
    wait_until(lambda: persistence_info(other)["aof_last_write_status"] == "err")
    assert server.terminate() == 1
    (data_dir / "spare").unlink()
    assert server.start().client()("MGET", "small", "large") == [b"1", None]


def test_a_full_disk_keeps_a_source_and_its_remote_destination_together(new_server, data_dir):
    (source,), (dest,) = keys_of(0, 2), keys_of(1, 2)
    server = new_server(shards=2, data_dir=data_dir, args={"appendonly": "yes", "appendfsync": "always"})
    client, other = server.client(), server.client()
    client.pipeline(f"TS.CREATE {source}", f"TS.CREATE {dest}", f"TS.CREATERULE {source} {dest} AGGREGATION sum 1")
    with pytest.raises(OSError):
        (data_dir / "spare").write_bytes(bytes(2 * SPARE_BYTES))
    for acked in range(10000):  # the reply to the write that fails waits for space
        client.send("TS.ADD", source, acked, 1)
        wait_until(lambda: not client.is_silent(0.05) or persistence_info(other)["aof_last_write_status"] == "err")
        if client.is_silent(0.05) or client.reply() != acked:
            break
    assert other("TS.ADD", source, 10**5, 1).code == "MISCONF"
    server.kill()
    (data_dir / "spare").unlink()
    samples, buckets = server.start(shards=2).client().pipeline(f"TS.RANGE {source} - +", f"TS.RANGE {dest} - + LATEST")
    assert samples == buckets and len(samples) - acked in (0, 1)


def test_a_snapshot_on_a_full_disk_keeps_the_previous_one(new_server, data_dir):
    server = new_server(shards=2, data_dir=data_dir, args={"save": "3600 1", "rdbcompression": "no"})
    client = server.client()
    for number in range(100):
        assert client("SET", f"key{number}", f"{number:20000}") == "OK"
    assert client("SAVE") == "OK"
    for number in range(100, 450):
        assert client("SET", f"key{number}", f"{number:20000}") == "OK"
    (data_dir / "spare").write_bytes(bytes(SPARE_BYTES))
    assert client("SAVE").code == "ERR"
    assert client("SET", "a", 1) == "OK"
    assert "started" in client("BGSAVE")
    wait_until(lambda: persistence_info(client)["rdb_last_bgsave_status"] == "err")
    assert client("SET", "a", 1).code == "MISCONF"
    assert client("SHUTDOWN") == "ERR Errors trying to SHUTDOWN. Check logs."
    assert sorted(path.name for path in data_dir.iterdir()) == ["dump.rdb", "server.log", "spare"]
    server.kill()
    server.start()
    assert server.client()("DBSIZE") == 100


@pytest.mark.axes("shard_count")
@pytest.mark.parametrize("shard_count", [1, 4, 16])
def test_a_backup_over_the_network_needs_no_room(new_server, data_dir, tmp_path_factory, shard_count):
    """As in Redis 8.8, `redis-cli --rdb` rescues the data from a full disk."""
    args = {"save": "", "rdbcompression": "no", "repl-diskless-sync-delay": 0}
    server = new_server(shards=shard_count, args=args, data_dir=data_dir)
    assert server.client().pipeline(*[("SET", f"key{i}", VALUE) for i in range(500)]) == ["OK"] * 500  # 10 MB
    backup = tmp_path_factory.mktemp("backup")
    subprocess.run(["redis-cli", "-p", str(server.port), "--rdb", backup / "dump.rdb"], check=True, timeout=60)
    server.kill()
    assert new_server(data_dir=backup).client()("DBSIZE") == 500
