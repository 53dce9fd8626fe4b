"""ACL STATS and the metrics of users (docs/guides/OPERATING.md#usage-by-user). Redis has no counterpart."""

import re

import pytest

from support.metrics import get, metrics_text, scrape, start_with_metrics
from support.placement import client_on, keys_of, shard_of
from support.resp import encode, info_dict
from support.wait import wait_for_blocked, wait_until

DEBUG = {"enable-debug-command": "yes"}
SPIN = "local start = os.clock() repeat for i = 1, 1e4 do end until os.clock() - start > 0.03"
CONNECTED, CONNECTIONS, COMMANDS, CPU = "connected_clients", "total_connections_received", "total_commands_processed", "total_cpu_usec"
INPUT, OUTPUT = "total_net_input_bytes", "total_net_output_bytes"


def stats(admin, name, *fields):
    reply = admin("ACL", "STATS", name)
    return [reply[reply.index(field.encode()) + 1] for field in fields]


def log_in(admin, client, name, *rules):
    assert admin("ACL", "SETUSER", name, "on", "nopass", "~*", "&*", "+@all", *rules) == client("AUTH", name, "x") == "OK"
    return client


def command_usec(admin, *names):
    lines = info_dict(admin("INFO", "commandstats"))
    return sum(int(re.search(r"usec=(\d+)", lines.get(f"cmdstat_{name}", "usec=0"))[1]) for name in names)


@pytest.mark.parametrize("shards", [1, 4, 64])
def test_each_user_is_charged_for_its_own_work(new_server, shards):
    server = new_server(shards=shards)
    admin = server.client()
    shop = [log_in(admin, server.client(), "shop") for _ in range(3)]
    blog = log_in(admin, server.client(), "blog", "-flushall")
    commands = [("SET", f"k{i}", "x" * 100) for i in range(200)] + [("MSET", "a", 1, "b", 2), ("ECHO", "x")]
    for client in shop:
        client.pipeline(*commands)
    assert blog.pipeline("MULTI", "INCR n", "EXEC", ("EVAL", "redis.call('incr', 'n')", 0), "FLUSHALL")[4].code == "NOPERM"
    sent = sum(len(encode(*command)) for command in commands)
    assert stats(admin, "shop", CONNECTED, CONNECTIONS, COMMANDS, INPUT, OUTPUT) == [3, 3, 3 * 202, 3 * sent, 3 * (202 * 5 + 7)]
    assert stats(admin, "blog", CONNECTED, COMMANDS) == [1, 4]
    assert abs(stats(admin, "shop", CPU)[0] - command_usec(admin, "set", "mset", "echo")) <= 3

    shop[0].close()
    wait_until(lambda: stats(admin, "shop", CONNECTED, CONNECTIONS, COMMANDS) == [2, 3, 3 * 202])
    everyone = server.client(3)("ACL", "STATS").as_dict()
    assert list(everyone) == [b"blog", b"default", b"shop"] and everyone[b"blog"].as_dict()[COMMANDS.encode()] == 4
    assert admin.pipeline("MULTI", "ACL STATS shop", "EXEC")[2] == [admin("ACL", "STATS", "shop")]
    assert admin("ACL", "STATS", "nobody") is None and admin("ACL", "STATS", "a", "b").code == "ERR"


def test_cpu_time_includes_other_shards_and_scripts_once(new_server):
    server = new_server(shards=3, args=DEBUG)
    admin = server.client()
    admin("DEBUG", "POPULATE", 50_000)
    first, second = keys_of(1, 3)[0], keys_of(2, 3)[0]
    work = {"keys": [("KEYS", "none*")], "mget": [("MGET", *(f"key:{i}" for i in range(5000)))], "rename": [("SET", first, 1), ("RENAME", first, second)],
            "eval": [("EVAL", "for i = 1, 5000 do redis.call('incr', KEYS[1]) end", 1, first)], "exec": ["MULTI", "KEYS none*", "EXEC"],
            "exec in one phase": ["MULTI", *[("INCR", key) for key in (first, second) * 200], "EXEC"]}
    for name, commands in work.items():
        client = log_in(admin, client_on(server, 0), user := name.replace(" ", "-"))
        admin("CONFIG", "RESETSTAT")
        client.pipeline(*commands)
        expected = command_usec(admin, name.split()[0], "set", "multi")
        assert expected - 1 <= stats(admin, user, CPU)[0] <= expected + 3, name
        assert int(info_dict(admin("INFO", "stats"))["eventloop_duration_cmd_sum"]) <= expected + command_usec(admin, "config|resetstat", "acl|stats", "info") + 5


def test_an_attempt_that_is_rolled_back_is_charged_but_a_wait_is_not(new_server):
    server = new_server(shards=3)
    admin = server.client()
    client = log_in(admin, server.client(), "app")
    client.send("BLPOP", "list", 0)
    wait_for_blocked(server, 1)
    admin("EVAL", SPIN, 0)
    admin("RPUSH", "list", 1)
    client.reply()
    before = stats(admin, "app", CPU)[0]
    assert before < command_usec(admin, "eval")
    admin("CONFIG", "RESETSTAT")
    client("EVAL", SPIN + " redis.call('get', ARGV[1])", 1, keys_of(1, 3)[0], keys_of(2, 3)[0])
    assert info_dict(admin("INFO", "stats"))["script_rollbacks"] == "1"
    assert stats(admin, "app", CPU)[0] > command_usec(admin, "eval") + 10_000


def test_logins_changes_of_users_and_resets(new_server, tmp_path):
    (tmp_path / "users.acl").write_text("user default on >secret ~* &* +@all\nuser a on nopass ~* +@all\n")
    server = new_server(shards=3, args={"aclfile": tmp_path / "users.acl"})
    admin, client = server.client(), server.client()
    admin("AUTH", "secret")
    assert stats(admin, "default", CONNECTED) == [1]
    client.pipeline("AUTH a x", "GET k", "AUTH a x", "AUTH default wrong")
    log_in(admin, client, "b")("GET", "k")
    assert [stats(admin, name, CONNECTED, CONNECTIONS, COMMANDS) for name in "ab"] == [[0, 1, 4], [1, 1, 1]]
    client.pipeline("RESET", "AUTH a x")
    assert [stats(admin, name, CONNECTED, CONNECTIONS, COMMANDS) for name in "ab"] == [[1, 2, 4], [0, 1, 2]]

    assert admin.pipeline("ACL SETUSER a -get", "ACL LOAD", "ACL STATS b", "ACL SETUSER b") == ["OK", "OK", None, "OK"]
    assert [stats(admin, name, CONNECTED, CONNECTIONS, COMMANDS) for name in "ab"] == [[1, 2, 4], [0, 0, 0]]
    client("GET", "k")
    admin("CONFIG", "RESETSTAT")
    assert stats(admin, "a", CONNECTED, CONNECTIONS, COMMANDS, CPU, INPUT, OUTPUT) == [1, 0, 0, 0, 0, 0]
    client("GET", "k")
    assert admin.pipeline("ACL DELUSER a", "ACL SETUSER a") == [1, "OK"] and client.is_closed()
    assert stats(admin, "a", CONNECTED, COMMANDS, CPU) == [0, 0, 0] and stats(admin, "default", CONNECTED) == [1]


def test_a_connection_that_moves_is_counted_once(new_server):
    server = new_server(shards=3, args=DEBUG | {"priority-subnets": "127.0.0.1"})
    admin = server.client()
    client = log_in(admin, server.client(), "app")
    client_id, sent = client("CLIENT", "ID"), 1
    for shard in 0, 1, 2, 0:
        assert admin("DEBUG", "MOVE-CLIENT", client_id, shard) == "OK"
        while (sent := sent + 1) and shard_of(client) != shard:
            pass
        assert stats(admin, "app", CONNECTED, CONNECTIONS, COMMANDS) == [1, 1, sent]
    assert info_dict(admin("INFO", "clients"))["connected_priority_clients"] == "2"


def by_user(server, metric):
    return {match[1]: value for series, value in scrape(server).items() if (match := re.fullmatch(rf'basalt_user_{metric}\{{user="(.*)"\}}', series))}


def test_the_metrics_name_the_busiest_users_and_never_go_back(new_server):
    server = start_with_metrics(new_server, shards=3)
    admin = server.client()
    clients = {f"app{i}": log_in(admin, server.client(), f"app{i}") for i in range(5)}
    clients["app0"]("EVAL", SPIN, 0)
    assert "app0" not in metrics_text(server) + get(server, "/status.json")[1]
    admin("CONFIG", "SET", "metrics-users", 1)
    seen = by_user(server, "commands_total")
    assert seen.keys() == {"app0", "(others)"} and by_user(server, "connected_clients") == {"app0": 1, "(others)": 5}

    def works_until_named(name):
        clients[name]("EVAL", SPIN, 0)
        now = by_user(server, "commands_total")
        assert len(now) == 2 and all(now[user] >= seen.get(user, 0) for user in now)
        seen.update(now)
        return name in now

    for name in "app1", "app0":
        wait_until(lambda: works_until_named(name))
    assert sum(seen.values()) + 1 == sum(user[user.index(COMMANDS.encode()) + 1] for user in admin("ACL", "STATS")[1::2])
    clients["app1"].pipeline(*["PING"] * 10)
    admin("ACL", "DELUSER", "app0", "app1")
    admin("CONFIG", "SET", "metrics-users", 100)
    now = by_user(server, "commands_total")
    assert now.keys() == {"default", "app2", "app3", "app4", "(others)"} and now["(others)"] >= seen["(others)"] + 10
    admin("CONFIG", "RESETSTAT")
    assert set(by_user(server, "commands_total").values()) == {0}


def test_any_name_gives_a_series_of_its_own(new_server):
    server = start_with_metrics(new_server, {"metrics-users": 100})
    admin = server.client()
    for name in b'a"b', b"a\\b", b"a,b=c", b"a\xff", b"a%FF", b"(others)", b"x" * 99 + b"1", b"x" * 99 + b"2":
        log_in(admin, server.client(), name)
    names = by_user(server, "connected_clients").keys()
    assert len(names) == 10 and names >= {"a%22b", "a%5Cb", "a%2Cb%3Dc", "a%FF", "a%25FF", "%28others%29"} and max(map(len, names)) < 70
