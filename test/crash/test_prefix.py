"""What survives a crash, a copy of the live files or a promotion is a prefix of the serial order, as with Redis.

A client stores a job on shard 1, and then queues it on shard 2. No survivor may have the queue without the job.
"""

import contextlib
import itertools
import shutil

import pytest
from support import stall
from support.no_reply import has_no_reply
from support.placement import client_on, keys_of, one_key_per_shard
from support.replication import info
from support.resp import encode
from support.server import tool
from support.stream_proxy import LINK, StreamProxy
from support.wait import wait_for_info, wait_until

SHARDS = 4
AOF = {"appendonly": "yes", "auto-aof-rewrite-percentage": 0}
REPLICATION = {"repl-diskless-sync-delay": 0, "repl-ping-replica-period": 3600}
EARLY, JOB, QUEUE, OTHER = one_key_per_shard(SHARDS)
STORE, ENQUEUE = ("HSET", JOB, "state", "new"), ("SADD", QUEUE, "queued")


def segment(server, shard):
    return next(server.data_dir.glob(f"appendonlydir/*.{shard}-of-*.seg"))


def has_logged(server, text):
    return any(text in path.read_bytes() for path in server.data_dir.glob("appendonlydir/*.seg"))


def keys_in(client):
    return set(client("KEYS", "*"))


def as_bytes(*keys):
    return {key.encode() for key in keys}


def follow(new_server, primary, port=None, **args):
    replica = new_server(shards=2, args=AOF | REPLICATION | {"replicaof": ["127.0.0.1", port or primary.port]} | args)
    client = replica.client()
    wait_for_info(client, "replication", "master_link_status", "up")
    wait_until(lambda: info(client, "aof_rewrite_in_progress") == info(client, "aof_rewrite_scheduled") == "0")
    for _ in range(2):  # the second write is on the shard streams
        assert primary.client().pipeline(("SET", EARLY, 1), "WAIT 1 0") == ["OK", 1]
    return replica


def promote(replica):
    client = replica.client()
    assert client("REPLICAOF", "NO", "ONE") == "OK"
    return client


# ---- a pipeline that is not acknowledged ----

LATER_WRITES = {
    "one key": ENQUEUE,
    "split": ("MSET", QUEUE, "queued", OTHER, 1),
    "lent keys": ("EVAL", "redis.call('SET', KEYS[1], 'queued') redis.call('SET', KEYS[2], 1)", 2, QUEUE, OTHER),
    "borrowed keys": ("EVAL", "redis.call('SET', ARGV[1], 'queued')", 0, QUEUE),
}


def send_behind_a_stalled_owner(server, coordinator, later, is_one_read, witness):
    """Kills the server once `witness` has logged the later write, while the job's owner has yet to run."""
    client, observer = client_on(server, coordinator), client_on(server, coordinator)
    with stall.stalled(server, 1):
        if is_one_read:
            client.send_raw(encode(*STORE) + encode(*later))
        else:
            client.send(*STORE)
            stall.settle(observer)
            client.send(*later)
        wait_until(lambda: has_logged(witness, b"queued"))
        server.process.kill()
    server.kill()


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.parametrize(("coordinator", "later", "is_one_read"), [
    (0, "one key", True), (0, "one key", False), (2, "one key", False), (0, "split", False), (0, "lent keys", True),
    (0, "borrowed keys", False)])
def test_a_crash_keeps_a_prefix_of_a_pipeline(new_server, coordinator, later, is_one_read):
    server = new_server(shards=SHARDS, args=AOF | stall.ARGS)
    assert server.client()("SET", EARLY, 1) == "OK"
    send_behind_a_stalled_owner(server, coordinator, LATER_WRITES[later], is_one_read, witness=server)
    assert keys_in(server.start().client()) == as_bytes(EARLY)


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.parametrize("is_one_read", [True, False])
def test_a_promotion_keeps_a_prefix_of_a_pipeline(new_server, is_one_read):
    primary = new_server(shards=SHARDS, args=REPLICATION | stall.ARGS)
    replica = follow(new_server, primary)
    send_behind_a_stalled_owner(primary, 0, ENQUEUE, is_one_read, witness=replica)
    assert keys_in(promote(replica)) == as_bytes(EARLY)


# ---- a client that waits for each reply ----

@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["everysec", "always"])
def test_a_copy_has_a_prefix_with_all_that_preceded_it(new_server, tmp_path, policy):
    """The job's segment is copied before the job, and the queue's afterwards. No marker follows the earlier writes."""
    server = new_server(shards=SHARDS, args=AOF | {"appendfsync": policy, "hz": 1})
    client, directory = server.client(), server.data_dir / "appendonlydir"
    assert [client("SET", key, 1) for key in (EARLY, OTHER)] == ["OK", "OK"]
    before = {path.name: path.read_bytes() for path in directory.iterdir()}
    assert [client(*STORE), client(*ENQUEUE)] == [1, 1]
    after = {path.name: path.read_bytes() for path in directory.iterdir()}
    server.kill()
    job_segment = segment(server, 1).name
    for is_table_early, is_in_place in itertools.product([True, False], repeat=2):
        data_dir = server.data_dir if is_in_place else tmp_path / f"copy-{is_table_early}"
        (data_dir / "appendonlydir").mkdir(parents=True, exist_ok=True)
        for name in before:
            is_early = name == job_segment or (is_table_early and name.endswith(".tails"))
            (data_dir / "appendonlydir" / name).write_bytes((before if is_early else after)[name])
        restored = new_server(shards=SHARDS, data_dir=data_dir, args=AOF)
        assert keys_in(restored.client()) == as_bytes(EARLY, OTHER)
        restored.kill()


def find_aof_thread(server, key):
    """The thread that writes and syncs the segment of this key. All segments must have their space already."""
    def written():
        return {task: int((task / "io").read_text().split()[3]) for task in stall.threads_named(server, "basalt-aof")}
    stall.wait_until_idle(server)
    before = written()
    assert server.client()("SET", key, "x" * 100_000) == "OK"
    return max(written().items(), key=lambda item: item[1] - before.get(item[0], 0))[0]


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_a_copy_has_a_prefix_while_one_shard_waits_for_its_fsync(new_server, tmp_path):
    """That write is missing, as after a power cut. But so is the job, which was durable."""
    server = new_server(shards=SHARDS, args=AOF | {"appendfsync": "always", "hz": 1})
    client, waiting, observer = client_on(server, 0), client_on(server, 3), client_on(server, 3)
    assert [client("MSET", EARLY, 1, JOB, 1, QUEUE, 1, OTHER, 1), client("DEL", JOB, QUEUE)] == ["OK", 2]
    with stall.task_stalled(find_aof_thread(server, OTHER)):
        early = segment(server, 1).read_bytes()
        waiting.send("SET", OTHER, 2)
        stall.settle(observer)
        assert [client(*STORE), client(*ENQUEUE)] == [1, 1]
        shutil.copytree(server.data_dir / "appendonlydir", tmp_path / "appendonlydir")
    (tmp_path / "appendonlydir" / segment(server, 1).name).write_bytes(early)
    assert keys_in(new_server(shards=SHARDS, data_dir=tmp_path, args=AOF).client()) == as_bytes(EARLY, OTHER)


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.axes("is_listed_early")
@pytest.mark.parametrize("is_listed_early", [True, False])
def test_a_copy_during_which_a_rewrite_begins_has_a_prefix(new_server, tmp_path, is_listed_early):
    """The job's segment is copied before the job and the rewrite, and all other files afterwards."""
    server = new_server(shards=SHARDS, args=AOF | {"rdb-key-save-delay": 1_000_000})
    client, directory = server.client(), server.data_dir / "appendonlydir"
    assert [client("SET", key, 1) for key in keys_of(0, SHARDS, 60)] == ["OK"] * 60
    names, job_segment = [path.name for path in directory.iterdir()], segment(server, 1)
    early = job_segment.read_bytes()
    assert [client(*STORE), client(*ENQUEUE)] == [1, 1] and "started" in client("BGREWRITEAOF")
    wait_until(lambda: b" frames " in (directory / "appendonly.aof.manifest").read_bytes())
    assert client("SET", OTHER, 1) == "OK"
    shutil.copytree(directory, tmp_path / "appendonlydir",
                    ignore=lambda _, found: [name for name in found if is_listed_early and name not in names])
    server.kill()
    (tmp_path / "appendonlydir" / job_segment.name).write_bytes(early)
    assert "A rewrite has begun" in tool("--check-aof", tmp_path / "appendonlydir")
    restored = new_server(shards=SHARDS, data_dir=tmp_path, args=AOF)
    assert keys_in(restored.client()) == as_bytes(*keys_of(0, SHARDS, 60))
    assert restored.client()("SET", JOB, 1) == "OK" and "started" in restored.client()("BGREWRITEAOF")
    wait_for_info(restored.client(), "persistence", "aof_rewrite_in_progress", "0")
    restored.kill()
    assert keys_in(restored.start().client()) == as_bytes(JOB, *keys_of(0, SHARDS, 60))


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.axes("event")
@pytest.mark.parametrize("event", ["promotion", "crash"])
def test_a_replica_whose_stream_is_behind_keeps_a_prefix(new_server, event):
    primary = new_server(shards=SHARDS, args=REPLICATION)
    client = primary.client()
    with contextlib.closing(StreamProxy(primary.port)) as proxy:
        replica = follow(new_server, primary, proxy.port)
        proxy.edits[1] = lambda _: b""
        reader = replica.client()
        offset = info(reader, "slave_repl_offset")
        assert [client(*STORE), client(*ENQUEUE)] == [1, 1]
        wait_until(lambda: info(reader, "slave_read_repl_offset") != offset and has_logged(replica, b"queued"))
        if event == "crash":
            replica.kill()
            replica.start(args={"replicaof": ["no", "one"]})
        assert keys_in(promote(replica)) == as_bytes(EARLY)


def restart_as_primary(replica):
    replica.kill()
    return replica.start(args={"replicaof": ["no", "one"]}).client()


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_a_replica_keeps_across_a_crash_all_that_it_has_received_without_a_gap(new_server):
    """No descriptor arrives, no tick passes, and two streams stay idle."""
    primary = new_server(shards=SHARDS, args=REPLICATION)
    client = primary.client()
    with contextlib.closing(StreamProxy(primary.port)) as proxy:
        replica = follow(new_server, primary, proxy.port, hz=1)
        proxy.edits[LINK] = lambda _: b""
        assert [client(*STORE), client(*ENQUEUE)] == [1, 1]
        wait_until(lambda: has_logged(replica, b"state") and has_logged(replica, b"queued"))
        assert keys_in(restart_as_primary(replica)) == as_bytes(EARLY, JOB, QUEUE)


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.parametrize("event", ["promotion", "crash", "rewrite and crash"])
@pytest.mark.parametrize("cause", ["link", "slow command"])
def test_a_replica_without_descriptors_keeps_exactly_the_writes_before_a_missing_one(new_server, cause, event):
    primary = new_server(shards=SHARDS, args=REPLICATION | stall.ARGS)
    client, reader = client_on(primary, 2), client_on(primary, 2)
    first, second = keys_of(2, SHARDS, 3)[1:]
    with contextlib.closing(StreamProxy(primary.port)) as proxy, contextlib.ExitStack() as stack:
        replica = follow(new_server, primary, proxy.port)
        proxy.link_port = None  # no new link
        proxy.edits[1] = lambda _: b""
        if cause == "link":
            proxy.edits[LINK] = lambda _: b""
        else:
            stack.enter_context(stall.stalled(primary, 3))
            reader.send("GET", OTHER)  # or the rounds would skip that shard
            stall.settle(client)
        assert [client("SET", first, 1), client(*STORE), client("SET", second, "queued")] == ["OK", 1, "OK"]
        wait_until(lambda: has_logged(replica, b"queued"))
        if event == "rewrite and crash":
            assert "started" in replica.client()("BGREWRITEAOF")
            wait_for_info(replica.client(), "persistence", "aof_rewrite_in_progress", "0")
        survivor = promote(replica) if event == "promotion" else restart_as_primary(replica)
        assert keys_in(survivor) == as_bytes(EARLY, first)


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_a_crashed_replica_drops_what_follows_a_write_that_a_busy_shard_has_not_read(new_server):
    """The replica's shard 1 reads the job's stream, and shard 0 the queue's."""
    primary = new_server(shards=SHARDS, args=REPLICATION)
    client = primary.client()
    with contextlib.closing(StreamProxy(primary.port)) as proxy:
        replica = follow(new_server, primary, proxy.port, **stall.ARGS)
        proxy.edits[LINK] = lambda _: b""
        with stall.stalled(replica, 1):
            assert [client(*STORE), client(*ENQUEUE)] == [1, 1]
            wait_until(lambda: has_logged(replica, b"queued"))
            replica.process.kill()
        assert keys_in(restart_as_primary(replica)) == as_bytes(EARLY)


def test_a_promotion_after_a_damaged_frame_keeps_a_prefix(new_server):
    """No descriptor arrives that could show what the job's stream lacks."""
    primary = new_server(shards=SHARDS, args=REPLICATION)
    client = primary.client()
    with contextlib.closing(StreamProxy(primary.port)) as proxy:
        replica = follow(new_server, primary, proxy.port)
        proxy.link_port = None  # no new link
        proxy.edits[LINK] = lambda _: b""
        proxy.edits[1] = lambda frame: wait_until(lambda: has_logged(replica, b"queued")) and frame.replace(b"new", b"old")
        assert [client(*STORE), client(*ENQUEUE)] == [1, 1]
        wait_for_info(replica.client(), "replication", "master_link_status", "down")
        assert keys_in(promote(replica)) == as_bytes(EARLY)


# ---- a subscriber ----

PUBLISH = ("PUBLISH", "news", "stored")
SCRIPT = "redis.call('SET', KEYS[1], 1) redis.call('PUBLISH', 'news', 'stored')"
ANNOUNCEMENTS = {
    "pipeline": [("SET", OTHER, 1), PUBLISH],
    "transaction": [("MULTI",), ("SET", OTHER, 1), PUBLISH, ("EXEC",)],
    "script": [("EVAL", SCRIPT, 1, OTHER)],
    "lent keys": [("EVAL", SCRIPT, 2, OTHER, JOB)],
    "event": [("HSET", OTHER, "state", "new")],
    "event of lent keys": [("RENAME", JOB, OTHER)],
}


def subscribe(server, channel):
    subscriber = client_on(server, 2)
    assert subscriber("SUBSCRIBE", channel) == [b"subscribe", channel.encode(), 1]
    return subscriber


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.parametrize("case", ANNOUNCEMENTS)
def test_a_message_waits_for_the_fsync_of_the_write_that_it_announces(new_server, case):
    """Or a write that the subscriber sends in answer could survive without that one."""
    is_event = case.startswith("event")
    server = new_server(shards=SHARDS, args=AOF | {"appendfsync": "always"} | ({"notify-keyspace-events": "Kgh"} if is_event else {}))
    writer, observer = client_on(server, 0), server.client()
    assert writer("MSET", EARLY, 1, JOB, 1, QUEUE, 1, OTHER, 1) == "OK"
    aof_thread = find_aof_thread(server, OTHER)
    assert writer("DEL", OTHER) == 1
    subscriber = subscribe(server, f"__keyspace@0__:{OTHER}" if is_event else "news")
    changes = info(observer, "rdb_changes_since_last_save")
    with stall.task_stalled(aof_thread):
        writer.send_raw(b"".join(encode(*command) for command in ANNOUNCEMENTS[case]))
        wait_until(lambda: info(observer, "rdb_changes_since_last_save") != changes)
        assert has_no_reply(observer, subscriber)
    assert subscriber.read()[0] == b"message"


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.parametrize("store", ["aof", "replica"])
def test_a_message_waits_for_a_write_that_has_yet_to_run_and_earlier_ones_do_not(new_server, store):
    server = new_server(shards=SHARDS, args=REPLICATION | stall.ARGS | (AOF if store == "aof" else {}))
    if store == "replica":
        follow(new_server, server)
    subscriber, writer, observers = subscribe(server, "news"), client_on(server, 0), [client_on(server, shard) for shard in (0, 2)]
    stall.spare_publishers(server, writer)
    with stall.stalled(server, 1):
        writer.send_raw(encode("PUBLISH", "news", "early") + encode(*STORE) + encode(*PUBLISH))
        assert subscriber.read() == [b"message", b"news", b"early"]
        stall.settle(*observers)
        assert subscriber.is_silent(0.001)
    assert [writer.read() for _ in range(3)] == [1, 1, 1] and not subscriber.is_silent(0)
    assert subscriber.read() == [b"message", b"news", b"stored"]


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.parametrize("is_event", [False, True])
def test_the_messages_of_a_killed_client_still_wait_for_its_earlier_write(new_server, is_event):
    """The event must wait even without an AOF, for that of the earlier write."""
    server = new_server(shards=SHARDS, args=stall.ARGS | ({"notify-keyspace-events": "Eh"} if is_event else AOF))
    subscriber = subscribe(server, "__keyevent@0__:hset" if is_event else "news")
    writer, killer, observers = client_on(server, 0), client_on(server, 0), [client_on(server, shard) for shard in (0, 2)]
    stall.spare_publishers(server, writer)
    writer_id = writer("CLIENT", "ID")
    with stall.stalled(server, 1):
        writer.send_raw(encode(*STORE) + encode(*(("HSET", QUEUE, 1, 1) if is_event else PUBLISH)))
        stall.settle(*observers)
        killer.send("CLIENT", "KILL", "ID", writer_id)
        assert writer.sock.recv(1) == b""
        stall.settle(*observers)
        assert subscriber.is_silent(0.001)
    expected = [JOB.encode(), QUEUE.encode()] if is_event else [b"stored"]
    assert [subscriber.read()[2] for _ in expected] == expected


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_a_message_does_not_wait_for_the_acknowledgements_of_replicas(new_server):
    primary = new_server(shards=SHARDS, args=REPLICATION | AOF | {"appendfsync": "always", "min-replicas-ack-timeout": 600_000})
    replica = follow(new_server, primary)
    subscriber, writer = subscribe(primary, "news"), client_on(primary, 0)
    assert writer("CONFIG", "SET", "min-replicas-to-ack", 1) == "OK"
    wait_until(lambda: writer("SET", EARLY, 2) == "OK")
    assert replica.client()("CLIENT", "PAUSE", 600_000, "WRITE") == "OK"
    writer.send_raw(encode(*STORE) + encode(*PUBLISH))
    assert subscriber.read() == [b"message", b"news", b"stored"] and writer.is_silent(0.001)
    assert replica.client()("CLIENT", "UNPAUSE") == "OK" and [writer.read(), writer.read()] == [1, 1]
