"""The shared test servers (support/pool.py) must neither hide a crash nor keep a test's settings."""

from contextlib import contextmanager

import pytest

from support.pool import Pool, config_of
from support.server import ServerDied

KIND = (1, "epoll")


@pytest.fixture
def own_pool():
    pool = Pool()
    yield pool
    pool.stop()


def test_settings_are_undone_when_a_test_ends(own_pool):
    with contextmanager(own_pool.lend)(*KIND) as server:
        server.client()("CONFIG", "SET", "hz", 500)
        assert config_of(server.client()) != server.defaults
    assert config_of(server.client()) == server.defaults


@pytest.mark.parametrize("next_use", [lambda pool: pool.get(*KIND), Pool.stop], ids=["next-test", "end-of-run"])
def test_an_exit_between_tests_is_reported_once(own_pool, next_use):
    process = own_pool.get(*KIND).process
    process.kill()
    process.wait()
    with pytest.raises(ServerDied, match="status -9"):
        next_use(own_pool)
    assert own_pool.get(*KIND).is_alive()
