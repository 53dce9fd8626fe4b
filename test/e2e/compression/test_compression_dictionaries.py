"""Dictionaries are trained, shared, replaced and freed without any command."""

import pytest

from support.shard_ports import port_client
from support.similar_values import (AT_ONCE, ON, TRAINED, WITH_DICTIONARY, batches, has, noise, records, start_compressed, stat,
                                    wait_for_dictionary, wait_for_stat, write)
from support.wait import wait_until


def delete(client, count, prefix="k:"):
    for keys, _ in batches(range(count), prefix):
        client("DEL", *keys)


def test_all_shards_share_a_dictionary_which_ends_with_its_last_value(new_server):
    _, client = start_compressed(new_server, shards=7)
    assert stat(client, "compression_dictionaries") == 1
    assert has(client, records(TRAINED))
    wait_for_dictionary(client, TRAINED)
    delete(client, TRAINED - 1)
    assert client("GET", f"k:{TRAINED - 1}") == records(TRAINED)[-1]
    used, size = stat(client, "used_memory"), stat(client, "compression_dictionary_bytes")
    assert size > 64 << 10
    assert client("DEL", f"k:{TRAINED - 1}") == 1
    wait_for_stat(client, "compression_dictionaries", 0)
    wait_until(lambda: used - stat(client, "used_memory") > 0.9 * size)


def test_a_dictionary_is_replaced_when_the_data_changes(new_server):
    _, client = start_compressed(new_server)
    new = records(TRAINED, family=1)

    def write_anew():
        delete(client, TRAINED, "k:1-")
        write(client, new[:3000], "k:1-")
        wait_for_stat(client, "compression_candidate_bytes", 0)
        return stat(client, "compression_dictionaries") == 2

    wait_until(write_anew)
    write(client, new[3000:], "k:2-")
    wait_for_dictionary(client, 2 * TRAINED)
    assert has(client, records(TRAINED))
    delete(client, TRAINED)
    wait_for_stat(client, "compression_dictionaries", 1)
    assert has(client, new[:3000], "k:1-")


@pytest.mark.axes("prefix", "db", "family", "count")
@pytest.mark.parametrize(("prefix", "db", "family", "count"), [("session:", 0, 1, 2), ("session:", 0, 0, 1), ("k:", 1, 0, 2)],
                         ids=["other-data", "same-data", "other-database"])
def test_kinds_share_a_dictionary_only_if_they_are_alike_and_in_one_database(new_server, prefix, db, family, count):
    _, client = start_compressed(new_server)
    assert client("SELECT", db) == "OK"
    write(client, records(TRAINED, family), prefix)
    wait_for_dictionary(client, 2 * TRAINED)
    assert stat(client, "compression_dictionaries") == count


@pytest.mark.axes("commands")
@pytest.mark.parametrize("commands", [["FLUSHDB"], ["FLUSHALL ASYNC"], ["SWAPDB 0 1", "SELECT 1", "FLUSHDB"]], ids=" ".join)
def test_a_flush_drops_the_dictionary(new_server, commands):
    _, client = start_compressed(new_server)
    assert set(client.pipeline(*commands)) == {"OK"}
    wait_for_stat(client, "compression_dictionaries", 0)


def test_a_flush_drops_a_dictionary_that_is_unused_or_that_a_moved_value_uses(new_server):
    _, client = start_compressed(new_server)
    assert client.pipeline("CONFIG SET compression-min-idle-seconds 3600", "MOVE k:0 2", "SELECT 1") == ["OK", 1, "OK"]
    write(client, records(TRAINED))
    wait_for_stat(client, "compression_dictionaries", 2)
    assert set(client.pipeline("SWAPDB 1 3", "SELECT 3", "FLUSHDB")) == {"OK"}
    wait_for_stat(client, "compression_dictionaries", 1)
    assert set(client.pipeline("SELECT 0", "FLUSHDB", "SELECT 2")) == {"OK"}
    wait_for_stat(client, "compression_dictionaries", 0)
    assert has(client, records(1))


def test_a_flush_on_a_shard_port_leaves_the_dictionary_to_the_other_shards(new_server):
    server, client = start_compressed(new_server, {"shard-ports": "yes"}, shards=3)
    assert port_client(server, 1)("FLUSHDB") == "OK"
    write(client, records(TRAINED), "k:1-")
    wait_for_dictionary(client, client("DBSIZE"))
    assert (stat(client, "compression_trainings"), stat(client, "compression_dictionaries")) == (1, 1)


def test_data_that_does_not_compress_is_soon_left_alone(new_server):
    client = new_server(shards=2, args=ON).client()
    write(client, noise(TRAINED))
    wait_until(lambda: stat(client, "compression_trainings"))
    waiting = stat(client, "compression_candidate_bytes")
    write(client, noise(TRAINED), "k:1-")
    assert stat(client, "compression_candidate_bytes") - waiting < 100000
    assert stat(client, "compression_dictionaries") == 0


def test_flash_records_use_the_dictionary(new_server, flash_dir):
    args = AT_ONCE | flash_dir() | {"flash-size": "64mb", "flash-spill-all": "yes"}
    client = new_server(shards=2, args=args).client()
    wait_until(lambda: write(client, records(TRAINED)) or stat(client, "compression_dictionaries"))
    write(client, records(TRAINED))
    wait_for_stat(client, "flash_keys", TRAINED)
    assert stat(client, "flash_live_bytes") < WITH_DICTIONARY * 1000 * TRAINED
    assert has(client, records(TRAINED))
    delete(client, TRAINED)
    wait_for_stat(client, "compression_dictionaries", 0)
