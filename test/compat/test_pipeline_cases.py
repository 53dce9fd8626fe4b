"""Short pipelines in which Basalt once differed from Redis 8.8. Most were found by pipeline_long_run.py.

Commands are separated by semicolons, and pipelines by `|`. A pipeline that starts with a digit is sent by that connection.
"""

import re

import pytest

from pipeline_generator import Command, Pipeline
from pipeline_runner import REDIS_ARGS, BasaltRunner, Configuration, RedisRunner
from support.resp import split_line

SCRIPT, SHA = """ "return redis.call('GET', KEYS[1])" """, "d3c21d0c2b9ca22f82737626a27bcaf5d288f99f"
CASES = {
    "an unknown subcommand aborts a transaction": "MULTI; CLIENT nosuch; SET a 1; EXEC",
    "an unknown subcommand is an unknown command everywhere":
        "SUBSCRIBE ch1; CONFIG nosuch; RESET; EVAL \"return redis.pcall('OBJECT', 'nosuch')\" 0; COMMAND GETKEYS OBJECT nosuch a",
    "CLIENT REPLY SKIP applies to RESET": "CLIENT REPLY SKIP; RESET; PING",
    "the first overlapping prefix is reported": "CLIENT TRACKING ON BCAST PREFIX fb PREFIX fa; CLIENT TRACKING ON BCAST PREFIX f",
    "a script with flags is refused like a write, also when it is queued":
        'CONFIG SET maxmemory 1; EVAL "#!lua\\nreturn 1" 0; MULTI; EVAL "#!lua\\nreturn 1" 0; EXEC; '
        'EVAL "#!lua flags=allow-oom\\nreturn 1" 0; EVAL "#!lua flags=no-writes\\nreturn 1" 0; EVAL "return 1" 0',
    "a script with flags runs if memory has filled up only inside MULTI":
        'MULTI; CONFIG SET maxmemory 1; EVAL "#!lua\\nreturn 1" 0; EXEC',
    "CLIENT CACHING lasts to the end of a transaction":
        "HELLO 3; MULTI; CLIENT TRACKING ON OPTIN; CLIENT CACHING YES; CLIENT CACHING NO; CLIENT TRACKINGINFO; GET a; EXEC; GET b; MSET a 1 b 1; "
        "CLIENT CACHING YES; MULTI; CLIENT TRACKINGINFO; EXEC; CLIENT TRACKINGINFO",
    "a protocol error is counted": "CONFIG SET requirepass p; RESET; MSET a 1 b 2 c 3 d 4 e 5 f 6 | AUTH p; INFO errorstats stats",
    "memory is not checked during a pause": "CONFIG SET maxmemory 1; CLIENT PAUSE 60000 WRITE; SSUBSCRIBE news",
    "RESET does not lose a large reply": "SETRANGE a 20000 x; CONFIG SET requirepass p; GET a; RESET",
    "CLIENT INFO shows a SELECT of its transaction": "MULTI; SELECT 1; CLIENT INFO; EXEC",
    "a replica does not queue a function that may write":
        "FUNCTION LOAD \"#!lua name=lib\\nredis.register_function('f', function() end)\"; REPLICAOF 127.0.0.1 1; MULTI; FCALL f 0; EXEC",
    "a script is cached when EVAL runs, not when it is routed":
        f"MULTI; SCRIPT EXISTS {SHA}; EVALSHA {SHA} 1 a; EVAL {SCRIPT} 1 b; EVALSHA {SHA} 1 c; EXEC; SCRIPT FLUSH; "
        f"WATCH a; SET a 1; MULTI; EVAL {SCRIPT} 1 b; EXEC; EVALSHA {SHA} 1 a; EVAL {SCRIPT} 1 b",
    "a retried transaction does not find the script of its first attempt":
        f"MULTI; EVALSHA {SHA} 1 a; EVAL {SCRIPT} 1 a; EVAL \"return redis.call('MGET', 'b', 'c', 'd')\" 0; EXEC",
    "a command that asks all shards counts its error inside MULTI":
        "MULTI; CLIENT TRACKING ON REDIRECT 999999; EXEC; INFO commandstats errorstats stats",
    "a transaction's reads are tracked in their order among its writes":
        "HELLO 3; CLIENT TRACKING ON; WATCH a b c; MULTI; SET a 1; GET a; GET b; SET b 1; GET b; SET b 2; GET b; EXEC; MSET a 2 b 3",
    "an attempt that is rolled back tracks and invalidates nothing": " | ".join(
        f"HELLO 3; CLIENT TRACKING ON; EVAL \"redis.call('SET', KEYS[1], {len(keys)}) redis.call('GET', KEYS[1]) redis.call('MGET', 'd', 'e', 'f')\" "
        f"{len(keys)} {' '.join(keys)}; PING; SET {keys[0]} 3" for keys in ("a", "bca")),
    "CONFIG RESETSTAT does not hide a flush from tracking":
        "HELLO 3; CLIENT TRACKING ON; MULTI; CONFIG RESETSTAT; FLUSHALL ASYNC; CONFIG RESETSTAT; FLUSHALL ASYNC; EXEC",
    "a subscriber's write is refused as a write first": "CONFIG SET min-replicas-to-write 9; SUBSCRIBE ch1; SET a 1; GET a",
    "a refused EXEC unwatches also without MULTI": "WATCH a b; EXEC now; SET a 1; MULTI; EXEC; WATCH a b; EXEC; SET b 1; MULTI; EXEC",
}


def parse(text):
    parts = (re.fullmatch(r"(\d?) ?(.*)", part.strip(), re.DOTALL).groups() for part in text.split(" | "))
    return [Pipeline(int(connection or 0), tuple(Command(tuple(split_line(line))) for line in lines.split("; "))) for connection, lines in parts]


@pytest.fixture(scope="module", params=[Configuration(1), Configuration(4, slow_shard=True)], ids=str)
def basalt(request):
    with BasaltRunner(request.param) as runner:
        yield runner
        runner.check()


@pytest.mark.parametrize("name", CASES)
def test_pipeline_matches_redis(basalt, reference, name):
    pipelines = parse(CASES[name])
    right = reference(name, pipelines, lambda redis: RedisRunner(redis).run(pipelines), REDIS_ARGS)
    assert basalt.attempt(basalt.run, pipelines) == (right, None)
