"""Fixtures of the end-to-end tests: servers of every kind we promise to behave alike, and a stock Redis beside them.

A `server` is started once for each combination of shards and backend and lives as long as the session; each test finds it
empty and with its defaults. A test that changes what a server is (flags, restarts, kills) asks for `new_server`
instead. Either way the test fails when the server has died or reported a fault, and its log is shown.

BASALT_LONG=N makes what repeats itself N times longer.
"""

import fcntl
import itertools
import os
import random
from pathlib import Path

import pytest

from support import history
from support.matrix import BACKENDS, select
from support.pool import Pool, make_clean
from support.server import REDIS, Server, program_under_test, redis_server

SHARDS = (1, 2, 7)
RESPS = (2, 3)


def pytest_addoption(parser):
    parser.addoption("--matrix", type=int, default=0, metavar="N",
                     help="run each test in N combinations of shards, backend and protocol (default: all)")


def pytest_configure(config):
    config.long = float(os.environ.get("BASALT_LONG", "1"))


def pytest_report_header():
    return f"server: {program_under_test()}, oracle: {REDIS}"


def pytest_collection_modifyitems(config, items):
    if config.getoption("matrix"):
        selected = select(items, config.getoption("matrix"), os.environ.get("BASALT_ROTATION", "0"))
        config.hook.pytest_deselected(items=[item for item in items if item.nodeid not in selected])
        items[:] = [item for item in items if item.nodeid in selected]
    if program_under_test() is None:
        reason = pytest.mark.skip(reason="no server: build it or set BASALT_SERVER")
        for item in items:
            if {"server", "new_server", "client"} & set(item.fixturenames):
                item.add_marker(reason)


@pytest.fixture(scope="session")
def long(request):
    """How much longer than usual repetitive tests shall run."""
    return request.config.long


@pytest.fixture(scope="session")
def pool():
    pool = Pool()
    yield pool
    pool.stop()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    outcome = yield
    report = outcome.get_result()
    if call.when == "call":
        item.report_call = report
        if report.failed:
            for name in ("server", "new_server"):
                holder = item.funcargs.get(name)
                for server in getattr(holder, "made", [holder] if isinstance(holder, Server) else []):
                    report.sections.append((f"log of the server, {server.shards} shards, {server.backend}", server.log()))


def matrix(shards=SHARDS, backends=BACKENDS):
    return [pytest.param(pair, id=f"{pair[0]}-{pair[1]}") for pair in itertools.product(shards, backends)]


@pytest.fixture(params=matrix())
def server(request, pool):
    """A running server, empty; every number of shards with every backend."""
    server = pool.get(*request.param)
    make_clean(server)
    yield server
    server.close_clients()
    server.check()
    assert server.is_alive(), f"the server has died:\n{server.log()}"


@pytest.fixture(params=RESPS, ids=("resp2", "resp3"))
def resp(request):
    """The protocol version to speak."""
    return request.param


@pytest.fixture
def client(server, resp):
    """A connection to the server."""
    return server.client(resp)


class Maker:
    """Starts servers for one test."""

    def __init__(self):
        self.made = []

    def __call__(self, start=True, **options):
        server = Server(**options)
        self.made.append(server)
        return server.start() if start else server


@pytest.fixture
def new_server():
    """Starts servers that belong to this test alone: new_server(shards=2, args={"appendonly": "yes"})."""
    maker = Maker()
    yield maker
    try:
        for server in maker.made:
            server.check()
    finally:
        for server in maker.made:
            server.stop()


@pytest.fixture(scope="session")
def redis_oracle():
    """A stock Redis, for the whole session."""
    with redis_server() as server:
        yield server


@pytest.fixture(scope="session")
def history_program(tmp_path_factory):
    """The history checker, built once for all workers."""
    folder = tmp_path_factory.getbasetemp()
    if "PYTEST_XDIST_WORKER" in os.environ:
        folder = folder.parent
    with open(folder / "history.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        program = folder / "history"
        return program if program.exists() else history.build(folder)


@pytest.fixture
def planted_server(tmp_path, long):
    """Gives the program of a server with a deliberate bug; BASALT_PLANTED_BUILDS may name a folder with finished builds."""
    builds = os.environ.get("BASALT_PLANTED_BUILDS")
    if builds is None and long < 2:
        pytest.skip("builds servers: with BASALT_LONG=2 or more")
    return lambda bug: history.planted_server(bug, Path(builds or tmp_path))


@pytest.fixture
def seed(request):
    """A seed, printed with a failing test; BASALT_SEED repeats it."""
    value = int(os.environ.get("BASALT_SEED") or random.randrange(1 << 32))
    request.node.user_properties.append(("seed", value))
    print(f"BASALT_SEED={value}")
    return value
