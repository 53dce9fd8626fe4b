"""MEMORY DOCTOR estimates the saving, and the metrics show it."""

import re

import pytest

from support.metrics import scrape, start_with_metrics
from support.resp import encode
from support.similar_values import AT_ONCE, MIB, OVERFULL, has, noise, records, stat, wait_for_dictionary, wait_for_stat, write

COUNT = 12000


def estimate(report):
    found = re.search(rb"Compression: .* about (\d+) MiB", report)
    return found and int(found[1]) * MIB


def filled(new_server, shards=3):
    server = new_server(shards=shards, args={"compression-min-idle-seconds": 0})
    write(client := server.client(), records(OVERFULL)[:COUNT])
    return server, client


def test_the_estimate_is_near_the_real_saving(new_server):
    _, client = filled(new_server)
    used, expected = stat(client, "used_memory"), estimate(client("MEMORY", "DOCTOR"))
    assert stat(client, "compression_dictionaries") == 0
    assert client("CONFIG", "SET", "compression-enabled", "yes") == "OK"
    wait_for_dictionary(client, COUNT)
    assert used - stat(client, "used_memory") == pytest.approx(expected, rel=0.15)
    assert b"Compression" not in client("MEMORY", "DOCTOR")


def test_the_sample_is_fair_to_uneven_shards_and_databases(new_server):
    """The records are on one shard. The noise has as many bytes, and is spread thinly. Most keys are tiny."""
    client = new_server(shards=7, args={"enable-debug-command": "yes"}).client()
    write(client, records(OVERFULL)[:COUNT], "{tag}")
    assert client("DEBUG", "POPULATE", 50000) == "OK"
    for db in range(1, 16):
        client("SELECT", db)
        write(client, noise(COUNT // 15), f"{db}:")
    assert estimate(client("MEMORY", "DOCTOR")) == pytest.approx(0.85 * 1000 * COUNT, rel=0.25)


def test_nothing_is_said_of_little_data_or_noise(new_server):
    client = new_server(shards=2).client()
    write(client, records(1000))
    assert b"Compression" not in client("MEMORY", "DOCTOR")
    client("FLUSHALL")
    write(client, noise(8000))
    report = client("MEMORY", "DOCTOR")
    assert b"too little data" not in report and b"Compression" not in report


def test_a_transaction_gets_the_last_estimate(new_server):
    _, client = filled(new_server)
    nested = ("MULTI", "MEMORY DOCTOR", "EXEC")
    assert b"no recent estimate" in client.pipeline(*nested)[-1][0]
    expected = estimate(client("MEMORY", "DOCTOR"))
    assert expected and estimate(client.pipeline(*nested)[-1][0]) == expected
    assert estimate(client("EVAL", "return redis.call('MEMORY', 'DOCTOR')", 0)) == expected


def test_callers_share_a_survey_and_may_leave(new_server):
    server, client = filled(new_server)
    callers = [server.client() for _ in range(20)]
    for caller in callers:
        caller.send_raw(encode("MEMORY", "DOCTOR") * 50)
    for caller in callers[:10]:
        caller.close()
    assert client("GET", "k:0") == records(1)[0]
    assert len({estimate(caller.read()) for caller in callers[10:] for _ in range(50)} - {None}) == 1


@pytest.mark.parametrize("command", ["FLUSHALL", "SHUTDOWN"])
def test_a_survey_can_be_interrupted(new_server, command):
    server, client = filled(new_server)
    client.send("MEMORY", "DOCTOR")
    if command == "SHUTDOWN":
        assert server.terminate() == 0
    else:
        assert server.client()(command) == "OK" and isinstance(client.read(), bytes)


def test_values_on_flash_are_not_read(new_server, flash_dir):
    client = new_server(shards=2, args=flash_dir() | {"flash-size": "64mb", "maxmemory": "8mb"}).client()
    write(client, records(OVERFULL)[:COUNT])
    assert stat(client, "flash_keys") > 1000
    assert estimate(client("MEMORY", "DOCTOR")) < 8 * MIB
    assert stat(client, "flash_fetches") == stat(client, "flash_blocking_reads") == 0


def test_the_metrics_have_the_saving_and_its_cost(new_server):
    server = start_with_metrics(new_server, AT_ONCE)
    write(client := server.client(), records(100))
    wait_for_stat(client, "compression_values", 100)
    assert has(client, records(100)[:1])
    series = scrape(server)
    assert series["basalt_compression_saved_bytes"] == stat(client, "compression_saved_bytes") > 0
    for work in "compress", "expand":
        seconds = series[f"basalt_compression_{work}_time_seconds_total"]
        assert 0 < seconds == pytest.approx(stat(client, f"compression_{work}_time_us") / 1e6)
