"""Fixtures for the end-to-end tests: Basalt in each tested configuration, and Redis as a reference.

`server` is shared: one process per shard count and backend, flushed and reset to its default configuration before each
test. A test that needs its own options, restarts or kills uses `new_server`. Both fail the test and print the server log
if the server crashed or reported an internal error.

Environment variables:

    BASALT_SERVER             the server; by default the newer one of the release and dev builds
    BASALT_FAILPOINT_SERVER   a server with DEBUG FAILPOINT; by default that of the dev build, else of asan
    BASALT_FAILPOINT_VARIANT  1 to 5 selects another shard count and backend for each failpoint test
    BASALT_SEED               the seed of randomised tests, which a failure prints
    BASALT_ROTATION           any value but 0 selects another subset for --matrix
    BASALT_LONG               multiplies counts and durations, also in C (test/unit/seed.h)
    BASALT_KILLS, BASALT_CUTS the number of kills and of power cuts under load
    BASALT_PEERS              Redis and Valkey servers, separated by colons; by default those in build/peers
    BASALT_PEER_MODULES       .so files of Redis's modules, separated by colons
    BASALT_TLS                the shard counts of the shared servers that tests reach over TLS; 1,2,7 is all
    BASALT_WAIT_SECONDS       how long a test waits for a reply or a condition; 30 by default
    BASALT_STOP=gentle        stops servers with SIGTERM instead of SIGKILL, so that leaks are reported

Unless BASALT_LONG is above 1, --matrix also makes `tiered(25, 60)` return 25, and the differential tests use recorded
replies. File names are unique across directories, because pytest imports each file by its name.
"""

import contextlib
import ctypes
import faulthandler
import fcntl
import gc
import itertools
import os
import random
import shutil
import struct
import subprocess
import tempfile
import threading
import zlib
from pathlib import Path

import pytest

from support import cold, flash, history, many_shards
from support.matrix import BACKENDS, reduce_cases
from support.pool import Pool
from support.preload import build_library
from support.reference import Reference, find_peer
from support.sentinel import Deployment
from support.server import REDIS, Server, program_under_test, redis_server

pytest.register_assert_rewrite("support.remedies", "support.replica", "support.sentinel_handover", "support.shard_streams",
                               "support.sync_election", "support.unloadable")

SHARDS = (1, 2, 7)
RESPS = (2, 3)
STACK_DUMP_SECONDS = 120
# These files run first, so that no worker is still busy with one of them when the others have finished.
LONGEST_FILES = ("test_generators.py", "test_flash_shapes.py", "test_history.py", "test_fault_matrix.py", "test_slot_migration.py",
                 "test_shard_streams.py", "test_self_healing.py", "test_sync_election.py", "test_group_restart.py")


def pytest_addoption(parser):
    parser.addoption("--matrix", type=int, default=0, metavar="N",
                     help="run each test in N combinations of shards, backend and protocol (default: all)")
    parser.addoption("--shards", type=int, metavar="N", help="give every server N shards: support/many_shards.py")
    for mode, description in cold.MODES.items():
        parser.addoption(f"--{mode}", action="store_true", help=description)
    parser.addoption("--record", action="store_true", help="run only the differential tests, and record the results of Redis 8.8")
    parser.addoption("--module", metavar="NAME", help="run only the tests that compare with this module of Redis 8.8")
    parser.addoption("--scripts", metavar="NAME,...", help="run only these files of test/compat/scripts, named without .txt")
    parser.addoption("--replay", action="store_true", help="compare with the recorded results even if Redis 8.8 is installed")


def keep_temporary_files_on_disk():
    """Debian 13 mounts a tmpfs on /tmp, where a data directory could not hold a flash tier."""
    if subprocess.check_output(["stat", "--file-system", "--format=%T", tempfile.gettempdir()], text=True).strip() == "tmpfs":
        tempfile.tempdir = os.environ["TMPDIR"] = "/var/tmp"


def ram_directory():
    """Nodes sync their state files often, which costs less on a tmpfs. Docker's is too small."""
    return "/dev/shm" if os.path.isdir("/dev/shm") and shutil.disk_usage("/dev/shm").free > 2 << 30 else None


def keep_freed_memory():
    """glibc would return each large request or reply to the kernel, and the page faults of the next cost ten times its copy."""
    trim_threshold, mmap_threshold = -1, -3  # <malloc.h>
    ctypes.CDLL(None).mallopt(trim_threshold, 128 << 20)
    ctypes.CDLL(None).mallopt(mmap_threshold, 32 << 20)


def pytest_configure(config):
    keep_temporary_files_on_disk()
    keep_freed_memory()
    config.uncaptured_stderr = os.dup(2)
    cold.set_modes(filter(config.getoption, cold.MODES))
    many_shards.forced = config.getoption("shards")
    config.long = float(os.environ.get("BASALT_LONG", "1"))
    config.is_reduced = config.getoption("matrix") > 0 and config.long <= 1 and not config.getoption("record")
    config.redis_8 = None if config.getoption("replay") else find_peer("Redis server v=8.8.")
    if config.getoption("record") and (not config.redis_8 or config.getoption("numprocesses", None)):
        raise pytest.UsageError("--record needs Redis 8.8 (see BASALT_PEERS) and cannot be combined with -n or --replay")


@pytest.hookimpl(hookwrapper=True)
def pytest_collection():
    """Spares the garbage collector the objects of thousands of cases."""
    gc.disable()
    yield
    gc.freeze()
    gc.enable()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_protocol(item):
    """Shows where a slow test is. Unlike pytest's faulthandler_timeout, this holds the interpreter lock while it reads the stacks."""
    timer = threading.Timer(STACK_DUMP_SECONDS, faulthandler.dump_traceback, [item.config.uncaptured_stderr])
    timer.daemon = True
    timer.start()
    yield
    timer.cancel()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    many_shards.forced = None if item.get_closest_marker("own_shards") else item.config.getoption("shards")
    Server.data_parent = ram_directory() if item.path.parent.name in ("cluster", "replication") else None


def pytest_report_header(config):
    return f"server: {program_under_test()}, reference: {config.redis_8 or 'recorded'}, oldest peer: {REDIS}"


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node):
    cold.totals.update(getattr(node, "workeroutput", {}).get("cold", {}))


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session):
    """Fails a run with --flash or --compress in which no command has read a cold value."""
    config = session.config
    if hasattr(config, "workeroutput"):
        config.workeroutput["cold"] = dict(cold.totals)
    elif not config.getoption("collectonly") and not cold.report():
        session.exitstatus = session.exitstatus or pytest.ExitCode.TESTS_FAILED


def pytest_itemcollected(item):
    for fixture, marker in (("long", "scaled"), ("buggy_server", "injected")):
        if fixture in item.fixturenames:
            item.add_marker(marker)
    if (weakness := item.get_closest_marker("fails_with_many_shards")) and item.config.getoption("shards") == many_shards.MANY:
        item.add_marker(pytest.mark.xfail(reason=f"known fault: {weakness.args[0]}", strict=True))


@pytest.hookimpl(hookwrapper=True)
def pytest_generate_tests(metafunc):
    """Applies --matrix and --record, unless the command line names single cases of this function."""
    yield
    config = metafunc.config
    if any(f"::{metafunc.definition.name}[" in argument for argument in config.args):
        return
    if config.getoption("record"):
        reduce_cases(metafunc, 1, "0", axes=("shards", "backend"))
    elif config.getoption("matrix"):
        reduce_cases(metafunc, config.getoption("matrix"), os.environ.get("BASALT_ROTATION", "0"))


def keep(config, items, is_wanted):
    config.hook.pytest_deselected(items=[item for item in items if not is_wanted(item)])
    items[:] = filter(is_wanted, items)


def pytest_collection_modifyitems(config, items):
    if module := config.getoption("module"):
        keep(config, items, lambda item: hasattr(item, "callspec") and item.callspec.params.get("peer_module") == module)
    if scripts := config.getoption("scripts"):
        keep(config, items, lambda item: item.path.name != "test_scripts.py"
             or Path(item.callspec.params["section"].path).stem in scripts.split(","))
    if config.getoption("record"):
        keep(config, items, lambda item: "reference" in item.fixturenames)
    if cold.modes:
        keep(config, items, lambda item: not cold.is_exempt(item))
    items.sort(key=lambda item: item.path.name not in LONGEST_FILES)
    if program_under_test() is None:
        reason = pytest.mark.skip(reason="no server: build it or set BASALT_SERVER")
        for item in items:
            if {"server", "new_server", "client"} & set(item.fixturenames):
                item.add_marker(reason)


@pytest.fixture(scope="session")
def long(request):
    """Multiplier for iteration counts and load durations (BASALT_LONG)."""
    return request.config.long


@pytest.fixture(scope="session")
def tiered(request):
    """tiered(ci, full) chooses a count, size or duration: `ci` with --matrix, and `full` without it or with BASALT_LONG above 1."""
    return lambda ci, full: ci if request.config.is_reduced else full


@pytest.fixture(scope="session")
def worker_pool():
    pool = Pool()
    yield pool
    pool.stop()


@pytest.fixture(scope="module")
def pool(worker_pool):
    """The shared servers. Each idle shard uses some CPU time, so the large servers that few files need end with the file."""
    yield worker_pool
    worker_pool.stop(shards_kept=max(SHARDS))


@pytest.fixture(scope="session")
def files_with_shared_servers(request):
    return {item.path for item in request.session.items if "pool" in item.fixturenames}


@pytest.fixture(scope="module", autouse=True)
def no_idle_servers(request, worker_pool, files_with_shared_servers):
    """Stops the shared servers before a file that needs none. A start costs as much CPU time as ten idle seconds."""
    if request.path not in files_with_shared_servers:
        worker_pool.stop()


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
                    report.sections.append((f"server log, {server.shards} shards, {server.backend}", server.log()))


def matrix(shards=SHARDS, backends=BACKENDS):
    return [pytest.param(pair, id=f"{pair[0]}-{pair[1]}") for pair in itertools.product(shards, backends)]


@pytest.fixture(params=matrix())
def server(request, pool):
    """An empty shared server, parametrised over shard counts and backends."""
    yield from pool.lend(*request.param)


@pytest.fixture(params=RESPS, ids=("resp2", "resp3"))
def resp(request):
    """The RESP version."""
    return request.param


@pytest.fixture
def client(server, resp):
    """A connection to the server."""
    return server.client(resp)


class ServerFactory:
    """Starts servers for one test."""

    def __init__(self, keeps_clients=False):
        self.made, self.keeps_clients = [], keeps_clients

    def __call__(self, start=True, **options):
        if self.keeps_clients and "program" not in options:
            options["args"] = {"move-clients": "no"} | (options.get("args") or {})
        server = Server(**options)
        self.made.append(server)
        return server.start() if start else server


@pytest.fixture
def new_server(request):
    """Starts servers private to this test: new_server(shards=2, args={"appendonly": "yes"}).
    In a module that places clients with client_on, load does not move them unless the test sets move-clients."""
    factory = ServerFactory(keeps_clients=hasattr(request.module, "client_on"))
    yield factory
    with contextlib.ExitStack() as stack:  # stops all servers, even if stopping one fails the test
        for server in reversed(factory.made):
            stack.callback(server.stop)
        for server in factory.made:
            server.check()


@pytest.fixture
def flash_dir():
    """flash_dir() returns the directive for a new directory, which a server keeps across its restarts."""
    root = flash.new_directory()
    yield lambda: {"flash-dir": tempfile.mkdtemp(dir=root)}
    shutil.rmtree(root)


@pytest.fixture
def site():
    """Starts sentinels and the servers that they watch."""
    deployment = Deployment()
    yield deployment
    deployment.stop()


@pytest.fixture(scope="session")
def clock_library(tmp_path_factory):
    return build_library(Path(__file__).parent / "crash/shifted_clock.c", tmp_path_factory.mktemp("clock"))


@pytest.fixture
def set_clock(clock_library, tmp_path, monkeypatch):
    """Sets the offsets of the wall clock and the CPU clock of the servers that the test starts. So a TTL can end at a chosen moment."""
    with open(tmp_path / "shift", "wb", buffering=0) as file:
        file.truncate(24)
        monkeypatch.setenv("SHIFTED_CLOCK", file.name)
        monkeypatch.setenv("LD_PRELOAD", str(clock_library))
        yield lambda seconds=0, cpu_seconds=0: os.pwrite(file.fileno(), struct.pack("qqq", seconds, 0, cpu_seconds), 0)


@pytest.fixture(scope="session")
def redis_7():
    """A Redis 7.0 server for interoperability tests, shared by all tests of a worker."""
    with redis_server() as server:
        yield server


@pytest.fixture(scope="session")
def references():
    """The references that a worker has used, by module."""
    references = {}
    yield references
    for reference in references.values():
        reference.stop()


@pytest.fixture
def peer_module():
    """The module that `reference` stands for, as MODULE LIST names it. A test selects one by a parameter of this name."""
    return None


@pytest.fixture
def reference(request, references, peer_module):
    """Redis 8.8's results, live or recorded: support/reference.py."""
    if peer_module not in references:
        references[peer_module] = Reference(request.config.redis_8, request.config.getoption("record"), peer_module,
                                            trusts_recording=request.config.is_reduced)
    reference = references[peer_module]
    reference.test, reference.stale = request.path.stem.removeprefix("test_"), []
    yield reference
    assert not reference.stale, f"the recording of {reference.stale} is out of date; run: {reference.record_command}"


@pytest.fixture
def live_reference(request, reference):
    """Like `reference`, for a test that needs the server itself."""
    if not reference.program:
        pytest.skip("needs a module in BASALT_PEER_MODULES" if request.config.redis_8 else "needs Redis 8.8")
    return reference


@pytest.fixture(scope="session")
def history_program(tmp_path_factory):
    """The history checker, built once for all workers."""
    directory = tmp_path_factory.getbasetemp()
    if "PYTEST_XDIST_WORKER" in os.environ:
        directory = directory.parent
    with open(directory / "history.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        program = directory / "history"
        return program if program.exists() else history.build(directory)


@pytest.fixture
def buggy_server(monkeypatch):
    """Chooses the bug (injected_bugs.h) of the servers that the test starts from then on, and returns their binary."""
    program = os.environ.get("BASALT_INJECTED_SERVER")
    if program is None:
        pytest.skip("needs a server with injected bugs: cmake/test.sh long injected")

    def choose(bug):
        monkeypatch.setenv("BASALT_INJECTED_BUG", str(bug))
        return program
    return choose


@pytest.fixture
def seed(request):
    """BASALT_SEED if set; else new for each long run, and otherwise fixed for each case. Printed when the test fails."""
    fixed = zlib.crc32(request.node.name.encode())
    value = int(os.environ.get("BASALT_SEED") or (random.randrange(1 << 32) if request.config.long > 1 else fixed))
    request.node.user_properties.append(("seed", value))
    print(f"BASALT_SEED={value}")
    return value
