"""Crashes a server with a busy flash tier, and verifies that no acknowledged write is lost and no value is wrong."""

from crash_check import BACKENDS
from write_model import PipelineWriter, contents, keys_with_prefix, prefix_length
from support.resp import info_dict
from support.wait import let_time_pass, wait_until

BUSY_TIER = {"appendonly": "yes", "maxmemory": "3mb", "flash-size": "10mb", "auto-aof-rewrite-percentage": 20, "auto-aof-rewrite-min-size": 1}


def crash_repeatedly(server, rng, count, crash, policies):
    """Calls crash() after spills, cold reads, a collection and the start of an AOF rewrite. The old flash file stays in place.
    Each start takes its appendfsync from `policies`."""
    depths = {"{a}": 8, "{b}": 8, "c": 1, "d": 1}  # a pipeline survives as a prefix only if it has one shard
    found = {}
    padding_bytes = 12_000 if server.compresses_all() else 6000  # it shrinks to half, and must still exceed the RAM

    def is_busy():
        info = info_dict(client("INFO", "flash", "persistence"))
        return all(int(info[name]) for name in ("flash_hits", "flash_collections", "aof_rewrites"))

    for number in range(count):
        client = server.client()
        client("CONFIG", "RESETSTAT")
        writers = [PipelineWriter(server.port, prefix, rng.random(), keys_with_prefix(found, prefix), depth, key_count=300,
                                  padding_bytes=padding_bytes) for prefix, depth in depths.items()]
        for writer in writers:
            writer.start()
        wait_until(is_busy)
        let_time_pass(rng.uniform(0, 0.1), "the crash comes at a random moment")
        crash()
        for writer in writers:
            writer.join()
        server.start(shards=rng.randint(1, 4), backend=rng.choice(BACKENDS), args={"appendfsync": rng.choice(policies)})
        found = contents(server.client())
        for writer in writers:
            assert not writer.failure and writer.error_codes <= {"ERR"}, f"crash {number}"  # RENAME may find no key
            length = prefix_length(writer.begin, writer.sent, keys_with_prefix(found, writer.prefix))
            assert length is not None and length >= writer.acked, f"crash {number}: {writer.acked} acknowledged, {length} recovered"
