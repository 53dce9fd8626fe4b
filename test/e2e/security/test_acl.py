"""ACL behaviour that involves multiple connections, multiple shards or files."""

import pytest

from support.wait import wait_until
from support.resp import Error, encode

SHARDS = 4


def users_of(client):
    return [line.decode() for line in client("ACL", "LIST")]


def fields(entry):
    """One entry of ACL LOG."""
    return {name.decode(): value for name, value in zip(entry[::2], entry[1::2])}


def stats(client):
    lines = client("INFO", "stats").decode().splitlines()
    return {name: int(value) for name, _, value in (line.partition(":") for line in lines) if name.startswith("acl_")}


@pytest.fixture
def admin(new_server):
    """A connection of the default user to a server with several shards."""
    return new_server(shards=SHARDS).client()


@pytest.fixture
def acl_clients(new_server):
    """An admin connection, and one client per shard authenticated as `worker`."""
    server = new_server(shards=SHARDS)
    admin = server.client()
    assert admin("ACL", "SETUSER", "worker", "on", ">pw", "~*", "+@all") == "OK"
    workers = [server.client() for _ in range(2 * SHARDS)]
    for worker in workers:
        assert worker("AUTH", "worker", "pw") == "OK"
    return admin, workers


def test_an_acl_change_applies_to_all_shards_before_its_reply(acl_clients):
    admin, workers = acl_clients
    for iteration in range(20):
        assert admin("ACL", "SETUSER", "worker", "-set") == "OK"
        for n, worker in enumerate(workers):
            worker.send("SET", f"k{n}", "v")
        assert [worker.read().code for worker in workers] == ["NOPERM"] * len(workers)
        assert admin("ACL", "SETUSER", "worker", "+set") == "OK"
        for n, worker in enumerate(workers):
            worker.send("SET", f"k{n}", f"{iteration}")
        assert [worker.read() for worker in workers] == ["OK"] * len(workers)


def test_revoking_permission_unblocks_a_blocked_client(acl_clients):
    admin, workers = acl_clients
    for n, worker in enumerate(workers):
        worker.send("BLPOP", f"q{n}", 0)
    wait_until(lambda: f"blocked_clients:{len(workers)}".encode() in admin("INFO", "clients"))
    admin("ACL", "SETUSER", "worker", "resetkeys")
    assert [worker.read().code for worker in workers] == ["NOPERM"] * len(workers)
    assert admin("LPUSH", "q0", "x") == 1 and admin("LLEN", "q0") == 1


def test_a_deleted_user_is_disconnected_on_all_shards(acl_clients):
    admin, workers = acl_clients
    assert admin("ACL", "DELUSER", "worker", "nobody") == 1
    assert all(worker.is_closed() for worker in workers)
    assert admin("PING") == "PONG"
    assert admin("ACL", "USERS") == [b"default"]


def test_deleting_the_current_user_replies_before_closing(acl_clients):
    admin, workers = acl_clients
    workers[0].send_raw(b"ACL DELUSER worker\r\nPING\r\n")
    assert workers[0].read() == 1
    assert workers[0].is_closed()
    assert all(worker.is_closed() for worker in workers[1:])
    assert admin("PING") == "PONG"


def test_pipelined_commands_see_a_preceding_acl_change(admin):
    for n in range(10):
        replies = admin.pipeline(("ACL", "SETUSER", f"u{n}", "on", ">x", "+acl|whoami"), ("AUTH", f"u{n}", "x"),
                                 ("ACL", "WHOAMI"), ("GET", "k"), ("AUTH", "default", ""), ("ACL", "DELUSER", f"u{n}"),
                                 ("AUTH", f"u{n}", "x"), ("CONFIG", "SET", "requirepass", "y"), ("AUTH", "x"), ("AUTH", "y"),
                                 ("CONFIG", "SET", "requirepass", ""), ("AUTH", "default", "anything"))
        codes = [reply.code if isinstance(reply, Error) else reply for reply in replies]
        assert codes == ["OK", "OK", f"u{n}".encode(), "NOPERM", "OK", 1, "WRONGPASS", "OK", "WRONGPASS", "OK", "OK", "OK"]


@pytest.mark.parametrize("shards", [1, SHARDS])
def test_concurrent_acl_changes_are_not_lost(new_server, shards):
    """Mixes plain commands, transactions and password changes."""
    server = new_server(shards=shards)
    clients = [server.client() for _ in range(6)]
    for iteration in range(20):
        for n, client in enumerate(clients):
            change = encode("ACL", "SETUSER", f"u{n}", f"~{iteration}")
            before = [b"", encode("MULTI"), encode("CONFIG", "SET", "requirepass", "x" if iteration % 2 else "")][n % 3]
            client.send_raw(before + change + (encode("EXEC") if n % 3 == 1 else b""))
        for n, client in enumerate(clients):
            wanted = [["OK"], ["OK", "QUEUED", ["OK"]], ["OK", "OK"]][n % 3]
            assert [client.read() for _ in wanted] == wanted
    keys = " ".join(f"~{iteration}" for iteration in range(20))
    assert users_of(clients[1])[1:] == [f"user u{n} off sanitize-payload {keys} resetchannels -@all" for n in range(len(clients))]


def test_subscriptions_are_checked_when_a_user_with_channels_changes(new_server):
    """As in Redis 8.8, also if the user loses none of them."""
    server = new_server(shards=SHARDS)
    admin, subscriber = server.client(), server.client()
    assert admin("ACL", "SETUSER", "u", "on", ">pw", "+@all") == "OK"
    subscriber("HELLO", 3)
    subscriber.send("SUBSCRIBE", "news")
    assert list(subscriber.read())[0] == b"subscribe" and subscriber("AUTH", "u", "pw") == "OK"
    for change, receivers in (("u &a", 1), ("other on", 1), ("u -get", 0)):
        assert admin.do(f"ACL SETUSER {change}") == "OK"
        assert admin("PUBLISH", "news", "m") == receivers, change


@pytest.mark.parametrize("in_multi", [False, True])
def test_acl_log_has_the_order_of_the_pipeline(acl_clients, in_multi):
    """As in Redis 8.8, although the script runs on its key's shard after the next command has been read."""
    admin, workers = acl_clients
    assert admin("ACL", "SETUSER", "worker", "-get") == "OK"
    script = ("EVAL", "return redis.call('GET', KEYS[1])", 1, "k")
    for worker in workers:
        assert admin("ACL", "LOG", "RESET") == "OK"
        worker.pipeline(*(["MULTI", script, "EXEC"] if in_multi else [script]), "GET k")
        assert [fields(entry)["context"] for entry in admin("ACL", "LOG")] == [b"toplevel", b"lua"]


def test_acl_log_merges_all_shards(acl_clients):
    admin, workers = acl_clients
    before = stats(admin)
    assert admin("ACL", "SETUSER", "worker", "-get", "resetkeys", "~mine*") == "OK"
    assert admin("ACL", "LOG", "RESET") == "OK"
    for worker in workers:
        assert worker("GET", "mine").code == "NOPERM"
    for n, worker in enumerate(workers):
        assert worker("SET", f"yours{n % 2}", "v").code == "NOPERM"
    assert workers[3]("AUTH", "worker", "wrong").code == "WRONGPASS"
    log = [fields(entry) for entry in admin("ACL", "LOG")]
    summary = [(entry["count"], entry["reason"], entry["object"]) for entry in log]
    assert summary == [(1, b"auth", b"AUTH"), (SHARDS, b"key", b"yours1"), (SHARDS, b"key", b"yours0"),
                    (2 * SHARDS, b"command", b"get")]
    for entry in log:
        assert entry["username"] == b"worker" and entry["context"] == b"toplevel"
        assert b" user=worker " in entry["client-info"]
        assert 0 <= float(entry["age-seconds"]) < 60
        assert entry["timestamp-created"] <= entry["timestamp-last-updated"]
    assert len({entry["entry-id"] for entry in log}) == len(log)
    assert len(admin("ACL", "LOG", "2")) == 2
    after = stats(admin)
    assert {name: after[name] - before[name] for name in after} == {
        "acl_access_denied_auth": 1, "acl_access_denied_cmd": 2 * SHARDS, "acl_access_denied_key": 2 * SHARDS,
        "acl_access_denied_channel": 0, "acl_access_denied_tls_cert": 0, "acl_access_denied_db": 0}
    assert admin("CONFIG", "SET", "acllog-max-len", "1") == "OK"
    assert len(admin("ACL", "LOG")) == len(log)  # until a new entry is added
    assert admin("ACL", "LOG", "RESET") == "OK"
    assert admin("ACL", "LOG") == []


def test_clients_are_listed_and_killed_by_user(acl_clients):
    admin, workers = acl_clients
    assert admin("CLIENT", "LIST").count(b" user=worker ") == len(workers)
    assert admin("CLIENT", "KILL", "USER", "nobody") == "ERR No such user 'nobody'"
    assert admin("CLIENT", "KILL", "USER", "worker") == len(workers)
    assert all(worker.is_closed() for worker in workers)
    assert b" user=worker " not in admin("CLIENT", "LIST")


def test_secrets_are_not_logged(new_server):
    client = new_server(shards=2, args={"slowlog-log-slower-than": "0"}).client()
    client("ACL", "SETUSER", "u", "on", ">very-secret")
    client("AUTH", "u", "very-secret")
    client("AUTH", "default", "")
    assert b"very-secret" not in repr(client("SLOWLOG", "GET", "-1")).encode()


# ---- files


def test_config_rewrite_keeps_users(new_server):
    server = new_server(shards=2, start=False)
    conf = server.data_dir / "my.conf"
    conf.write_text("# mine\nuser anna on >x ~a* +get (~b* +set)\nuser default on nopass ~* &* +@all -flushdb\n")
    command = server.command
    server.command = lambda: [command()[0], str(conf), *command()[1:]]
    server.start()
    client = server.client()
    assert client("FLUSHDB").code == "NOPERM"
    assert client("ACL", "SETUSER", "anna", "nopass", "~a\"b") == "OK"
    assert client("ACL", "SETUSER", "ben", "on", "+@read") == "OK"
    users = users_of(client)
    assert users[0] == 'user anna on nopass sanitize-payload ~a* ~a"b resetchannels -@all +get (~b* resetchannels -@all +set)'
    assert client("CONFIG", "REWRITE") == "OK"
    assert conf.read_text().startswith("# mine\n")
    assert client("CONFIG", "REWRITE") == "OK"
    server.terminate()
    server.start()
    assert users_of(server.client()) == users


def test_an_aclfile_is_read_and_written(new_server):
    server = new_server(shards=2, start=False, args={"aclfile": "users.acl"})
    path = server.data_dir / "users.acl"
    path.write_text("user anna on >x ~a* +@all\n\nuser ben on nopass +ping\n")
    path.chmod(0o600)
    server.start()
    client, anna, ben = server.client(), server.client(), server.client()
    assert client("ACL", "USERS") == [b"anna", b"ben", b"default"]
    assert anna("AUTH", "anna", "x") == "OK" and ben("AUTH", "ben", "x") == "OK"
    assert client("ACL", "SETUSER", "carl", "on", "nopass", "+ping") == "OK"
    assert client("ACL", "SAVE") == "OK"
    assert path.read_text() == "".join(line + "\n" for line in users_of(client))
    assert path.stat().st_mode & 0o777 == 0o600

    path.write_text("user anna on >x ~b* +@all\nuser ben on +nosuch ~x\nuser anna\n")
    errors = client("ACL", "LOAD")
    assert "users.acl:2: Error in applying operation '+nosuch': Unknown command or category name in ACL. " in errors
    assert "Duplicate user 'anna' found on line 3. " in errors
    assert anna("SET", "a", "1") == "OK"

    path.write_text("user anna on >x ~b* +@all\n")
    assert client("ACL", "LOAD") == "OK"
    assert ben.is_closed()
    assert anna("SET", "a", "1").code == "NOPERM" and anna("SET", "b", "1") == "OK"
    assert client("ACL", "USERS") == [b"anna", b"default"]


@pytest.mark.parametrize("args, text, why", [
    ({"aclfile": "users.acl"}, None, "opening file 'users.acl': No such file or directory"),
    ({"aclfile": "users.acl"}, "user a +nosuch", "users.acl:1: Error in applying operation '+nosuch'"),
    ({"aclfile": "users.acl", "user": "a on"}, "", "Declare them in one of the two"),
    ({"user": "a on s3cret"}, None, "user 'a': rule 2 after the name: Syntax error"),
    ({"user": "a on (~x +get) <s3cret"}, None, "rule 3 after the name: The password you are trying to remove"),
])
def test_invalid_user_definitions_fail_startup(new_server, args, text, why):
    server = new_server(shards=1, start=False, args={name: value.split() for name, value in args.items()})
    if text is not None:
        (server.data_dir / "users.acl").write_text(text)
    server.start(wait=False)
    assert server.wait_for_exit() == 1
    assert why in server.log() and "s3cret" not in server.log()


def test_acl_load_requires_an_aclfile(admin):
    for word in ("LOAD", "SAVE"):
        assert "not configured to use an ACL file" in admin("ACL", word)


@pytest.mark.parametrize("shards", [1, 4])
def test_a_forbidden_sort_pattern_fails_inside_exec_without_aborting_it(new_server, shards):
    """As in Redis 8.8.0."""
    client = new_server(shards=shards).client()
    client.pipeline("ACL SETUSER u on nopass +@all ~l", "AUTH u any")
    assert client.pipeline("MULTI", "RPUSH l 1", "SORT l BY w_*", "EXEC")[2:] \
        == ["QUEUED", [1, "ERR BY option of SORT denied due to insufficient ACL permissions."]]


@pytest.mark.parametrize("change", ["ACL DELUSER first", "ACL SETUSER first resetchannels"])
def test_auth_does_not_shield_a_subscription_from_a_change_of_its_user(new_server, change):
    """Release notes of Redis 8.12, #15468. Redis 8.8 keeps such a subscription."""
    server = new_server(shards=2)
    admin, lost, kept = server.client(), server.client(3), server.client(3)
    admin.pipeline("ACL SETUSER first on nopass +@all &*", "ACL SETUSER second on nopass +@all &kept")
    for client, channel in ((lost, "lost"), (kept, "kept")):
        assert client.do("AUTH first x") == "OK"
        client.send("SUBSCRIBE", channel)
        assert client.do("AUTH second x") == "OK"
    assert admin.pipeline("ACL SETUSER first -get", "PUBLISH lost m") == ["OK", 1]
    assert admin.pipeline(change, "PUBLISH lost m", "PUBLISH kept m")[1:] == [0, 1]
    assert admin.pipeline("ACL SETUSER second resetchannels", "PUBLISH kept m") == ["OK", 0]
