"""The work of a command does not grow with the tenants.

These tests need the build of work_counter.py, so pytest runs them only if this file is named. Redis 8.8 takes about the same CPU time
with one tenant and with thousands; bench/compare/tenants.py has the timed comparison.
"""

import contextlib
import resource

import pytest

from generators.work_counter import WorkCounter

DATABASES, USERS, CLIENTS, REPETITIONS = 5000, 10_000, 5000, 200
CACHE = {"maxmemory": "1gb", "maxmemory-policy": "allkeys-lru"}


@pytest.fixture
def start(new_server, tmp_path, monkeypatch):
    """Returns a function that starts a server, and returns it with a function that measures a command."""
    def start_counting(**args):
        counter = WorkCounter(tmp_path / "work")
        monkeypatch.setenv("WORK_COUNTER", counter.environment["WORK_COUNTER"])
        server = new_server(shards=1, backend="epoll", args={"hz": 1} | args)
        client = server.client()

        def work_of(*command):
            """The basic blocks of one command and its event loop iteration. The least of several runs contains no cron tick."""
            totals = []
            for _ in range(5):
                before = counter.total
                for _ in range(REPETITIONS):
                    client(*command)
                totals.append(counter.total - before)
            assert min(totals) > 0, "this server does not count its work: build it with work_counter.py"
            return min(totals) / REPETITIONS

        return server, work_of

    return start_counting


@pytest.mark.parametrize("args, expiry", [({}, ()), (CACHE, ("EX", 100_000))])
def test_get_and_set_with_many_databases(start, args, expiry):
    server, work_of = start(databases=DATABASES, **args)
    admin, commands = server.client(), [("GET", "k1"), ("SET", "k1", "value", *expiry)]

    def fill(databases):
        for db in databases:
            admin.pipeline(("SELECT", db), *(("SET", f"k{i}", "value", *expiry) for i in range(16)))

    fill([0])
    with_one = [work_of(*command) for command in commands]
    fill(range(1, DATABASES))
    for command, work in zip(commands, with_one):
        assert work_of(*command) <= 1.1 * work, command


def test_changing_a_user_among_many_users_and_clients(start):
    """The users are in balanced trees, so the work may grow with the logarithm of their number."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    server, work_of = start(maxclients=CLIENTS + 100)
    admin, change = server.client(), ("ACL", "SETUSER", "t0", "resetpass", ">new")

    def define(numbers):
        admin.pipeline(*(("ACL", "SETUSER", f"t{n}", "on", ">password", f"~t{n}:*", "+@all") for n in numbers))

    define([0])
    with_one = work_of(*change)
    define(range(1, USERS))
    with contextlib.ExitStack() as stack:
        for n in range(1, CLIENTS + 1):
            assert stack.enter_context(contextlib.closing(server.client()))("AUTH", f"t{n}", "password") == "OK"
        assert work_of(*change) <= 2 * with_one


def test_changing_a_role_visits_only_its_own_users(start):
    server, work_of = start()
    admin, change = server.client(), ("ACL", "SETROLE", "rare", "+get")
    admin.pipeline(change, "ACL SETROLE common", "ACL SETUSER t role=rare")
    with_one = work_of(*change)
    admin.pipeline(*(("ACL", "SETUSER", f"t{n}", "role=common") for n in range(USERS)))
    assert work_of(*change) <= 3 * with_one


def test_a_key_with_many_invalidated_watchers(start):
    """A watcher is invalidated by the first change, so later writes need not visit it."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    server, work_of = start(maxclients=CLIENTS + 100)
    commands = [("WATCH", "k"), ("SET", "k", "value")]
    with_one = [work_of(*command) for command in commands]
    for _ in range(CLIENTS):
        assert server.client()("WATCH", "k") == "OK"
    for command, work in zip(commands, with_one):
        assert work_of(*command) <= 1.1 * work, command
