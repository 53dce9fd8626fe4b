"""Selects a deterministic subset of the shards x backend x protocol matrix (pytest --matrix=N).

Cases of one test function that differ only in those parameters form a group. Every group keeps at least one case, so no
test function and no row of its own parameter table is dropped, unless it names that parameter in the mark `axes`. A hash of
the case's id decides which, so the configurations rotate over the suite and adding a test does not change the selection for
any other.
"""

import hashlib
from collections import defaultdict

AXES = ("shards", "backend", "resp")
BACKENDS = ("io_uring", "epoll")


def split_parameters(parameters, axes):
    """Returns a case's position in the matrix as {axis: value}, and a hashable key of its other parameters.

    A parameter belongs to the matrix if it is named after an axis or if its value is a (shards, backend) pair."""
    position, others = {}, []
    for name, value in parameters.items():
        if name in axes:
            position[name] = value if isinstance(value, int | str) else repr(value)
        elif isinstance(value, tuple) and len(value) == 2 and isinstance(value[0], int) and value[1] in BACKENDS:
            position["shards"], position["backend"] = value
        else:
            others.append((name, repr(value)))
    return position, tuple(others)


def has_one_shard(position):
    """Whatever its name, an axis with the value 1 is taken for a number of shards."""
    return any(value == 1 and value is not True for value in position.values())


def choose(positions, count, rotation):
    """Picks up to `count` ids from {id: position}: first one with several shards, then those that add most axis values."""
    remaining = sorted(positions, key=lambda case: hashlib.sha256(f"{rotation} {case}".encode()).digest())
    chosen = [max(remaining, key=lambda case: not has_one_shard(positions[case]))]
    while len(chosen) < min(count, len(positions)):
        remaining.remove(chosen[-1])
        covered = {pair for case in chosen for pair in positions[case].items()}
        chosen.append(max(remaining, key=lambda case: len(positions[case].items() - covered)))
    return chosen


def reduce_cases(metafunc, count, rotation, axes=AXES):
    """Keeps `count` cases per group of a test function, or one if the case is marked slow or starts its own servers.

    This runs before pytest makes an item of each case, which is the main cost of collection. pytest has no public interface
    for that, so the function edits its list of calls."""
    test = metafunc.definition
    axes += tuple(name for mark in test.iter_markers("axes") for name in mark.args)
    is_costly = test.get_closest_marker("slow") or "new_server" in metafunc.fixturenames
    calls = {f"{test.nodeid}[{call.id}]": call for call in metafunc._calls}
    groups = defaultdict(dict)
    for case, call in calls.items():
        position, others = split_parameters(call.params | getattr(call, "funcargs", {}), axes)  # pytest 8 has only `params`
        limit = 1 if is_costly or any(mark.name == "slow" for mark in call.marks) else count
        groups[others, limit][case] = position
    kept = {case for (_, limit), positions in groups.items() for case in choose(positions, limit, rotation)}
    metafunc._calls = [call for call in metafunc._calls if f"{test.nodeid}[{call.id}]" in kept]
