"""The configuration of docs/guides/CACHE.md, and the guides' commands for sizing and restarting that cache."""

import re
import subprocess

import pytest

from support.guides import GUIDES, code_blocks
from support.resp import info_dict
from support.server import free_port, tool


@pytest.fixture
def cache(new_server, tmp_path):
    """A server whose settings come from the guide's file, apart from its paths, its ports and the shard count."""
    server = new_server(start=False)
    server.metrics_port = free_port()
    text, = code_blocks("CACHE.md", "What to set", "conf")
    server.config_file = tmp_path / "basalt.conf"
    server.config_file.write_text(text.replace("/var/lib/basalt", str(server.data_dir)).replace("/var/log/basalt/basalt-server.log", '""'))
    server.command = lambda: [server.program, str(server.config_file), "--port", str(server.port), "--metrics-port", str(server.metrics_port),
                              "--shards", "2"]
    return server.start()


def run(server, script):
    script = re.sub(r"redis-(cli|benchmark)", rf"\g<0> -p {server.port}", script).replace("sudo ", "").replace("/var/lib/basalt", str(server.data_dir))
    return subprocess.run(["sh", "-ec", script], capture_output=True, text=True, timeout=120, check=True).stdout


def test_the_file_is_valid_and_the_log_confirms_it(cache):
    assert "0 wrong, 0 ignored" in tool("--check-config", cache.config_file)
    for line in code_blocks("CACHE.md", "What to set", "log")[0].splitlines():
        assert line in cache.log_since_start()


def test_the_cache_evicts_at_its_limit_and_restarts_warm(cache):
    client = cache.client()
    assert client("CONFIG", "SET", "maxmemory", "16mb") == "OK"
    assert {client("SET", i, bytes(100_000)) for i in range(300)} == {"OK"}
    assert int(re.search(r"evicted_keys:(\d+)", run(cache, code_blocks("CACHE.md", "Sizing")[1]))[1]) > 0
    assert cache.terminate() == 0
    assert cache.start().client()("DBSIZE") > 0
    cache.kill()
    assert cache.start().client()("DBSIZE") == 0


def test_the_sample_has_the_size_that_the_guide_gives(cache):
    measured = int(re.search(r"(\d+) bytes per key", run(cache, code_blocks("CACHE.md", "Sizing")[0]))[1])
    stated = int(re.search(r"about (\d+) bytes per key", (GUIDES / "CACHE.md").read_text())[1])
    assert measured == pytest.approx(stated, rel=0.1)


def test_a_planned_restart_keeps_the_keys_once(cache):
    before = code_blocks("PERSISTENCE.md", "Warm restarts")[0].removesuffix("sudo systemctl restart basalt-server\n")
    cache.kill()
    cache.config_file.write_text(cache.config_file.read_text().replace("warm-restart yes", ""))
    cache.start()
    assert cache.client()("SET", "k", "v", "EX", 3600) == "OK"
    run(cache, before)
    assert cache.terminate() == 0
    cache.start()
    assert cache.client()("TTL", "k") > 0 and "DB loaded from dump.rdb.keys" in cache.log_since_start()
    assert cache.terminate() == 0
    assert info_dict(cache.start().client()("INFO", "keyspace")) == {}
