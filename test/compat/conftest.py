"""Import path and fixtures for the differential tests against Redis."""

import os
import sys
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).resolve().parent))


@pytest.fixture(params=[(1, "io_uring"), (4, "epoll"), (16, "io_uring")], ids=lambda p: f"{p[0]}-{p[1]}")
def random_server(request, pool):
    """Like `server`, with the shard counts of the random tests. The one with four shards has its values on flash."""
    yield from pool.lend(*request.param, is_cold=request.param[0] == 4)


@pytest.fixture
def fresh_seed(request, reference, long):
    """A seed if BASALT_SEED or BASALT_LONG asks for new inputs and Redis 8.8 is installed. None selects the recorded inputs."""
    is_wanted = long > 1 or "BASALT_SEED" in os.environ
    return request.getfixturevalue("seed") if is_wanted and reference.program and not reference.is_recording else None
