"""MEMORY PREFIXES (docs/guides/CACHE.md#what-takes-the-memory). Redis has no counterpart."""

import base64
import json
import random
import re
import string
import uuid

import pytest

from support import stall
from support.cluster import create_cluster
from support.metrics import get, start_with_metrics
from support.resp import Error, Map, info_dict
from support.similar_values import TRAINED, noise, records, start_compressed, stat, write
from support.wait import wait_for_info, wait_until

DEBUG = {"enable-debug-command": "yes"}
SUMS = ("keys", "bytes", "no-ttl-bytes", "idle-bytes", "flash-bytes")


def fields(reply):
    assert not isinstance(reply, Error), reply
    pairs = reply if isinstance(reply, Map) else zip(reply[::2], reply[1::2], strict=True)
    return {name.decode(): value for name, value in pairs}


def parse(reply):
    """Also checks what holds for every report: the rows are in order, and add up to the total."""
    found = fields(reply)
    found |= {"total": fields(found["total"]), "rest": fields(found["rest"]), "groups": [fields(row) for row in found["groups"]]}
    for name in SUMS:
        assert sum(row[name] or 0 for row in [*found["groups"], found["rest"]]) == (found["total"][name] or 0)
    sizes = [row["bytes"] + (row["flash-bytes"] or 0) for row in found["groups"]]
    assert sizes == sorted(sizes, reverse=True)
    return found


def report(client, *options):
    return parse(client("MEMORY", "PREFIXES", *options))


def column(found, name="keys"):
    """By pattern; the rest is under None."""
    return {row["pattern"].decode("latin-1"): row[name] for row in found["groups"]} | ({None: found["rest"][name]} if found["rest"]["keys"] else {})


def put(client, keys, value="v"):
    keys = list(keys)
    for at in range(0, len(keys), 1000):
        assert client("MSET", *(word for key in keys[at:at + 1000] for word in (key, value))) == "OK"


def letters(rng, count=10):
    return "".join(rng.choices(string.ascii_lowercase, k=count))


def random_uuid(rng):
    return uuid.UUID(int=rng.getrandbits(128))


# pattern, or None for the rest: the nth key
CONVENTIONS = {
    "user:*:profile": lambda n, _: f"user:{n}:profile",
    "user:*:cart": lambda _, rng: f"user:{letters(rng)}:cart",
    "user:*:mail": lambda _, rng: f"user:{letters(rng, 4)}.{letters(rng)}@example.org:mail",
    "order:*:lines": lambda _, rng: f"order:{random_uuid(rng)}:lines",
    ":*:django.contrib.sessions.*": lambda _, rng: f":1:django.contrib.sessions.{letters(rng, 32)}",
    "site:1:views.page..GET.*.en-us": lambda _, rng: f"site:1:views.page..GET.{rng.randbytes(16).hex()}.en-us",
    "bull:mail:*": lambda n, _: f"bull:mail:{n}",
    "{cart}:*": lambda n, _: f"{{cart}}:{n}",
    "{*}:x": lambda n, _: f"{{{n}}}:x",
    "laravel_cache_*": lambda _, rng: f"laravel_cache_{rng.randbytes(20).hex()}",
    "f::*": lambda n, _: f"f::{n}",
    "sess-*": lambda _, rng: f"sess-{random_uuid(rng)}",
    "token:*": lambda _, rng: b"token:" + base64.b64encode(rng.randbytes(18)),
    "item*": lambda n, _: f"item{n}",
    "app2:*": lambda n, _: f"app2:{n}",
    "blob:*": lambda _, rng: b"blob:\0" + rng.randbytes(200),
    "*:lock": lambda _, rng: f"{random_uuid(rng)}:lock",
    r"a\*\[b]\?\\:*": lambda n, _: f"a*[b]?\\:{n}",
    None: lambda n, rng: [rng.randbytes(16), rng.randbytes(16).hex(), f"{n}:{n}"][n % 3],
}


def put_conventions(client, count):
    rng = random.Random(1)
    put(client, (key(n, rng) for key in CONVENTIONS.values() for n in range(count)))


@pytest.mark.axes("count")
@pytest.mark.parametrize("count", [30, 1500], ids=["all keys are sampled", "few keys are sampled"])
def test_conventions_are_found_at_any_shard_count(new_server, count):
    reports = []
    for shards in (1, 5, 64):
        client = new_server(shards=shards).client()
        put_conventions(client, count)
        reports.append(report(client, "COUNT", 1000))
    assert column(reports[0]) == dict.fromkeys(CONVENTIONS, count)
    assert reports[0] == reports[1] == reports[2]
    for pattern in filter(None, CONVENTIONS):
        assert len(client("KEYS", pattern)) >= count, pattern
    assert column(report(client, "COUNT", 2)) == {**dict(list(column(reports[0]).items())[:2]), None: (len(CONVENTIONS) - 2) * count}


def test_more_conventions_than_fit_give_the_same_groups_on_one_hash_tag(new_server):
    """The sample is on one shard, the tree overflows, and some keys are longer than what is looked at."""
    reports, rng = [], random.Random(2)
    names = [letters(rng) for _ in range(300)]
    for shards in (1, 16):
        client = new_server(shards=shards).client()
        put(client, (f"{{t}}{name}:a:b:c:d:{n}" for name in names for n in range(30)))
        put(client, [b"", b":" * 300, b"x." * 300, *(b"y" * 200 + b"%d" % n for n in range(100))])
        reports.append(report(client, "COUNT", 5000))
    assert reports[0] == reports[1] and reports[0]["total"]["keys"] == client("DBSIZE")
    assert len(reports[0]["groups"]) > 200 and reports[0]["rest"]["keys"] <= 103
    for pattern, keys in list(column(reports[0]).items())[:-1:10]:
        assert len(client("KEYS", pattern)) >= keys, pattern


@pytest.mark.not_with("flash", reason="measures the memory of values")
def test_a_few_large_keys_are_found_among_many(new_server):
    client = new_server(shards=4, args=DEBUG).client()
    assert client("DEBUG", "POPULATE", 100000) == "OK"
    for key in ("board:global", "feed:17:events", "feed:23:events"):
        client("RPUSH", key, *range(20000))
    found = report(client)
    assert column(found) == {"key:*": 100000, "feed:*:events": 2, "board:global": 1}
    assert column(found, "bytes")["board:global"] == client("MEMORY", "USAGE", "board:global")


BASE36 = string.ascii_lowercase + string.digits

# pattern: a key with a random identifier
RANDOM_NAMES = {
    ":1:django.contrib.sessions.cache*": lambda rng: ":1:django.contrib.sessions.cache" + "".join(rng.choices(BASE36, k=32)),
    "PHPREDIS_SESSION:*": lambda rng: "PHPREDIS_SESSION:" + "".join(rng.choices(BASE36, k=26)),
    "sess:*": lambda rng: b"sess:" + base64.urlsafe_b64encode(rng.randbytes(24)),
    "laravel_cache_*": lambda rng: "laravel_cache_" + "".join(rng.choices(BASE36 + string.ascii_uppercase, k=40)),
    "celery-task-meta-*": lambda rng: f"celery-task-meta-{random_uuid(rng)}",
    "rq:job:*": lambda rng: f"rq:job:{random_uuid(rng)}",
    "session:*": lambda rng: f"session:{rng.randbytes(16).hex()}",
    "page*": lambda rng: f"page{rng.randbytes(4).hex()}",
    "doc:*": lambda rng: f"doc:id{rng.randbytes(16).hex()}",
    "user:*:cart": lambda rng: f"user:{letters(rng)}:cart",
}


@pytest.mark.axes("large_count")
@pytest.mark.parametrize("large_count", [0, 60], ids=["equal sizes", "mixed sizes"])
def test_random_identifiers_make_no_groups(new_server, large_count):
    client, rng, found = new_server(shards=2).client(), random.Random(4), {}
    for pattern, key in RANDOM_NAMES.items():
        client("FLUSHALL")
        put(client, (key(rng) for _ in range(5000 - large_count)), "x" * 300)
        put(client, (key(rng) for _ in range(large_count)), "x" * 80000)
        found[pattern] = column(report(client))
    assert found == {pattern: {pattern: 5000} for pattern in RANDOM_NAMES}


def test_a_huge_key_among_identifiers_has_a_row_only_if_it_has_a_name(new_server):
    client, rng = new_server(shards=2).client(), random.Random(5)
    put(client, (RANDOM_NAMES[pattern](rng) for pattern in ("sess:*", "celery-task-meta-*") for _ in range(1000)))
    put(client, (f"sess:a-{rng.randbytes(15).hex()}" for _ in range(10)))
    put(client, ["sess:index", "queue:default", "log2024", "sess:yvAa7Qx", "sess:yvAa-7Qx", "celery-task-meta-0a1b2c3d-face-4b1d-beef-0a1b2c3d4e5f"], "x" * 50000)
    assert column(report(client)) == {"sess:*": 1012, "celery-task-meta-*": 1001, "sess:index": 1, "queue:default": 1, "log*": 1}


@pytest.mark.not_with("flash", "compress", reason="measures the memory of values")
def test_the_figures_of_a_row(client):
    assert report(client)["groups"] == [] and report(client)["total"]["keys"] == 0
    client.pipeline(("SET", "a:1", "x" * 3000), ("SET", "a:2", "x" * 1000, "EX", 1000))
    client("RESTORE", "a:3", 1000000, client("DUMP", "a:2"), "IDLETIME", 4000)
    first, second, third = (client("MEMORY", "USAGE", f"a:{n}") for n in (1, 2, 3))
    [row] = report(client)["groups"]
    assert (row["bytes"], row["no-ttl-bytes"], row["idle-bytes"]) == (first + second + third, first, third)
    assert (row["no-ttl-percent"], row["idle-percent"]) == (round(100 * first / row["bytes"]), round(100 * third / row["bytes"]))
    assert (row["pattern"], row["db"], row["keys"]) == (b"a:*", 0, 3)
    later = report(client, "IDLE", 5000)
    assert later["idle-seconds"] == 5000 and later["total"]["idle-bytes"] == 0
    assert client("OBJECT", "IDLETIME", "a:3") >= 4000


@pytest.mark.parametrize("limit", [("maxmemory", "16mb", "maxmemory-policy", "allkeys-auto"), ("db-maxmemory", "0 16mb allkeys-auto")], ids=["server", "database"])
def test_idle_keys_under_allkeys_auto(new_server, limit):
    client = new_server(shards=4).client()
    assert client("CONFIG", "SET", *limit) == "OK"
    put(client, (f"{name}:{n}" for name in ("old", "hot") for n in range(100)))
    filled = iter(range(1 << 30))

    def idle_percents():
        put(client, (f"new:{next(filled)}" for _ in range(16)), "x" * 8000)
        client("DEL", *client("KEYS", "new:*"))
        client("MGET", *(f"hot:{n}" for n in range(100)))
        return column(report(client, "IDLE", 2), "idle-percent")

    wait_until(lambda: idle_percents() == {"old:*": 100, "hot:*": 0})
    assert report(client)["total"]["idle-bytes"] == 0 and client("OBJECT", "FREQ", "old:1") == 0


def test_a_key_belongs_to_the_longest_prefix_of_the_operator(client):
    put(client, ["a", "ab", "abc", "abd", "ac", "b", "f::1", "\0*", "count"])
    found = report(client, "PREFIX", "ab", "a", "abc", "ab", "f:", "f::", "\0*", "none", "count")
    assert column(found) == {"a*": 2, "ab*": 2, "abc*": 1, "f:*": 0, "f::*": 1, "\0\\**": 1, "none*": 0, "count*": 1, None: 1}
    assert column(report(client, "COUNT", 1, "PREFIX", "", "b")) == {"*": 8, None: 1}


@pytest.mark.parametrize("options, text", [
    (["COUNT"], "syntax"), (["x"], "syntax"), (["COUNT", 0], "between 1 and"), (["IDLE", 1 << 62], "between 1 and"), (["IDLE", "x"], "integer"),
    (["PREFIX"], "1 to 256"), (["PREFIX", *range(257)], "1 to 256"), (["PREFIX", "x" * 1025], "1024 bytes")], ids=range(8))  # fmt: skip
def test_bad_arguments(new_server, options, text):
    assert text in new_server().client()("MEMORY", "PREFIXES", *options)


def put_databases(client):
    for db in (15, 2, 1):
        client("SELECT", db)
        put(client, (f"{name}:{n}" for name in ("a", "b") for n in range(db * 10)))


def test_databases(new_server):
    put_databases(client := new_server(shards=3).client())
    assert column(report(client)) == {"a:*": 10, "b:*": 10}
    assert {(row["db"], row["pattern"]): row["keys"] for row in report(client, "ALLDBS")["groups"]} == {
        (db, pattern): db * 10 for db in (1, 2, 15) for pattern in (b"a:*", b"b:*")}  # fmt: skip
    assert [(row["db"], row["keys"]) for row in report(client, "ALLDBS", "PREFIX", "a")["groups"]] == [(None, 180)]


def log_in(server, *rules):
    assert server.client()("ACL", "SETUSER", "app", "reset", "on", ">pw", "+@all", *rules) == "OK"
    client = server.client()
    assert client("AUTH", "app", "pw") == "OK"
    return client


def test_a_user_gets_only_its_databases(new_server):
    server = new_server(shards=3)
    put_databases(server.client())
    user = log_in(server, "db=1", "~*")
    assert user("MEMORY", "PREFIXES").code == "NOPERM"
    user("SELECT", 1)
    assert user("MEMORY", "PREFIXES", "COUNT", 5, "ALLDBS").code == "NOPERM"
    assert report(user, "PREFIX", "alldbs")["total"]["keys"] == 20
    user = log_in(server, "db=1", "~*", "(+memory +scan ~a:*)")
    assert {row["pattern"] for row in report(user, "ALLDBS")["groups"]} == {b"a:*"}


def test_a_user_that_may_not_scan_gets_no_names(new_server):
    assert log_in(new_server(), "~*", "-scan")("MEMORY", "PREFIXES").endswith("which also needs 'scan'")


def in_every_context(client, *options):
    command = ("MEMORY", "PREFIXES", *options)
    replies = client.pipeline(command, "MULTI", command, "EXEC", ("EVAL", "return redis.call(unpack(ARGV))", 0, *command))
    return [parse(reply) for reply in (replies[0], replies[3][0], replies[4])]


def test_hidden_keys_decide_nothing(new_server):
    server = new_server(shards=4)
    admin, user, rng = server.client(), log_in(server, "~app:*x", "%W~secret:*"), random.Random(3)
    put(admin, (f"app:{letters(rng, 2)}:{n}x" for n in range(6000)))
    before = in_every_context(user, "COUNT", 1000)
    assert before[0] == before[1] == before[2] and before[0]["total"]["keys"] == 6000
    put(admin, (f"{name}:{n}" for name in ("secret", "app:aa") for n in range(5000)), "x" * 500)
    assert in_every_context(user, "COUNT", 1000) == before
    assert column(report(user, "PREFIX", "secret:")) == {"secret:*": 0, None: 6000}


@pytest.mark.not_with("flash", reason="measures the memory of values")
def test_only_a_user_without_hidden_keys_gets_compressed_sizes(new_server):
    server, admin = start_compressed(new_server)
    user = log_in(server, "~k:*")
    plain = sum(user.pipeline(*(("MEMORY", "USAGE", f"k:{n}") for n in range(TRAINED))))

    def report_expands_nothing():  # a sweep may still be expanding values to compress them with their dictionary
        expanded = stat(admin, "compression_expanded")
        assert report(admin)["total"]["bytes"] < 0.4 * plain
        return stat(admin, "compression_expanded") == expanded
    wait_until(report_expands_nothing)
    assert report(user)["total"]["bytes"] == plain
    assert admin("CONFIG", "SET", "compression-enabled", "no") == "OK"
    write(admin, records(TRAINED))
    assert report(user)["total"]["bytes"] == plain


def test_nothing_is_read_from_flash(new_server):
    server = new_server(shards=2, args={"flash-dir": ".", "flash-size": "16mb", "maxmemory": "4mb"})
    admin, user = server.client(), log_in(server, "~k:*")
    write(admin, noise(6000))
    wait_until(lambda: report(admin)["total"]["flash-bytes"] == stat(admin, "flash_live_bytes") > 1 << 20)
    reads = stat(admin, "flash_reads")
    assert report(admin)["total"]["bytes"] < 4 << 20
    assert column(report(user), "flash-bytes") == {"k:*": None}
    assert stat(admin, "flash_reads") == reads


def test_a_cluster_node_and_a_replica_report_their_own_keys(new_server):
    nodes = create_cluster(new_server, primaries=2)
    stored = [[node("SET", f"a:{n}", 1) for n in range(100)].count("OK") for node in nodes]
    assert [column(parse(node("MEMORY", "PREFIXES"))) for node in nodes] == [{"a:*": count} for count in stored]
    assert nodes[0]("CLUSTER", "DELSLOTS", 0) == "OK"
    wait_until(lambda: nodes[0].info("cluster_state") == "fail")
    assert parse(nodes[0]("MEMORY", "PREFIXES"))["total"]["keys"] == stored[0]
    primary = new_server()
    put(primary.client(), ["a:1"])
    replica = new_server(shards=2, args={"replicaof": ["127.0.0.1", primary.port]}).client()
    wait_for_info(replica, "replication", "master_link_status", "up")
    assert column(report(replica)) == {"a:*": 1}


# ---- a report that is running ----


def progress(client):
    info = info_dict(client("INFO", "memory"))
    return int(info["prefix_reports_running"]), int(info["prefix_reports_percent"])


def start_slow_report(new_server, patterns=2000, before=(), after=()):
    """Returns a client, and a user whose report is running. Its many key patterns make that slow."""
    server = new_server(shards=2, args=DEBUG | {"busy-reply-threshold": 50})
    admin, user = server.client(), log_in(server, *(f"~*{n}x*" for n in range(patterns)), "~key:*")
    assert admin("DEBUG", "POPULATE", 60000) == "OK"
    for command in (*before, "MEMORY PREFIXES", *after):
        user.send(*command.split())
    wait_until(lambda: admin("GET", "key:1") != b"value:1" if before else progress(admin)[1] > 0)
    return admin, user


def test_progress_is_shown_and_keys_count_once_while_the_table_grows(new_server):
    admin, user = start_slow_report(new_server, 60)
    percents = []
    while (now := progress(admin))[0]:
        if now[1] not in percents:
            put(admin, (f"other:{now[1]}:{n}" for n in range(400)))
        percents.append(now[1])
    assert column(parse(user.reply())) == {"key:*": 60000}
    assert percents == sorted(percents) and len(set(percents)) > 1 and progress(admin) == (0, 0)


@pytest.mark.axes("how")
@pytest.mark.parametrize("how", ["close", "kill"])
def test_a_report_ends_with_its_connection(new_server, how):
    admin, user = start_slow_report(new_server)
    assert b"cmd=memory|prefixes" in admin("CLIENT", "LIST")
    assert user.close() is None if how == "close" else admin("CLIENT", "KILL", "USER", "app") == 1
    wait_until(lambda: progress(admin) == (0, 0))
    assert "failed_calls=1" in info_dict(admin("INFO", "commandstats"))["cmdstat_memory|prefixes"]


@pytest.mark.axes("command")
@pytest.mark.parametrize("command", ["FLUSHALL", "SWAPDB 0 1", "ACL SETUSER app resetkeys"])
def test_the_keys_vanish_during_a_report(new_server, command):
    admin, user = start_slow_report(new_server, 120 if "ACL" in command else 2000)  # for a changed user it ends, and starts again
    assert admin.do(command) == "OK"
    assert parse(user.reply())["total"]["keys"] == 0


def test_a_report_in_a_transaction_can_be_killed(new_server):
    admin, user = start_slow_report(new_server, before=["MULTI"], after=["EXEC"])
    assert admin("SCRIPT", "KILL") == "OK"
    _, _, [reply] = (user.reply() for _ in range(3))
    assert "killed" in reply and progress(admin) == (0, 0)


@pytest.mark.not_with("flash", "compress", reason="measures the memory of values")
def test_many_reports_share_the_memory_of_queries_and_evict_nothing(new_server):
    server = new_server(shards=4, args=DEBUG | stall.ARGS | {"maxmemory-policy": "allkeys-lru"})
    admin, clients = server.client(), [server.client() for _ in range(24)]
    put(admin, (f"a:{n}:{'x' * 100}" for n in range(10000)), "v" * 1000)

    def run_all():
        for client in clients:
            client.send("MEMORY", "PREFIXES")
        return [client.reply() for client in clients]

    assert [parse(reply)["total"]["keys"] for reply in run_all()] == [10000] * len(clients)
    assert admin("CONFIG", "SET", "maxmemory", int(stat(admin, "used_memory")) + 300000) == "OK"
    assert {reply.code for reply in run_all() if isinstance(reply, Error)} == {"SEARCH_OOM"}
    assert report(admin)["total"]["keys"] == 10000 and stat(admin, "evicted_keys") == 0


# ---- the metrics port; test_status_page.py has the page ----


def test_the_metrics_port_has_names_only_while_that_is_allowed(new_server):
    server = start_with_metrics(new_server, shards=2)
    admin = server.client()
    put(admin, (f"{name}:{n}" for name in ("secret", "app") for n in range(20)))

    def shown():
        return json.loads(get(server, "/status.json")[1]).get("prefixes")

    report(admin)
    assert shown() is None
    assert admin("CONFIG", "SET", "metrics-key-names", "yes") == "OK"
    report(log_in(server, "~app:*"))
    assert shown() == {"running": 0, "percent": 0}
    assert [(row["pattern"], row["bytes"]) for row in report(admin)["groups"]] == [(row["pattern"].encode(), row["bytes"]) for row in shown()["latest"]["groups"]]
    assert not re.search("secret", str(get(server, "/metrics")[1]))
    assert admin("CONFIG", "SET", "metrics-key-names", "no") == "OK" and shown() is None
    assert admin("CONFIG", "SET", "metrics-key-names", "yes") == "OK" and "latest" not in shown()
