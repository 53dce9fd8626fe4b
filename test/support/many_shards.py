"""With `pytest --shards=64`, every Basalt server has 64 shards, whatever its test asks for."""

# The tests that keep their own shard counts, by reason. Each pattern matches the start of `file.py::function[case]`.
OWN_COUNTS = {
}

forced = None  # the count for the running test, or None for its own


def count(wanted):
    """The number of shards that a server gets if its test asks for `wanted`."""
    return forced or wanted


def keeps_own_counts(item):
    return any(f"{item.path.name}::{item.name}".startswith(patterns) for patterns in OWN_COUNTS.values())
