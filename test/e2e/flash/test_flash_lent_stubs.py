"""A transaction gets a cold key without its value if its commands need none, as with EXPIRE. It may still come to read that
value. The replies are those of Redis 8.8.0."""

import pytest

from support.similar_values import AT_ONCE, records, stat
from support.wait import wait_until

COUNT = 12
KEYS = [f"k:{i}" for i in range(COUNT)]
VALUES = records(COUNT)


@pytest.fixture(params=["flash", "compressed"])
def client(request, flash_dir, new_server):
    is_flash = request.param == "flash"
    client = new_server(shards=4, args=flash_dir() | {"flash-spill-all": "yes", "flash-size": "64mb"} if is_flash else AT_ONCE).client()
    client.pipeline(*(("SET", f"k:{i}", value) for i, value in enumerate(VALUES + records(300)[COUNT:])))
    wait_until(lambda: stat(client, "flash_keys" if is_flash else "compression_values") >= 300)
    assert client("RPUSH", "ids", *range(COUNT)) == COUNT
    return client


@pytest.mark.axes("sort")
@pytest.mark.parametrize("command", ["EXPIRE {} 1000", "EXISTS {}"])
@pytest.mark.parametrize("sort", ["SORT", "SORT_RO"])
def test_sort_reads_keys_that_the_other_commands_only_name(client, command, sort):
    assert client.pipeline("MULTI", *map(command.format, KEYS), f"{sort} ids GET k:*", "EXEC")[-1] == [1] * COUNT + [VALUES]
