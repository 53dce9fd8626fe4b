"""Searches find points at the greatest longitude and latitude, whose geohashes lie outside the grid. Redis misses some."""

import itertools

TOP = 85.05112878


def test_searches_find_the_points_at_the_edges(client):
    points = {f"{lon},{lat}".encode(): (lon, lat) for lon, lat in itertools.product((179.99, 180, -180, -179.99, 0), (0, TOP - 0.001, TOP))}
    for name, point in points.items():
        client("GEOADD", "g", *point, name)
    for centre, point in points.items():
        near = {name for name in points if float(client("GEODIST", "g", centre, name, "km")) < 5}
        for origin, shape in itertools.product((("FROMMEMBER", centre), ("FROMLONLAT", *point)), (("BYRADIUS", 5), ("BYBOX", 10, 10))):
            assert sorted(client("GEOSEARCH", "g", *origin, *shape, "km")) == sorted(near), (origin, shape)
