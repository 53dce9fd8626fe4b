"""Basic checks of INFO, COMMAND and the process."""


import pytest

from support.resp import Map, info_dict
from support.server import is_redis

@pytest.mark.smoke
def test_info_fields_that_tools_read(server):
    client = server.client()
    client("SET", "k", "v")
    info = info_dict(client("INFO", "everything"))
    for name in ("redis_version", "redis_mode", "os", "arch_bits", "multiplexing_api", "process_id", "run_id", "tcp_port",
                 "uptime_in_seconds", "uptime_in_days", "hz", "executable", "config_file", "connected_clients",
                 "maxclients", "blocked_clients", "used_memory", "used_memory_human", "used_memory_rss",
                 "used_memory_peak", "maxmemory", "maxmemory_policy", "mem_fragmentation_ratio", "mem_allocator", "loading",
                 "rdb_changes_since_last_save", "rdb_bgsave_in_progress", "rdb_last_save_time", "aof_enabled",
                 "aof_rewrite_in_progress", "total_connections_received", "total_commands_processed",
                 "instantaneous_ops_per_sec", "total_net_input_bytes", "total_net_output_bytes", "rejected_connections",
                 "expired_keys", "evicted_keys", "keyspace_hits", "keyspace_misses", "pubsub_channels",
                 "total_error_replies", "role", "connected_slaves", "master_replid", "master_repl_offset",
                 "used_cpu_sys", "used_cpu_user", "cluster_enabled", "db0"):
        assert name in info, name
    assert info["tcp_port"] == str(server.port)
    assert info["role"] == "master"
    assert int(info["process_id"]) == server.process.pid
    if not is_redis(server.program):
        assert server.backend in info["multiplexing_api"]


@pytest.mark.smoke
def test_command_tables_agree(client):
    count = client("COMMAND", "COUNT")
    listed = client("COMMAND", "LIST")
    commands = [name for name in listed if b"|" not in name]
    assert count == len(client("COMMAND")) == len(commands)
    assert b"object|encoding" in listed
    docs = client("COMMAND", "DOCS")
    names = [pair[0] for pair in docs] if isinstance(docs, Map) else docs[::2]
    assert len(names) == count
    assert set(names) == set(commands)


@pytest.mark.smoke
def test_command_docs_are_not_empty(client):
    docs = client("COMMAND", "DOCS", "set")
    facts = docs[0][1] if isinstance(docs, Map) else docs[1]
    facts = facts.as_dict() if isinstance(facts, Map) else dict(zip(facts[::2], facts[1::2]))
    assert facts[b"group"] == b"string"
    assert facts[b"since"] == b"1.0.0"
    assert len(facts[b"summary"]) > 10


@pytest.mark.parametrize("backend", ["io_uring", "epoll"])
def test_sigterm_under_load_exits_cleanly(new_server, backend):
    server = new_server(shards=3, backend=backend)
    crowd = [server.client() for _ in range(20)]
    for client in crowd:
        client.send_raw(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n*2\r\n$4\r\nMGET\r\n$1\r\nk\r\n" * 2000)
    assert server.terminate() == 0


def test_the_backend_is_logged(new_server):
    for backend in ("io_uring", "epoll"):
        server = new_server(shards=2, backend=backend)
        lines = [line for line in server.log().splitlines() if "for network I/O" in line]
        assert len(lines) == 1 and backend in lines[0]
