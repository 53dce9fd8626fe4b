"""The log and health name a wait at the gate that makes no progress. Redis 8.8.0 has no such report, but it answers PING
during FAILOVER and CLIENT PAUSE WRITE, so a stall must not change that reply.

Each incident is a generator: it causes the stall, yields the server, and then applies the remedy.
"""

import random
import signal
import socket

import pytest

from support.failpoints import failpoint_program
from support.metrics import get, start_with_metrics
from support.replication import info
from support.similar_values import LIMIT, ON, OVERFULL, TRAINED, records, stat, write
from support.stall import thread_stalled
from support.wait import suspend, wait_for_info, wait_until

NOISE = random.Random(0).randbytes(10_000)
FLASH = {"maxmemory": "2mb", "flash-dir": ".", "flash-size": "32mb"}
FILL = "for i = 1, 600 do redis.call('SET', i, ARGV[1]) end"


def start(new_server, args=None):
    server = start_with_metrics(new_server, {"enable-debug-command": "yes", "disk-stall-timeout": 0} | (args or {}),
                                program=failpoint_program(), shards=1)
    return server, server.client()


def bad_disk(args, point, *commands, action="hang"):
    def incident(new_server):
        server, client = start(new_server, args)
        assert client("DEBUG", "FAILPOINT", point, action) == "OK"
        writer = server.client()
        for command in commands:
            writer.send(*command)
        yield server
        assert client("DEBUG", "FAILPOINT", point, "off") == "OK"
    return incident


def stopped_replica(command):
    def incident(new_server):
        server, client = start(new_server, {"shutdown-timeout": 600})
        replica = new_server(args={"replicaof": ["127.0.0.1", server.port]})
        wait_until(lambda: client.pipeline("SET a 1", "WAIT 1 100")[1] == 1)
        suspend(replica.process)
        assert client("SET", "a", 2) == "OK"
        server.client().send(command)
        yield server
        assert client(command, "ABORT") == "OK"
        replica.process.send_signal(signal.SIGCONT)
    return incident


def hung_load(new_server):
    server, client = start(new_server, FLASH | {"maxmemory": 0})
    client.pipeline(("EVAL", FILL, 0, NOISE), "SAVE", "FLUSHDB SYNC", "CONFIG SET maxmemory 2mb", "DEBUG FAILPOINT direct_write hang")
    server.client().send("DEBUG", "RELOAD", "NOSAVE")
    yield server
    assert client("DEBUG", "FAILPOINT", "direct_write", "off") == "OK"


def silent_target(new_server):
    server, client = start(new_server)
    with socket.create_server(("127.0.0.1", 0)) as target:
        assert client("SET", "a", 1) == "OK"
        client.send("MIGRATE", *target.getsockname(), "a", 0, 600_000)
        yield server


INCIDENTS = {  # by stall_reason: the incident, health_status, and a part of the reply of /readyz
    "flash": (bad_disk(FLASH, "direct_write", ("EVAL", FILL, 0, NOISE)), "writes-stuck", "values to move to flash"),
    "flash-load": (hung_load, "loading", "loaded values to move to flash"),
    "role-change": (stopped_replica("FAILOVER"), "writes-stuck", "a failover"),
    "final-sync": (stopped_replica("SHUTDOWN"), "shutting-down", "shutting down"),
    "migration": (silent_target, "ok", "ready"),
}


@pytest.mark.fails_with_many_shards("the flash tier needs RAM and regions for each shard")
def test_a_stall_is_named_until_it_ends_but_a_pause_or_a_slow_disk_is_not(new_server):
    """The incidents overlap, because each takes seconds to show. Those that must not show begin first."""
    paused, pauser = start(new_server)
    assert pauser("CLIENT", "PAUSE", 600_000, "WRITE") == "OK"
    paused.client().send("SET", "a", 1)
    slow_disk = bad_disk(FLASH, "direct_write", ("EVAL", FILL, 0, NOISE), action="delay=800")(new_server)
    slow = next(slow_disk)
    runs = {reason: incident(new_server) for reason, (incident, _, _) in INCIDENTS.items()}
    servers = {reason: next(run) for reason, run in runs.items()}
    for reason, (_, status, text) in INCIDENTS.items():
        server, client = servers[reason], servers[reason].client()
        wait_until(lambda: "writes are stalled" in server.log())
        wait_until(lambda: (info(client, "stall_reason"), info(client, "health_status")) == (reason, status))
        wait_until(lambda: text in get(server, "/readyz")[1])
        assert status == "loading" or client("PING") == "PONG"
        next(runs[reason], None)
        wait_for_info(client, "server", "health_status", "ok")
        assert client("SET", "a", 3) == "OK"
        wait_until(lambda: f"The stall of writes has ended ({reason})" in server.log() and info(client, "stall_reason") == "none")
    for server in paused, slow:
        assert "stalled" not in server.log() and get(server, "/readyz")[0] == 200
    next(slow_disk, None)


@pytest.mark.fails_with_many_shards("the flash tier needs RAM and regions for each shard")
@pytest.mark.slow
def test_a_load_that_waits_for_a_dictionary_is_not_stalled(new_server):
    """The training only needs CPU time. It waits for as long as two loads on a hung flash device take to stall."""
    server, client = start(new_server, ON)
    with thread_stalled(server, "basalt-train"):
        write(client, records(OVERFULL))
        assert client.pipeline("SAVE", "FLUSHDB SYNC", f"CONFIG SET maxmemory {LIMIT}") == ["OK"] * 3
        write(client, records(TRAINED))  # its sample fills up
        client.send("DEBUG", "RELOAD", "NOSAVE")
        observer = server.client()
        wait_until(lambda: stat(observer, "loading") == 1 and stat(observer, "used_memory") > LIMIT)
        for _ in range(2):
            hung = hung_load(new_server)
            control = next(hung)
            wait_until(lambda: "writes are stalled" in control.log())
            next(hung, None)
        assert (info(observer, "stall_reason"), stat(observer, "loading")) == ("none", 1)
    assert client.read() == "OK" and client("DBSIZE") == OVERFULL
    assert "stalled" not in server.log()
