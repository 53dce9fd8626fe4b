"""Compares boundary and out-of-range values for every numeric argument of the data type commands with Redis."""

import pytest

from support.resp import quote

INT64 = 2**63
# Includes strings that Redis does not parse as numbers.
NUMBERS = [-INT64 - 1, -INT64, -INT64 + 1, -2**32, -2**31 - 1, -2**31, -5, -2, -1, 0, 1, 2, 5, 2**31 - 1, 2**31, 2**32 - 1, 2**32,
           INT64 - 1, INT64, 2**64, "1.5", "", "abc", " 1", "+1", "01", "-0", "1e3", "nan", "inf"]

# N is replaced. The commands in SMALL_ONLY get no large integers.
COMMANDS = {
    ("RPUSH k a b c b",): (
        "LRANGE k N -1", "LRANGE k 0 N", "LINDEX k N", "LSET k N x", "LREM k N b", "LTRIM k N -1", "LTRIM k 0 N", "LPOP k N",
        "RPOP k N", "LPOS k b RANK N", "LPOS k b COUNT N", "LPOS k b MAXLEN N", "LMPOP N k LEFT", "LMPOP 1 k LEFT COUNT N",
        "SORT k ALPHA LIMIT N 2", "SORT k ALPHA LIMIT 0 N", "MOVE k N", "COPY k k DB N"),
    ("ZADD k 1 a 2 b 3 c",): (
        "ZRANGE k N -1", "ZRANGE k 0 N", "ZRANGE k N 2 BYSCORE", "ZRANGE k -inf +inf BYSCORE LIMIT N 2", "ZRANGE k -inf +inf BYSCORE LIMIT 0 N",
        "ZRANGEBYSCORE k N +inf", "ZRANGEBYSCORE k (N +inf", "ZCOUNT k -inf N", "ZREVRANGE k N -1", "ZREMRANGEBYRANK k N -1",
        "ZREMRANGEBYSCORE k -inf N", "ZPOPMIN k N", "ZPOPMAX k N", "ZADD k N a", "ZADD k INCR N a", "ZINCRBY k N a",
        "ZINTERCARD N k", "ZINTERCARD 1 k LIMIT N", "ZUNION 1 k WEIGHTS N WITHSCORES", "ZMPOP 1 k MIN COUNT N"),
    ("SADD k 1 2 3",): ("SINTERCARD N k", "SINTERCARD 1 k LIMIT N", "SADD k N", "SISMEMBER k N", "SSCAN k 0 COUNT N"),
    ("HSET k f 10 g x",): ("HINCRBY k f N", "HINCRBYFLOAT k f N", "HINCRBY k g N", "HSCAN k 0 COUNT N"),
    ("SET k 10",): (
        "SETRANGE k N x", "SETBIT k N 1", "BITFIELD k SET u8 N 1",
        "INCRBY k N", "DECRBY k N", "INCRBYFLOAT k N", "GETRANGE k N -1", "GETRANGE k 0 N", "BITCOUNT k N -1", "BITCOUNT k 0 N BIT",
        "BITPOS k 1 N", "BITPOS k 0 0 N", "GETBIT k N", "BITFIELD k GET uN 0", "BITFIELD k INCRBY i8 0 N", "SET k v EX N", "SET k v PX N",
        "SETEX k N v", "PSETEX k N v", "GETEX k EX N", "EXPIRE k N", "PEXPIRE k N", "EXPIREAT k N", "PEXPIREAT k N"),
    ("XADD k 1-1 f a", "XADD k 2-1 f b", "XGROUP CREATE k g 0", "XREADGROUP GROUP g c STREAMS k >"): (
        "XADD k N-1 f v", "XADD k 5-+N f v", "XADD k MAXLEN N 9-1 f v", "XTRIM k MAXLEN N", "XTRIM k MAXLEN ~ N", "XTRIM k MINID N",
        "XTRIM k MAXLEN ~ 1 LIMIT N", "XRANGE k - + COUNT N", "XRANGE k N +", "XREVRANGE k N -", "XREAD COUNT N STREAMS k 0", "XREAD STREAMS k N",
        "XPENDING k g - + N", "XPENDING k g IDLE N - + 5", "XCLAIM k g d N 1-1 JUSTID", "XCLAIM k g d 0 1-1 RETRYCOUNT N JUSTID",
        "XAUTOCLAIM k g d 0 0 COUNT N JUSTID", "XSETID k N", "XDEL k N", "XACK k g N"),
    ("GEOADD k 13.361389 38.115556 Palermo 15.087269 37.502669 Catania",): (
        "GEOSEARCH k FROMLONLAT 15 37 BYRADIUS N km ASC", "GEOSEARCH k FROMLONLAT 15 37 BYBOX N 400 km ASC",
        "GEOSEARCH k FROMLONLAT N 37 BYRADIUS 9 km", "GEOSEARCH k FROMLONLAT 15 37 BYRADIUS 300 km ASC COUNT N", "GEOADD k N 38 x"),
}
SMALL_ONLY = ("SETRANGE", "SETBIT", "BITFIELD k SET", "SORT", "SSCAN", "HSCAN", "XAUTOCLAIM",
              "LSET")  # Redis 8.8 truncates this index to 32 bits


def without_idle_times(command, result):
    """Removes the idle times of pending entries, which depend on timing."""
    reply, digest = result
    if command[0] == "XCLAIM" and command[4].isdigit() and 0 < int(command[4]) < 60000 and isinstance(reply, list):
        return "claimed if it is that old", digest
    if command[0] != "XPENDING" or not isinstance(reply, list):
        return result
    if command[3] == "IDLE" and command[4].isdigit() and 0 < int(command[4]) < 60000:
        return "whichever are that old", digest
    return [[entry, consumer, deliveries] for entry, consumer, _idle_ms, deliveries in reply], digest


def cases():
    for before, templates in COMMANDS.items():
        for template in templates:
            yield from ((before, template, number) for number in NUMBERS
                        if not (template.startswith(SMALL_ONLY) and isinstance(number, int) and 9 < abs(number) <= INT64))


def run_cases(server, table):
    """A command that sets a TTL runs in one transaction with its digest, so that the key cannot expire in between."""
    commands, asked = [], []
    for before, template, number in table:
        command = tuple(word.replace("N", str(number)) if word.strip("(-+#iu15").startswith("N") else word for word in template.split())
        has_ttl = command[0] in ("SET", "SETEX", "PSETEX", "GETEX", "EXPIRE", "PEXPIRE")
        commands += ["FLUSHALL", *before, *["MULTI"] * has_ttl, command, "DEBUG DIGEST-VALUE k", *["EXEC"] * has_ttl]
        asked.append((command, has_ttl, len(commands)))
    replies = server.client(timeout=60).pipeline(*commands)
    return [f"{quote(command)}: {without_idle_times(command, replies[end - 1] if has_ttl else replies[end - 2:end])}"
            for command, has_ttl, end in asked]


@pytest.mark.parametrize("shards", [1, 3])
def test_numeric_boundaries_match_redis(new_server, reference, shards):
    table = list(cases())
    theirs = reference("cases", table, lambda redis: run_cases(redis, table))
    ours = run_cases(new_server(shards=shards, args={"enable-debug-command": "yes"}), table)
    found = [f"    Redis:  {b}\n    Basalt: {a}" for a, b in zip(ours, theirs) if a != b]
    assert not found, f"{len(found)} of {len(table)} differ:\n" + "\n".join(found)
