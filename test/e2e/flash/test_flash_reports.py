"""What a server says about its flash tier: at the start, in INFO and on the metrics port. Redis has no counterpart."""

import json
import os
import tempfile

import pytest

from support.metrics import get, scrape, start_with_metrics
from support.resp import info_dict
from support.server import ServerDied, tool
from support.wait import wait_for_info, wait_until

FLASH = {"flash-dir": ".", "flash-size": "16mb", "maxmemory": "4mb"}


def figures(client):
    return {name.removeprefix("flash_"): float(text) for name, text in info_dict(client("INFO", "flash")).items() if name != "flash_status"}


def check_config(directory, args, code=0):
    (path := directory / "check.conf").write_text("".join(f"{name} {text}\n" for name, text in ({"dir": directory, "shards": 2} | args).items()))
    return tool("--check-config", path, code=code)


def test_info_has_one_line_without_a_tier(client):
    assert bytes(client("INFO", "flash")) == b"# Flash\r\nflash_status:off\r\n"


@pytest.mark.fails_with_many_shards("the flash tier needs RAM and regions for each shard")
def test_info_metrics_and_status_follow_the_load(new_server):
    server = start_with_metrics(new_server, FLASH, shards=2)
    client = server.client()
    assert "At the limit, values move to flash. When no more can move, writes are refused" in server.log()
    client.pipeline(("SET", "small", 1), *[("SET", key, os.urandom(8000)) for key in range(1000)])
    client.pipeline(*[("STRLEN", key) for key in range(100)], *[("GET", "small")] * 50, *[("APPEND", key, "x") for key in range(100, 150)])
    found, series = figures(client), scrape(server)
    assert 0 < found["read_hits"] < found["hits"] and found["ram_hits"] == 150 - found["read_hits"] >= 50
    assert found["live_bytes"] == 8032 * found["keys"] and found["movable_bytes"] >= 8000 * (1000 - found["keys"])
    assert 0 < found["read_latency_p50_us"] <= found["read_latency_p99_us"] <= found["read_latency_p999_us"] < 1.2 * found["fetch_time_us"]
    assert 0.9 < found["write_amplification"] < 1.2 and 0 < found["buffer_bytes"] < 1 << 20
    assert 86400 / 100 < found["written_bytes_per_day"] / found["written_bytes"] <= 86400
    assert series['basalt_flash_info{status="ok"}'] == 1 and series["basalt_flash_read_hits_total"] == found["read_hits"]
    assert series["basalt_flash_read_latency_p99_seconds"] == pytest.approx(found["read_latency_p99_us"] / 1e6)
    assert wait_until(lambda: json.loads(get(server, "/status.json")[1])["lines"])["flash_status"] == "ok"

    assert client("CONFIG", "RESETSTAT") == "OK"
    reset = figures(client)
    assert reset["hits"] == reset["ram_hits"] == reset["read_latency_p99_us"] == 0 and reset["keys"] >= found["keys"]
    client.pipeline(*[("SET", key, os.urandom(8000)) for key in range(1000, 2600)])
    wait_for_info(client, "flash", "flash_status", "full")


@pytest.mark.own_shards("its maxmemory has no room for the flash tier's buffers of many shards")
def test_the_doctor_says_when_the_file_cannot_fill(new_server):
    client = new_server(args=FLASH | {"maxmemory": "10mb"}).client()
    client.pipeline(*[("SETRANGE", key, 7000, "x") for key in range(1500)])
    assert b"Flash" not in client("MEMORY", "DOCTOR")
    client.pipeline(*[("XADD", f"stream{key}", "*", "field", "x" * 100_000) for key in range(110)])
    wait_until(lambda: b"flash file cannot fill" in client("MEMORY", "DOCTOR"))


def test_warnings(new_server, tmp_path):
    quiet = FLASH | {"save": "3600 1"}
    assert "flash" not in check_config(tmp_path, quiet) and not (tmp_path / "basalt.flash").exists()
    assert "to a snapshot every 60 seconds" in check_config(tmp_path, FLASH)
    assert "no value ever moves to flash" in check_config(tmp_path, quiet | {"maxmemory": 0})
    assert "average over 4100 bytes" in check_config(tmp_path, quiet | {"flash-size": "400mb"})
    server = new_server(args=FLASH)
    assert server.client()("CONFIG", "SET", "save", "300 1") == "OK"
    wait_until(lambda: "to a snapshot every 300 seconds" in server.log())


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_the_start_and_the_check_refuse_with_a_remedy(new_server, tmp_path):
    with tempfile.TemporaryDirectory(dir="/dev/shm") as tmpfs:
        for args, remedy in ((FLASH | {"flash-dir": tmpfs}, "put flash-dir on ext4 or XFS"), (FLASH | {"flash-dir": "missing"}, "create or mount it"),
                             (FLASH | {"flash-size": "1mb"}, "flash-size from 2mb"), (FLASH | {"flash-size": "99999gb"}, "to 65536gb"),
                             ({"flash-dir": "."}, "needs a flash-size"), ({"flash-size": "1gb"}, "needs flash-dir")):
            assert remedy in check_config(tmp_path, args, code=1)
            with pytest.raises(ServerDied, match=remedy):
                new_server(shards=2, args=args)
    assert new_server(shards=2, args=FLASH).client()("PING") == "PONG"


@pytest.mark.own_shards("needs a flash file that is too small for 64 shards")
def test_the_file_survives_a_second_server_and_a_change_of_dir(new_server, tmp_path):
    server = new_server(args=FLASH | {"flash-spill-all": "yes", "enable-protected-configs": "yes"})
    client, value = server.client(), os.urandom(500)
    assert client("SET", "a", value) == "OK"
    with pytest.raises(ServerDied, match="give each server its own flash-dir"):
        new_server(args={"flash-dir": server.data_dir, "flash-size": "1mb"})
    assert client("CONFIG", "SET", "dir", str(tmp_path)) == client("SET", "b", value) == client("SAVE") == "OK"
    wait_until(lambda: client("MGET", "a", "b") == [value, value] and figures(client)["fetches"] >= 2)
    assert (server.data_dir / "basalt.flash").stat().st_size == 16 << 20 and not (tmp_path / "basalt.flash").exists()
