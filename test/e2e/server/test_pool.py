"""The shared test servers (support/pool.py) must neither hide a crash nor keep a test's settings. Test processes must not
share ports."""

import subprocess
import sys
from contextlib import contextmanager

import pytest

from support.pool import Pool, config_of
from support.server import ROOT, ServerDied, free_port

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


def test_another_test_process_avoids_a_port_that_is_not_bound_yet():
    ours = free_port()
    script = f"from support import server; server.PORTS = iter([{ours}, *range(20000, 32000)]); print(server.free_port())"
    assert int(subprocess.check_output([sys.executable, "-c", script], cwd=ROOT / "test")) != ours
