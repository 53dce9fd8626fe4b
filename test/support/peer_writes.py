"""Writes that Redis 8.8 or Valkey 9.1 rewrite, or keep in an unusual form, when they append them to the AOF."""

from support.resp import Error
from support.wait import wait_until

TTL_SECONDS = 2_000_000_000
EXPIRY_MS = 8_000_000_000_000
HASH = "HSET {k} a 1 b 2 c 3; "
TTL_HASH = HASH + "HPEXPIREAT {k} {t} FIELDS 1 a; "
EXPIRED_FIELD = HASH + "HPEXPIRE {k} 1 FIELDS 1 a; until-expired HTTL {k} FIELDS 1 a; "
STREAM = "XADD {k} 1 f v; XADD {k} 2 f v; XADD {k} 3 f v; XGROUP CREATE {k} g 0; "
PENDING = STREAM + "XREADGROUP GROUP g c COUNT 2 STREAMS {k} >; "

# One scenario per entry, each with its own key.
COMMON = [
    "SET {k} a; SET {k} b IFEQ a GET",
    "SET {k} a PXAT {t}; SET {k} b IFEQ a KEEPTTL",
    "SET {k} a; SET {k} b IFEQ a EX {s}",
    "SET {k} a; SET {k} b GET PXAT {t} IFEQ a",
    "SET {k} a; SET {k} b PXAT 1",
    "SET {k} a PX 1; until-expired TTL {k}; RPUSH {k} a",
    "SET {k} a; GETEX {k} EX {s}; PEXPIREAT {k} {t} XX GT",
    "SET {k} 1; INCRBYFLOAT {k} 0.5; SETEX {k}x {s} v; GETSET {k}x w; GETDEL {k}x",
    "MSETEX 2 {k} a {k}x b NX EX {s}",
    "SET {k} a; MSETEX 1 {k} b PXAT {t} XX; MSETEX 1 {k} c KEEPTTL",
    "SET {k} a; MSETEX 2 {k} b {k}x c PXAT 1",
    "MSETEX 1 {k} b PXAT 1; RPUSH {k} a",
    "SADD {k} a b c; SPOP {k} 3",
    "SADD {k} a b c d e; SPOP {k} 2; SPOP {k}",
    "RPUSH {k} a b c d; BLMOVE {k} {k}x LEFT RIGHT 0; BLMPOP 0 1 {k} LEFT COUNT 2",
    "ZADD {k} 1 a 2 b 3 c; BZMPOP 0 1 {k} MIN COUNT 2",
    "PFADD {k} a b; PFCOUNT {k}; PUBLISH channel message",
    TTL_HASH + "HINCRBYFLOAT {k} a 0.5; HINCRBYFLOAT {k} b 0.5",
    TTL_HASH + "HINCRBY {k} a 5; HINCRBY {k} b 5; HSETNX {k} d 4",
    EXPIRED_FIELD + "HINCRBY {k} a 5",
    EXPIRED_FIELD + "HINCRBYFLOAT {k} a 0.5",
    EXPIRED_FIELD + "HSETNX {k} a 5",
    EXPIRED_FIELD + "HSETEX {k} FNX FIELDS 1 a 5",
    *(TTL_HASH + "HEXPIRE {k} {s} " + condition + " FIELDS 3 a b none" for condition in ("NX", "XX", "LT")),
    HASH + "HEXPIRE {k} {s} FIELDS 1 a; HPEXPIREAT {k} {t} GT FIELDS 2 a b; HEXPIRE {k} 0 FIELDS 1 c",
    HASH + "HSETEX {k} FNX EX {s} FIELDS 1 d 4; HSETEX {k} FXX KEEPTTL FIELDS 1 d 5; HSETEX {k} PXAT 1 FIELDS 1 a 1",
    TTL_HASH + "HGETEX {k} EX {s} FIELDS 2 b none; HGETEX {k} PERSIST FIELDS 3 a c none",
    HASH + "HGETDEL {k} FIELDS 2 a none",
    HASH + "HPEXPIRE {k} 1 FIELDS 3 a b c; DEBUG SET-ACTIVE-EXPIRE 1; until-expired TTL {k}; SADD {k} a",
    STREAM + "XADD {k} MAXLEN ~ 1 LIMIT 500 * f v",
    STREAM + "XTRIM {k} MINID ~ 9 LIMIT 500",
    STREAM + "XREADGROUP GROUP g c NOACK STREAMS {k} >",
    PENDING + "XDEL {k} 1; XAUTOCLAIM {k} g d 0 0",
    PENDING + "XCLAIM {k} g d 0 1 JUSTID; XACK {k} g 2",
]
REDIS = [
    "SET {k} a; SET {k} b IFNE x GET; SET {k} c IFDNE 0000000000000000",
    "SET {k} a IFNE x; SET {k}x a IFDNE 0000000000000000",
    "SET {k} ''; SET {k} b IFDEQ 2d06800538d394c2",
    "SET {k} a; DELEX {k} IFEQ a; RPUSH {k}x a; DELEX {k}x",
    "INCREX {k} EX {s}; INCREX {k}; INCREX {k}x EX {s}; INCREX {k}x PERSIST; INCREX {k}y; INCREX {k}y PXAT 1",
    "MSETEX 1 {k} a EX {s} NX",
    "HSETEX {k} FIELDS 1 a 1 PXAT {t}",
    "HSETEX {k} FIELDS 2 EX 1 FIELDS 2 EX {s} FNX; HSETEX {k} FXX FIELDS 1 EX 3 KEEPTTL",
    HASH + "HEXPIRE {k} {s} FIELDS 1 a NX; HPEXPIREAT {k} {t} FIELDS 1 a GT",
    TTL_HASH + "HEXPIRE {k} {s} FIELDS 3 a b none NX",
    TTL_HASH + "HGETEX {k} FIELDS 1 b EX {s}; HGETEX {k} FIELDS 1 a PERSIST",
    "XADD {k} IDMP p i * f v; XADD {k} IDMP p i * f v; XADD {k} * f w",
    "XADD {k} IDMPAUTO p * a 1 b 2; XADD {k} IDMPAUTO p * b 2 a 1; XADD {k} * f w",
    STREAM + "XCFGSET {k} IDMP-DURATION 50 IDMP-MAXSIZE 7; XIDMPRECORD {k} p i 1-0",
    PENDING + "XREADGROUP GROUP g d STREAMS {k} 0",
    PENDING + "XREADGROUP GROUP g d CLAIM 0 STREAMS {k} >",
    *(PENDING + command for policy in ("KEEPREF", "DELREF", "ACKED") for command in (
        "XACK {k} g 1; XDELEX {k} " + policy + " IDS 2 1 2",
        "XACKDEL {k} g IDS 2 1 3 " + policy,
        "XACK {k} g 1; XTRIM {k} MAXLEN ~ 0 " + policy,
        "XACK {k} g 1; XADD {k} " + policy + " MAXLEN 1 * f v")),
    *(PENDING + "XNACK {k} g " + mode + " IDS 1 1" for mode in ("SILENT", "FAIL", "FATAL")),
    PENDING + "XNACK {k} g FAIL IDS 1 3 RETRYCOUNT 5 FORCE",
    PENDING + "XNACK {k} g FAIL FORCE RETRYCOUNT 5 IDS 1 3",
    *("MSET {k}a abc {k}b xy; BITOP " + op + " {k} {k}a {k}b" for op in ("DIFF", "DIFF1", "ANDOR", "ONE")),
    *("ZADD {k}a 5 m 6 n; ZADD {k}b 7 m; " + op + " {k} 2 {k}a {k}b WEIGHTS 2 3 AGGREGATE COUNT"
      for op in ("ZUNIONSTORE", "ZINTERSTORE")),
]
VALKEY = [
    "SET {k} a; DELIFEQ {k} a",
    "HSETEX {k} NX FIELDS 1 a 1; HSETEX {k} XX PXAT {t} FIELDS 1 b 2; HSETEX {k} XX FXX KEEPTTL FIELDS 1 b 3",
    EXPIRED_FIELD + "HSETEX {k} KEEPTTL FIELDS 1 a 5",
]


def run_scenarios(client, scenarios):
    """Runs them with active expiry off; every command must succeed. `until-expired` polls a TTL command."""
    for number, scenario in enumerate(scenarios):
        assert client("DEBUG", "SET-ACTIVE-EXPIRE", 0) == "OK"
        for line in scenario.format(k=f"key{number}", s=TTL_SECONDS, t=EXPIRY_MS).split("; "):
            if line.startswith("until-expired "):
                wait_until(lambda: client.do(line.split(" ", 1)[1]) in (-2, [-2]))
            else:
                reply = client.do(line)
                assert not isinstance(reply, Error), f"{line}: {reply}"
