"""What every row of core/types/types.def must get from the server. Each test has a small and a large key of all types."""

import pytest

from support.cluster import create_cluster
from support.counts import rollback_count
from support.data_types import change, filled_samples, type_names
from support.pipelines import run_all as run
from support.replication import DEBUG, info, start_replica, wait_for_replicas
from support.server import tool
from support.wait import wait_for_info, wait_until

pytestmark = pytest.mark.smoke  # the sanitizer build also has the toy type

# Returns the dump of its key, runs the commands in ARGV, each preceded by its length, and then needs all shards.
RERUN = """local before, at = redis.call('dump', KEYS[1]), 1
while at < #ARGV do
    redis.call(unpack(ARGV, at + 1, at + ARGV[at]))
    at = at + ARGV[at] + 1
end
for i = 1, 30 do redis.call('get', 'other:' .. i) end
return before"""


def fill(client, seed, tag=""):
    return filled_samples(client, type_names(client), seed, tag)


def states(client, samples):
    return {sample.key: sample.state(client) for sample in samples}


def test_dump_restore_copy_rename_and_scan(new_server, seed):
    client = new_server(shards=3, args=DEBUG).client()
    samples = fill(client, seed)
    change(client, samples)
    for sample in samples:
        key, wanted = sample.key, sample.state(client)
        assert key.encode() in client("SCAN", 0, "TYPE", sample.name, "COUNT", 10000)[1]
        run(client, [("RESTORE", "restored", max(0, wanted[1]), client("DUMP", key), "ABSTTL", "REPLACE"),
                     ("COPY", key, "copy", "REPLACE"), ("RENAME", "copy", "renamed"), *sample.commands("change")])
        assert sample.state(client, "restored") == sample.state(client, "renamed") == wanted, key


def test_the_state_of_a_sample_shows_its_changes(new_server, seed):
    """Otherwise the other tests could not fail for a type without a digest."""
    client = new_server(args=DEBUG).client()
    samples = fill(client, seed)
    before = states(client, samples)
    change(client, samples)
    assert [key for key, state in states(client, samples).items() if state == before[key]] == []


def test_offline_tools(new_server, seed, tmp_path):
    server = new_server(shards=2, args=DEBUG | {"appendonly": "yes"})
    client = server.client()
    samples = fill(client, seed)
    client("BGREWRITEAOF")
    wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
    change(client, samples)
    wanted = states(client, samples)
    assert server.terminate() == 0
    assert "No errors" in tool("--check-aof", server.data_dir / "appendonlydir")
    for option, name in ("--export-rdb", "dump.rdb"), ("--export-aof", "appendonlydir"):
        tool(option, tmp_path / name, "--dir", server.data_dir, "--appendonly", "yes")
        assert f" {len(samples)} keys" in tool(option.replace("export", "check"), tmp_path / name)
    assert states(new_server(data_dir=tmp_path, args=DEBUG).client(), samples) == wanted


def test_a_snapshot_has_none_of_the_writes_during_it(new_server, seed):
    server = new_server(shards=2, args=DEBUG)
    client = server.client()
    samples = fill(client, seed)
    wanted = states(client, samples)
    run(client, ["DEBUG POPULATE 4000", "CONFIG SET rdb-key-save-delay 100000000", "BGSAVE"])  # each shard stops after its first keys
    wait_until(lambda: info(client, "current_save_keys_processed") != "0")
    change(client, samples)
    run(client, [("DEL", sample.key) for sample in samples[1::4]] + ["CONFIG SET rdb-key-save-delay 0"])
    wait_for_info(client, "persistence", "rdb_bgsave_in_progress", 0)
    server.kill()
    assert states(server.start(shards=3).client(), samples) == wanted


def test_aof_replication_and_script_rollback(new_server, seed):
    server = new_server(shards=4, args=DEBUG | {"appendonly": "yes"})
    client = server.client()
    samples = fill(client, seed)
    replica = start_replica(new_server, server, None)
    wait_for_info(replica, "replication", "master_link_status", "up")
    for sample in samples:
        wanted, rollbacks = sample.state(client), rollback_count(client)
        before = client("EVAL", f"{RERUN} -- {sample.key}", 1, sample.key, *(word for command in sample.commands("change") for word in (len(command), *command)))
        assert rollback_count(client) > rollbacks, "it was not rerun"
        run(client, [("RESTORE", "before", max(0, wanted[1]), before, "ABSTTL", "REPLACE")])
        assert sample.state(client, "before") == wanted, sample.key
    wait_for_replicas(client)
    assert states(replica, samples) == states(client, samples)
    for command in ("PING", "BGREWRITEAOF"):
        run(client, [command])
        change(client, samples)
        wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
        wanted = states(client, samples)
        server.kill()
        client = server.start(shards=2).client()
        assert states(client, samples) == wanted


def test_lazy_free_and_eviction_return_all_accounted_memory(new_server, seed):
    client = new_server(shards=2, args=DEBUG | {"flash-spill-all": "no"}).client()  # the values must begin in RAM
    for how in ("UNLINK", "evict"):
        samples = fill(client, seed)
        change(client, samples)
        usage = [client("MEMORY", "USAGE", sample.key) for sample in samples]
        assert all(small < large for small, large in zip(usage[::2], usage[1::2])), dict(zip((sample.key for sample in samples), usage))
        full = int(info(client, "used_memory"))
        if how == "UNLINK":
            client("UNLINK", *(sample.key for sample in samples))
        else:
            client.do("CONFIG SET maxmemory-policy allkeys-lru maxmemory 1")
        wait_until(lambda: client("DBSIZE") == 0)
        wait_for_info(client, "memory", "lazyfree_pending_objects", 0)
        wait_until(lambda: full - int(info(client, "used_memory")) > 0.8 * sum(usage))


def test_slot_migration(new_server, seed):
    source, dest = create_cluster(new_server, 2, args=DEBUG)
    samples = fill(source.client, seed, tag="{b}")  # slot 3300
    wanted = states(source.client, samples)
    assert isinstance(dest("CLUSTER", "MIGRATION", "IMPORT", 3300, 3300), bytes)
    wait_until(lambda: dest("EXISTS", samples[0].key) == 1)
    assert states(dest.client, samples) == wanted
