"""Options of Valkey that Redis lacks. The values are those of Valkey 9.1.0."""

import random

import pytest

from support.replication import DEBUG, assert_equal_data, start_replica, wait_for_replicas

PLACES = "GEOADD g 1 1 m 3 1.5 n 10 10 o"
TRIANGLE = "BYPOLYGON 3 0 0 4 0 0 4"
TOO_FEW = "ERR GEOSEARCH BYPOLYGON must have at least 3 vertices"

CASES = [
    ("GEOSEARCH g BYPOLYGON 4 0 0 4 0 4 2 0 2 WITHDIST", [[b"m", b"111209.3763"], [b"n", b"124300.5141"]]),
    ("GEOSEARCH g BYPOLYGON 3 0 0 40 0 0 30 WITHDIST COUNT 2", [[b"o", b"410739.2108"], [b"n", b"1548067.4672"]]),
    (f"GEOSEARCH g BYPOLYGON 3 0 0 4 0 4 1 {TRIANGLE}", [b"m"]),
    (f"GEOSEARCH none {TRIANGLE}", []),
    (f"GEOSEARCHSTORE d g {TRIANGLE} STOREDIST ; ZRANGE d 52531 52532 BYSCORE", [b"m"]),
    ("GEOSEARCH g BYPOLYGON 2 0 0 4 0", TOO_FEW),
    ("GEOSEARCH g BYPOLYGON 4 0 0 4 0 4 2", TOO_FEW),
    ("GEOSEARCH g BYPOLYGON x 0 0 4 0 4 2", "ERR invalid number of vertices"),
    ("GEOSEARCH g BYPOLYGON 3 0 0 4 0 4 200", "ERR invalid longitude,latitude pair 4.000000,200.000000"),
    (f"GEOSEARCH g FROMMEMBER m {TRIANGLE}", "ERR syntax error"),
    (f"GEOSEARCH g {TRIANGLE} BYRADIUS 1 km", "ERR syntax error"),
    ("ZADD z 1 a ; ZSCAN z 0 NOSCORES", [b"0", [b"a"]]),
    ("HSET h a 1 ; HSCAN h 0 NOSCORES", "ERR NOSCORES option can only be used in ZSCAN"),
    ("SCAN 0 NOSCORES", "ERR NOSCORES option can only be used in ZSCAN"),
    ("SET t foobar ; BITCOUNT t 2", 16),
    ("BITCOUNT t -2", 7),
    ("BITCOUNT t 2 BIT", "ERR value is not an integer or out of range"),
    ("CLUSTER KEYSLOT a", 15495),
]


def test_replies(client):
    client.do(PLACES)
    for lines, expected in CASES:
        assert client.pipeline(*lines.split(" ; "))[-1] == expected, lines


def is_inside(polygon, x, y):
    edges = zip(polygon, polygon[1:] + polygon[:1])
    return sum((y1 > y) != (y2 > y) and x < x1 + (x2 - x1) * (y - y1) / (y2 - y1) for (x1, y1), (x2, y2) in edges) % 2 == 1


@pytest.mark.parametrize("lon, lat, size", [(13, 52, 0.5), (0, 0, 10), (179, -84, 2), (-170, 70, 30), (0, 0, 400)])
def test_polygons_find_every_member_inside(server, seed, lon, lat, size):
    """Valkey misses members of polygons that span more than half of the earth."""
    client, rng = server.client(), random.Random(seed)

    def point():
        return rng.uniform(max(lon - size, -180), min(lon + size, 180)), rng.uniform(max(lat - size, -85), min(lat + size, 85))

    client("GEOADD", "g", *(word for i in range(200) for word in (*point(), i)))
    places = [tuple(map(float, place)) for place in client("GEOPOS", "g", *range(200))]
    world = [(-180, -85), (180, -85), (180, 85), (-180, 85)]
    for polygon in [world] + [[point() for _ in range(rng.randint(3, 7))] for _ in range(20)]:
        found = client("GEOSEARCH", "g", "BYPOLYGON", len(polygon), *(word for vertex in polygon for word in vertex))
        assert sorted(map(int, found)) == [i for i, place in enumerate(places) if is_inside(polygon, *place)], polygon


# ---- Valkey 9.2, from its command documentation; not compared with a running server ----

def test_increx_conditions_leave_value_and_ttl_alone(server):
    client = server.client()
    assert client.pipeline("INCREX k XX EX 100", "EXISTS k", "INCREX k NX BYINT 4", "INCREX k NX BYFLOAT 1 EX 100", "TTL k", "INCREX k XX") == [
        [0, 0], 0, [4, 4], [b"4", b"0"], -1, [5, 1]]
    assert client.do("INCREX k NX XX") == "ERR syntax error"


def test_ranges_with_xx_tell_a_missing_key_from_an_empty_range(server):
    client = server.client()
    client.do("ZADD z 1 a")
    for name, *bounds in map(str.split, ("ZRANGE 5 6", "ZREVRANGE 5 6", "ZRANGEBYSCORE 5 6", "ZREVRANGEBYSCORE 6 5", "ZRANGEBYLEX [x +", "ZREVRANGEBYLEX + [x")):
        assert [client.call_raw(name, key, *bounds, "XX")[1] for key in ("z", "missing")] == [b"*0\r\n", b"*-1\r\n"]
    assert client.do("ZRANGESTORE d z 0 1 XX") == "ERR syntax error"


def test_move_replace_reaches_the_aof_and_a_replica_that_lacks_it(new_server):
    server = new_server(shards=3, args=DEBUG | {"appendonly": "yes", "repl-diskless-sync-delay": 0})
    client, replica = server.client(), start_replica(new_server, server)
    wait_for_replicas(client)
    for key in "abcd":
        assert client.pipeline(f"SET {key} old EX 1000", f"MOVE {key} 1", f"MOVE {key} 1 REPLACE", f"RPUSH {key} new", f"MOVE {key} 1")[1:] == [1, 0, 1, 0]
    assert client.pipeline("MOVE a 1 REPLACE", "MULTI", "MOVE b 1 REPLACE", "RENAME d e", "MOVE c 1 replace", "EXEC")[-1] == [1, "OK", 1]
    assert client.pipeline("DBSIZE", "SELECT 1", "LRANGE a 0 -1", "TTL a") == [1, "OK", [b"new"], -1]
    wait_for_replicas(client)
    assert_equal_data(client, replica)
    assert client.do("DEBUG DIGEST") == client.pipeline("DEBUG LOADAOF", "DEBUG DIGEST")[1]


def test_move_replace_announces_only_a_key_that_is_new(new_server):
    """Valkey's development branch of June 2026 gives these events and errors. It lacks the classes o and c, which follow RENAME."""
    server = new_server(shards=2)
    client, listener = server.client(), server.client()
    listener("PSUBSCRIBE", "__keyevent@*")

    def events(create, classes):
        client.pipeline(create, ("CONFIG", "SET", "notify-keyspace-events", classes), "MOVE k 1 REPLACE",
                        ("CONFIG", "SET", "notify-keyspace-events", ""), "PUBLISH __keyevent@:end k")
        return list(iter(lambda: listener.read()[2].decode().partition(":")[2], "end"))

    assert events("SET k 1", "EAn") == ["new", "move_from", "move_to"]
    assert events("SET k 2", "EAn") == ["move_from", "move_to"]
    assert events("RPUSH k 3", "EAnoc") == ["move_from", "move_to", "overwritten", "type_changed"]
    assert client.pipeline("MOVE k 1 x", "MOVE k 1 REPLACE x") == ["ERR syntax error"] * 2
