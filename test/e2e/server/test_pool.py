"""The shared test servers (support/pool.py) must neither hide a crash nor keep a test's settings. Test processes must not
share ports."""

import itertools
import socket
import subprocess
import sys
from contextlib import contextmanager

import pytest

from support.pool import Pool, config_of
from support.server import PORTS, ROOT, ServerDied, free_port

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


def test_shard_ports_that_a_server_binds_only_later_are_free_and_stay_free(new_server, monkeypatch):
    """With `tls-cluster yes`, the shard ports move behind the TLS port. A shared server used to be there sometimes."""
    with socket.create_server(("127.0.0.1", 0)) as other:
        before_other = other.getsockname()[1] - 1
        monkeypatch.setattr("support.server.CLUSTER_PORT_OFFSET", -10000)  # the sum might be no valid port
        monkeypatch.setattr("support.server.PORTS", itertools.chain([next(PORTS), before_other], PORTS))
        server = new_server(shards=2, tls=True, args={"shard-ports": "yes"})
        monkeypatch.setattr("support.server.PORTS", itertools.chain([server.tls_port + 2], PORTS))
        assert free_port() != server.tls_port + 2
        assert server.client()("CONFIG", "SET", "tls-cluster", "yes") == "OK"
