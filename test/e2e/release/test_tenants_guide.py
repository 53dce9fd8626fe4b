"""The steps of docs/guides/TENANTS.md, from three stock Redis servers to one Basalt."""

import random
import re
import subprocess

import pytest

from support.databases import dbstats
from support.guides import code_blocks
from support.resp import Error
from support.server import REDIS, tool

PAGE = "TENANTS.md"


def test_the_guide_moves_three_applications_to_one_server(new_server, tmp_path):
    sessions, queue = (new_server(program=REDIS) for _ in range(2))
    sessions.client().pipeline(*(("SET", f"session:{i} 'x\n\0", i, "EX", 3600) for i in range(250)))
    queue.client().pipeline("RPUSH queue:default a b c", "ZADD retry 1 d", "XADD events 1-1 f v")
    server = new_server(start=False, shards=4, config_file=tmp_path / "basalt.conf")
    server.config_file.write_text(code_blocks(PAGE, "1. Configure the server", "conf")[0])
    assert "0 wrong, 0 ignored" in tool("--check-config", server.config_file)
    admin = server.start(args={"appendonly": "yes"}).client()
    assert admin("AUTH", "admin-password") == "OK" and "leave almost nothing" not in server.log_since_start()
    ports = {"6379": server.port, "6381": sessions.port, "6382": queue.port}

    def run(step, error=""):
        script = re.sub(r"\b63\d\d\b", lambda port: str(ports[port[0]]), code_blocks(PAGE, step)[0])
        result = subprocess.run(["sh", "-ec", script], capture_output=True, text=True, timeout=60, check=True)
        assert error in result.stderr and bool(error) == bool(result.stderr)
        return result.stdout

    assert queue.client().do("ACL SETUSER default -migrate") == "OK"
    assert "The jobs were not copied" in run("2. Copy the data", "ERR")
    assert queue.client().do("ACL SETUSER default +migrate") == "OK"
    assert admin("CONFIG", "SET", "db-maxmemory", "3 1 noeviction") == "OK"
    assert "The jobs were not copied" in run("2. Copy the data", "OOM")
    assert admin("CONFIG", "SET", "db-maxmemory", "3 500mb noeviction") == "OK"
    assert re.findall(r"db(\d):keys=(\d+),expires=(\d+)", run("2. Copy the data")) == [("2", "250", "250"), ("3", "3", "0")]
    assert run("3. Point the applications at it").split() == ["OK", "3"]
    usage = run("4. See who uses what")
    assert "dbstat_db3:keys=3" in usage and "total_commands_processed" in usage and "session:" in usage
    assert run("5. Change a limit").split() == ["OK", "OK"]
    assert "db-maxmemory 3 800mb noeviction" in server.config_file.read_text()
    assert [stats["maxmemory"] >> 20 for stats in dbstats(admin).values()] == [2048, 1024, 800]

    cache = server.client()
    assert cache.pipeline("AUTH cache cache-password", "SELECT 1", "FLUSHDB") == ["OK"] * 3
    for command in ("SELECT 3", "FLUSHALL", "SWAPDB 1 3", "MOVE k 3", "CONFIG SET db-maxmemory 0", "BLESS SET k NO-EVICT", "CLIENT TRACKING ON BCAST",
                    "SCRIPT FLUSH", "FUNCTION FLUSH"):
        assert isinstance(reply := cache.do(command), Error) and reply.code == "NOPERM", command


def test_a_cache_uses_flash_and_spares_the_others(new_server, tmp_path):
    lines = code_blocks(PAGE, "1. Configure the server", "conf")[0]
    lines += code_blocks(PAGE, "With flash, compression and the AOF", "conf")[0].replace("/mnt/ssd/basalt", str(tmp_path))
    for size, smaller in ("4gb", "16mb"), ("2gb", "8mb"), ("1gb", "4mb"), ("500mb", "2mb"), ("20gb", "64mb"):
        lines = lines.replace(size, smaller)
    server = new_server(start=False, shards=2, config_file=tmp_path / "basalt.conf")
    server.config_file.write_text(lines)
    client = server.start().client()
    assert client.pipeline("AUTH admin-password", "SELECT 2", "SET session x EX 3600", "SELECT 1") == ["OK"] * 4
    values = random.Random(1)
    assert {client("SET", i, values.randbytes(50_000)) for i in range(500)} == {"OK"}
    assert client.pipeline("DBSIZE", "SELECT 2", "GET session") == [500, "OK", b"x"]
