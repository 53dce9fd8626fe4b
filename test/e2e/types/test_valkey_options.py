"""Options of Valkey that Redis lacks. The values are those of Valkey 9.1.0."""

import random

import pytest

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
