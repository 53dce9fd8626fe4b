"""With `pytest --shards=64`, every Basalt server has 64 shards, whatever its test asks for.

A test with the mark `own_shards` keeps its own counts. One with `fails_with_many_shards` shows a weakness of the server, and
must fail: remove the mark together with the weakness."""

MANY = 64  # the count with which the tests of `fails_with_many_shards` are known to fail

forced = None  # the count for the running test, or None for its own


def count(wanted):
    """The number of shards that a server gets if its test asks for `wanted`."""
    return forced or wanted


def flash_size(wanted):
    """Enlarges a small `flash-size` to the 1 MiB for each shard that the server requires."""
    megabytes = str(wanted).removesuffix("mb")
    return f"{max(int(megabytes), forced)}mb" if forced and str(wanted).endswith("mb") else wanted
