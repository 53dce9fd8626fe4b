"""The full sync between Basalt servers, in which each shard sends its blocks on its own stream."""

import contextlib
import re
import select
import signal
import socket
import threading

import pytest

from support.failpoints import failpoint_program
from support.memory import growth_below
from support.replica import catch_up, connect, files, follow, node, restart, wait_for_failures  # noqa: F401
from support.replication import DEBUG, info
from support.wait import suspend, wait_for_info, wait_until

PER_SHARD = "each shard sends its part"
KEYS = 3000
DIGEST_SECONDS = 300  # with --flash, a digest reads one value after the other from the device
DECODES = {"repl_diskless_load": "swapdb"}


class Proxy:
    """Passes what the primary sends through `change(number, data)`. Connection 0 is the link; None ends a connection."""

    def __init__(self, port, change):
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port, self.target, self.change = self.listener.getsockname()[1], port, change
        self.bytes = []
        self.ended = []
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self):
        with contextlib.suppress(OSError):
            while True:
                replica = self.listener.accept()[0]
                self.bytes.append(0)
                threading.Thread(target=self._forward, args=(replica, len(self.bytes) - 1), daemon=True).start()

    def _forward(self, replica, number):
        with contextlib.suppress(OSError), replica, socket.create_connection(("127.0.0.1", self.target)) as primary:
            while data := (source := select.select([replica, primary], [], [])[0][0]).recv(1 << 20):
                if source is replica:
                    primary.sendall(data)
                    continue
                self.bytes[number] += len(data)
                if (data := self.change(number, data)) is None:
                    break
                replica.sendall(data)
        self.ended.append(number)

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


def new_primary(node, shards=4, keys=KEYS, streamed="yes", **args):
    primary = node(shards=shards, repl_diskless_sync=streamed, rdbcompression="no", **args)
    assert primary("DEBUG", "POPULATE", keys, "key", 1000) == "OK"
    return primary


def new_replica(node, *program, **args):
    replica = node(*program, save="900 1", **args)
    assert replica.pipeline("SET a old", "SAVE") == ["OK", "OK"]
    return replica


def per_shard_syncs(primary):
    return primary.server.log().count(PER_SHARD)


def begin_slow_sync(primary, replica):
    assert primary("CONFIG", "SET", "rdb-key-save-delay", 2000) == "OK"
    assert replica("REPLICAOF", "127.0.0.1", primary.server.port) == "OK"
    wait_until(lambda: "Starting a snapshot" in primary.server.log())
    if primary("CONFIG", "GET", "repl-diskless-sync")[1] == b"yes":
        wait_for_info(replica, "replication", "master_sync_in_progress", 1)


def finish_sync(primary, *replicas):
    assert primary("CONFIG", "SET", "rdb-key-save-delay", 0) == "OK"
    catch_up(primary, *replicas)
    for client in primary, *replicas:
        client.send("DEBUG", "DIGEST")
    digest = primary.reply(DIGEST_SECONDS)
    assert [replica.reply(DIGEST_SECONDS) for replica in replicas] == [digest] * len(replicas)


def assert_old_data(replica):
    wait_until(lambda: files(replica) == ["dump.rdb"] and info(replica, "loading") == "0")
    assert replica.do("KEYS *") == [b"a"]


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.axes("replica_shards")
@pytest.mark.parametrize("shards, replica_shards", [(1, 4), (4, 16), (16, 3)])
def test_the_streams_share_the_snapshot_and_the_replica_keeps_it(node, shards, replica_shards):
    primary, replica = new_primary(node, shards), new_replica(node, shards=replica_shards)
    primary("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 7 end)")
    with contextlib.closing(Proxy(primary.server.port, lambda _, data: data)) as proxy:
        replica("REPLICAOF", "127.0.0.1", proxy.port)
        finish_sync(primary, replica)
    link, *streams = proxy.bytes
    assert link < 10_000 and len(streams) == shards and min(streams) > KEYS * 1000 / shards / 2
    replica = restart(replica)
    assert (replica("DBSIZE"), replica("FCALL", "f", 0)) == (KEYS, 7)


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.axes("mode", "replica_shards")
@pytest.mark.parametrize("mode, shards, replica_shards", [("swapdb", 4, 16), ("flushdb", 4, 1), ("on-empty-db", 16, 4)])
def test_the_streams_share_the_snapshot_of_a_replica_without_a_file(node, mode, shards, replica_shards):
    primary, replica = new_primary(node, shards), node(shards=replica_shards, repl_diskless_load=mode)
    primary("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 7 end)")
    primary.pipeline("SELECT 3", ("RPUSH", "large", *[b"x" * 10000] * 300), "HSETEX fields EX 1000 FIELDS 1 a b", "SELECT 0")
    with contextlib.closing(Proxy(primary.server.port, lambda _, data: data)) as proxy:
        replica("REPLICAOF", "127.0.0.1", proxy.port)
        finish_sync(primary, replica)
    link, *streams = proxy.bytes
    assert link < 10_000 and len(streams) == shards and min(streams) > KEYS * 1000 / shards / 2
    assert replica("FCALL", "f", 0) != 0 and files(replica) == []


@pytest.mark.axes("mode", "keys")
@pytest.mark.parametrize("mode", ["disabled", "flushdb"])
@pytest.mark.parametrize("keys", [0, 3, 500])
def test_a_small_snapshot_on_one_stream_is_loaded_beside_the_old_data(node, mode, keys):
    primary, replica = new_primary(node, 1, keys), new_replica(node, repl_diskless_load=mode)
    replica("REPLICAOF", "127.0.0.1", primary.server.port)
    while info(replica, "master_link_status") != "up":
        assert replica("DBSIZE") in (1, keys)
    finish_sync(primary, replica)
    assert per_shard_syncs(primary) == 1


@pytest.mark.axes("streamed", "mode")
@pytest.mark.parametrize("shards, streamed, mode", [(1, "yes", "disabled"), (4, "yes", "disabled"), (16, "yes", "disabled"),
                                                    (4, "no", "disabled"), (1, "yes", "swapdb"), (16, "yes", "swapdb")])
def test_writes_beyond_the_replicas_buffer_do_not_hold_up_the_snapshot(node, shards, streamed, mode):
    primary = new_primary(node, shards, 10000, streamed)
    replica = node(replica_full_sync_buffer_limit=1, repl_diskless_load=mode)
    primary("RPUSH", "large", *[b"x" * 10000] * 300)
    begin_slow_sync(primary, replica)
    primary.pipeline(*[f"APPEND key:{i} {'y' * 4000}" for i in range(1000)], "MSET a 1 b 2 c 3", "LPOP large")
    finish_sync(primary, replica)
    assert info(primary, "sync_full") == "1"


@pytest.mark.axes("first", "second", "counts")
@pytest.mark.parametrize("first, second, counts", [({}, {}, (1, 1)), ({}, DECODES, (1, 1)), (DECODES, DECODES, (2, 2)),
                                                   ({}, {"repl_shard_streams": "no"}, (2, 1))])
def test_replicas_share_a_snapshot_unless_both_decode_it_or_one_has_no_streams(node, first, second, counts):
    primary = new_primary(node, repl_diskless_sync_delay=3600)
    replicas = node(shards=2, **first), node(shards=5, **second)
    for replica in replicas:
        replica("REPLICAOF", "127.0.0.1", primary.server.port)
    wait_for_info(primary, "replication", "connected_slaves", 2)
    assert primary("CONFIG", "SET", "repl-diskless-sync-delay", 0) == "OK"
    finish_sync(primary, *replicas)
    assert (primary.server.log().count("Starting a snapshot"), per_shard_syncs(primary)) == counts


def test_a_replica_that_hangs_does_not_hold_up_the_one_that_shares_its_file(node):
    primary = new_primary(node, shards=2, keys=60000, streamed="no", rdb_key_save_delay=100000)
    victim, survivor = node(), node(**DECODES)
    assert primary("BGSAVE") == "Background saving started"  # both wait for its end
    for replica in victim, survivor:
        replica("REPLICAOF", "127.0.0.1", primary.server.port)
    wait_for_info(primary, "replication", "connected_slaves", 2)
    suspend(victim.server.process)
    finish_sync(primary, survivor)
    assert "state=send_bulk" in primary("INFO", "replication").decode() and primary.server.log().count("Starting a snapshot") == 1
    assert primary.server.terminate() == 0
    victim.server.kill()


@pytest.mark.not_with("flash", reason="measures the server's memory, which includes the buffers of reads")
def test_a_large_element_is_not_copied_for_each_replica(node):
    """The snapshot holds one copy, and each stream only a piece of it."""
    primary = new_primary(node, shards=1, keys=1, repl_diskless_sync_delay=3600, repl_diskless_sync_max_replicas=2)
    assert primary("RPUSH", "large", bytes(32 << 20)) == 1
    replicas = node(shards=1), node(shards=2)
    with growth_below(primary.server, 56 << 20):
        for replica in replicas:
            replica("REPLICAOF", "127.0.0.1", primary.server.port)
        catch_up(primary, *replicas)
    finish_sync(primary, *replicas)
    assert per_shard_syncs(primary) == 1


def test_a_chained_replica_gets_its_snapshot_per_shard(node):
    primary, middle, last = new_primary(node), node(repl_diskless_sync="yes"), node(shards=2)
    begin_slow_sync(follow(middle, primary), last)
    primary.pipeline(*[f"APPEND key:{i} y" for i in range(KEYS)])
    middle("CONFIG", "SET", "rdb-key-save-delay", 0)
    finish_sync(primary, middle, last)
    assert info(middle, "sync_full") == "1"


def test_the_blocks_travel_over_tls(new_server):
    args = DEBUG | {"tls-replication": "yes", "repl-diskless-sync-delay": 0, "rdbcompression": "no"}
    servers = [new_server(tls=True, shards=shards, args=args) for shards in (4, 3)]
    primary, replica = (server.client() for server in servers)
    primary("DEBUG", "POPULATE", 20000, "key", 1000)
    replica("REPLICAOF", "127.0.0.1", servers[0].tls_port)
    finish_sync(primary, replica)
    assert PER_SHARD in servers[0].log()


@pytest.mark.axes("mode")
@pytest.mark.parametrize("mode", ["disabled", "swapdb"])
def test_the_death_of_the_primary_leaves_the_old_data(node, mode):
    primary, replica = new_primary(node, keys=30000), new_replica(node, repl_diskless_load=mode)
    begin_slow_sync(primary, replica)
    wait_until(lambda: int(info(replica, "master_sync_read_bytes")) > 1 << 20)
    primary.server.kill()
    wait_for_info(replica, "replication", "master_sync_in_progress", 0)
    assert_old_data(replica)


@pytest.mark.own_shards("its data must not fit into the socket buffers of the shard streams")
@pytest.mark.axes("ending", "reason")
@pytest.mark.parametrize("ending, reason", [(lambda process: process.kill(), "lost"), (suspend, "has not read its snapshot")], ids=["dies", "hangs"])
def test_a_replica_that_dies_or_hangs_does_not_stop_the_one_that_shares_its_snapshot(node, ending, reason):
    primary = new_primary(node, shards=2, keys=60000, repl_diskless_sync_delay=3600, repl_diskless_sync_max_replicas=2)
    victim, survivor = node(), node()
    victim("REPLICAOF", "127.0.0.1", primary.server.port)
    begin_slow_sync(primary, survivor)
    ending(victim.server.process)
    primary("CONFIG", "SET", "rdb-key-save-delay", 0, "repl-timeout", 2)
    wait_until(lambda: reason in primary.server.log())
    primary("CONFIG", "SET", "repl-timeout", 60, "repl-diskless-sync-delay", 0)
    victim.server.kill()
    finish_sync(primary, survivor)


@pytest.mark.fails_with_many_shards("each shard stream has its own socket buffers, into which the test's data fits")
def test_a_stuck_replica_never_holds_up_writes_and_the_next_sync_uses_a_file(node):
    """The overwritten values must be in RAM to fill the snapshot's buffer."""
    primary, replica = new_primary(node, shards=1, keys=15000, snapshot_buffer_limit="1mb", flash_spill_all="no"), node()
    begin_slow_sync(primary, replica)
    suspend(replica.server.process)
    assert primary("EVAL", "for i = 0, 14999 do redis.call('SET', 'key:' .. i, i) end", 0) is None
    wait_until(lambda: "the next attempt uses a file" in primary.server.log())
    replica.server.process.send_signal(signal.SIGCONT)
    finish_sync(primary, replica)
    assert (primary.server.log().count("Starting a snapshot"), per_shard_syncs(primary)) == (2, 1)


@pytest.mark.axes("ending", "mode")
@pytest.mark.parametrize("ending, mode", [("primary", "disabled"), ("replica", "disabled"), ("promotion", "disabled"), ("primary", "swapdb"),
                                          ("replica", "swapdb")])
def test_a_shutdown_or_promotion_ends_the_transfer(node, ending, mode):
    primary, replica = new_primary(node, keys=30000), new_replica(node, repl_diskless_load=mode)
    begin_slow_sync(primary, replica)
    wait_until(lambda: int(info(replica, "master_sync_read_bytes")) > 1 << 20)
    if ending == "promotion":
        assert replica("REPLICAOF", "NO", "ONE") == "OK"
    else:
        assert (primary if ending == "primary" else replica).server.terminate() == 0
    assert_old_data(connect(replica.server.start()) if ending == "replica" else replica)


def test_a_full_disk_keeps_the_old_data_and_the_sync_is_repeated(node):
    primary, replica = new_primary(node), new_replica(node, failpoint_program())
    replica("DEBUG", "FAILPOINT", "snapshot_write", "enospc")
    replica("REPLICAOF", "127.0.0.1", primary.server.port)
    wait_for_failures(replica, 1)
    wait_until(lambda: "No space left on device; free some space" in replica.server.log())
    assert_old_data(replica)
    replica("DEBUG", "FAILPOINT", "snapshot_write", "off")
    finish_sync(primary, replica)


def change_range(offset, size):
    def replace(match):
        return b"$%d %d %d\r\n" % (int(match[1]) + offset, int(match[2]) + size, int(match[3]) + size)
    return lambda number, data: re.sub(rb"\$(\d+) (\d+) (\d+)\r\n", replace, data) if number == 0 else data


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.axes("mode", "change", "reason")
@pytest.mark.parametrize("change, reason", [
    (change_range(1, 0), "outside their range"), (change_range(0, -1), "outside their range"),
    (change_range(1 << 40, 0), "expected the range"), (change_range(0, 1), "no block within repl-timeout"),
    (lambda number, data: None if number == 2 and len(data) > 100 else data, "connection lost"),
    (lambda number, data: data.replace(b"key:1", b"key:2") if number == 2 else data, "a frame is damaged")],
    ids=["moved", "beyond the end", "malformed", "missing", "cut", "damaged"])
@pytest.mark.parametrize("mode", ["disabled", "swapdb"])
def test_blocks_that_do_not_fill_their_range_leave_the_old_data(node, change, reason, mode):
    primary = new_primary(node, rdbchecksum="no")
    replica = new_replica(node, repl_timeout=2 if "timeout" in reason else 60, repl_diskless_load=mode)
    with contextlib.closing(Proxy(primary.server.port, lambda number, data: change(number, data) if number <= 4 else None)) as proxy:
        replica("REPLICAOF", "127.0.0.1", proxy.port)
        wait_until(lambda: reason in replica.server.log())
        assert_old_data(replica)


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_a_damaged_block_is_reported_although_the_primary_then_closes_the_link(node):
    """Blocks can overtake the reply to PSYNC, which the proxy withholds here."""
    primary, replica = new_primary(node), new_replica(node)
    link = bytearray()

    def change(number, data):
        if number != 0:
            return data.replace(b"key:1", b"key:2") if number <= 4 else None
        link.extend(data)
        return b"" if b"+FULLRESYNC" in link else data

    with contextlib.closing(Proxy(primary.server.port, change)) as proxy:
        replica("REPLICAOF", "127.0.0.1", proxy.port)
        wait_until(lambda: proxy.ended)  # the replica has closed a damaged stream
        primary("CLIENT", "KILL", "TYPE", "replica")  # a primary that had already sent all blocks keeps the link
        wait_until(lambda: "is down" in replica.server.log())
        assert "a frame is damaged" in replica.server.log()
        assert_old_data(replica)
