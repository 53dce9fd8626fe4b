"""Searches find points at the greatest longitude and latitude, whose geohashes lie outside the grid. Redis misses some."""

import itertools

from support.resp import encode, split_line

TOP = 85.05112878


def test_searches_find_the_points_at_the_edges(client):
    points = {f"{lon},{lat}".encode(): (lon, lat) for lon, lat in itertools.product((179.99, 180, -180, -179.99, 0), (0, TOP - 0.001, TOP))}
    for name, point in points.items():
        client("GEOADD", "g", *point, name)
    for centre, point in points.items():
        near = {name for name in points if float(client("GEODIST", "g", centre, name, "km")) < 5}
        for origin, shape in itertools.product((("FROMMEMBER", centre), ("FROMLONLAT", *point)), (("BYRADIUS", 5), ("BYBOX", 10, 10))):
            assert sorted(client("GEOSEARCH", "g", *origin, *shape, "km")) == sorted(near), (origin, shape)


def test_a_stored_search_is_replayed_to_the_members_that_it_found(new_server):
    """Redis and Basalt 0.3 log the command, which did not find the point at 180 degrees for them."""
    server = new_server(start=False, shards=1, args={"appendonly": "yes"})
    search = "g FROMLONLAT 179.99 0 BYRADIUS 5 km"
    lines = ["GEOADD g 179.99 0 near 180 0 edge", f"GEOSEARCHSTORE old {search}"]
    (server.data_dir / "appendonly.aof").write_bytes(b"".join(encode(*split_line(line)) for line in lines))
    assert server.start().client().do(f"GEOSEARCHSTORE new {search}") == 2
    server.terminate()
    assert server.start().client().pipeline("ZRANGE old 0 -1", "ZRANGE new 0 -1") == [[b"near"], [b"near", b"edge"]]
