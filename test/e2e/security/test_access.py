"""Access checks fail closed and never act on state that has since changed.

Redis 8.8 checks and runs a command in one step (server.c, processCommand). These tests stop a shard to pull the two apart.
"""

import contextlib
import socket
import struct

import pytest

from support import network, stall
from support.matrix import BACKENDS
from support.placement import client_on, keys_of
from support.resp import Client, Closed, Error, encode, info_dict
from support.stall import settle, stalled
from support.wait import wait_until

REMOTE = "192.0.2.1"


@pytest.fixture
def two_addresses():
    """Runs the test on a host that has REMOTE beside its loopback address."""
    if not network.is_available():
        pytest.skip("network namespaces need root")
    with network.Network() as net, net.router.entered():
        net.router.configure(f"address add {REMOTE} dev lo")
        yield


@pytest.mark.parametrize("backend", BACKENDS)
def test_protected_mode_judges_a_connection_that_was_reset_before_it_was_accepted(two_addresses, new_server, backend):
    server = new_server(shards=1, backend=backend, args={"bind": "*"})
    admin = server.client()
    with stalled(server, 0):
        for address in (REMOTE, "127.0.0.1"):
            with socket.create_connection((address, server.port)) as sock:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                sock.sendall(f"INCR {address}\r\n".encode())
    wait_until(lambda: admin("GET", "127.0.0.1") == b"1" and info_dict(admin("INFO"))["connected_clients"] == "1")
    assert admin("GET", REMOTE) is None
    assert info_dict(admin("INFO"))["rejected_connections"] == "1"


def test_a_remote_client_that_connects_while_the_first_password_is_set_stays_out(two_addresses, new_server):
    server = new_server(shards=2, args={"bind": "*"})
    admin, witness = client_on(server, 0), client_on(server, 0)
    with contextlib.ExitStack() as stack:
        with stalled(server, 1):
            early = [stack.enter_context(Client(server.port, host=REMOTE)) for _ in range(2)]
            admin.send("CONFIG", "SET", "requirepass", "secret")
            settle(witness)
            late = [stack.enter_context(Client(server.port, host=REMOTE)) for _ in range(4)]
            settle(witness)
        assert admin.read() == "OK"
        for remote in early + late:
            with contextlib.suppress(Closed, ConnectionError):
                assert getattr(remote("PING"), "code", None) in ("DENIED", "NOAUTH")


class Site:
    """Three shards, an administrator on shard 0, and the user `u`, who may do everything but has an ACL to check."""

    def __init__(self, server):
        self.server = server
        self.admin, self.witnesses = client_on(server, 0), [client_on(server, shard) for shard in (0, 1)]
        self.keys = [keys_of(shard, 3)[0] for shard in range(3)]
        assert self.admin.do("ACL SETUSER u on >p ~* &* +@all -lolwut") == "OK"

    def user(self, shard=1, **options):
        client = client_on(self.server, shard, **options)
        assert client.do("AUTH u p") == "OK"
        return client

    def send(self, client, *args):
        """Sends a command and lets shards 0 and 1 do what they can."""
        client.send(*args)
        settle(*self.witnesses)


@pytest.fixture
def site(new_server):
    return Site(new_server(shards=3, args=stall.ARGS))


@pytest.mark.parametrize("command, publish", (("SUBSCRIBE", "PUBLISH"), ("PSUBSCRIBE", "PUBLISH"), ("SSUBSCRIBE", "SPUBLISH")))
def test_a_subscription_in_progress_does_not_survive_its_permission(site, command, publish):
    user = site.user()
    with stalled(site.server, 2):
        site.send(user, command, "secret")
        site.send(site.admin, "ACL", "SETUSER", "u", "resetchannels")
    assert site.admin.read() == "OK"
    assert user.read() == Error("NOPERM No permissions to access a channel")
    assert site.admin(publish, "secret", "x") == 0


def revoke(site, change):
    """Sends the change, and returns a function that waits for its reply."""
    site.send(site.admin, *change.split())
    return site.admin.read


def code_of(client):
    """The code of the error that the client gets; None for another reply."""
    try:
        return getattr(client.read(), "code", None)
    except (Closed, ConnectionError):
        return "closed"


STOP_COPYING = ("ACL SETUSER u -copy", "ACL DELUSER u", "CLIENT PAUSE 100000 WRITE")


def start_copying(site, user):
    user.send_raw(encode("COPY", site.keys[1], site.keys[2], "REPLACE") * 100)


def change_count(info):
    return int(info_dict(info)["rdb_changes_since_last_save"])


@pytest.mark.parametrize("change", STOP_COPYING)
def test_commands_that_wait_for_locks_have_run_when_a_change_replies(site, change):
    """Each user sends one command, because the rest of a pipeline may wait for its turn and is then not admitted yet."""
    users = [site.user() for _ in range(20)]
    users[0]("SET", site.keys[1], "v")
    with stalled(site.server, 2):
        for user in users:
            site.send(user, "COPY", site.keys[1], site.keys[2], "REPLACE")
        await_reply = revoke(site, change)
    await_reply()
    assert change_count(site.admin("INFO", "persistence")) == 1 + len(users)


@pytest.mark.parametrize("change", STOP_COPYING)
def test_no_forbidden_command_follows_a_change_inside_a_transaction(site, change):
    user = site.user()
    user("SET", site.keys[1], "v")
    site.admin.pipeline("MULTI", change, "INFO persistence")
    with stalled(site.server, 2):
        site.admin.send("EXEC")
        for _ in range(3):  # no PING: a transaction with such a change holds all clients
            start_copying(site, user)
    inside = change_count(site.admin.read()[1])
    site.admin("MGET", *site.keys)  # waits for all that holds their locks
    assert change_count(site.admin("INFO", "persistence")) == inside


@pytest.mark.parametrize("command", ("BLPOP {2} 0", "BLPOP {2} {1} 0", "BLMOVE {2} {1} LEFT LEFT 0"))
def test_a_command_that_blocks_after_losing_its_permission_takes_nothing(site, command):
    user = site.user()
    with stalled(site.server, 2):
        site.send(user, *command.format(*site.keys).split())
        await_reply = revoke(site, "ACL SETUSER u resetkeys")
    await_reply()
    assert site.admin("RPUSH", site.keys[2], "x") == 1
    assert code_of(user) == "NOPERM"
    assert site.admin("LLEN", site.keys[2]) == 1


@pytest.mark.parametrize("is_transaction", (False, True))
@pytest.mark.parametrize("change", ("ACL SETUSER u -eval", "ACL SETUSER u -set", "ACL DELUSER u"))
def test_a_retried_script_has_the_permissions_of_its_retry(site, change, is_transaction):
    user, script = site.user(), ("EVAL", "return redis.call('SET', ARGV[1], 1)", 1, site.keys[2], site.keys[1])
    assert site.admin.do("ACL SETUSER u +@all") == "OK"  # unrestricted when it is admitted
    if is_transaction:
        assert user.pipeline("MULTI", script) == ["OK", "QUEUED"]
    with stalled(site.server, 2):
        site.send(user, *(["EXEC"] if is_transaction else script))
        await_reply = revoke(site, change)
    await_reply()
    assert code_of(user) is not None or is_transaction
    assert site.admin("GET", site.keys[1]) is None


def test_scan_does_not_continue_on_the_next_shard_after_losing_its_permission(site):
    user = site.user(0)
    site.admin("MSET", site.keys[1], 1, site.keys[2], 1)  # SCAN would skip an empty shard
    with stalled(site.server, 1):
        for client, command in ((user, "SCAN 1"), (site.admin, "ACL SETUSER u -scan")):  # the first cursor of shard 1
            client.send(*command.split())
            settle(site.witnesses[0])
    assert site.admin.read() == "OK"
    assert user.read()[1] == [site.keys[1].encode()]


def test_a_queued_migrate_sends_nothing_after_losing_its_permission(site, new_server):
    user, target = site.user(), new_server()
    site.admin("SET", "k", "secret")
    assert user.pipeline("MULTI", ("MIGRATE", "127.0.0.1", target.port, "k", 0, 30000)) == ["OK", "QUEUED"]
    assert site.admin.do("ACL SETUSER u resetkeys") == "OK"
    assert user("EXEC")[0].code == "NOPERM"
    assert (target.client()("DBSIZE"), site.admin.do("SET k other")) == (0, "OK")


def test_a_migrate_that_waits_for_another_sends_nothing_after_losing_its_permission(site, new_server):
    first, second, target = site.user(), site.user(), new_server()
    site.admin("SET", "k", "secret")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        site.send(first, "MIGRATE", *silent.getsockname(), "k", 0, 30000)
        with silent.accept()[0]:
            site.send(second, "MIGRATE", "127.0.0.1", target.port, "k", 0, 30000)
            assert site.admin.do("ACL SETUSER u -migrate") == "OK"
    assert [first.read().code, second.read().code] == ["NOPERM"] * 2
    assert (target.client()("DBSIZE"), site.admin.do("SET k other")) == (0, "OK")


def hold_key_of_shard_1(site, holder):
    """While shard 2 is stalled."""
    site.send(holder, "COPY", site.keys[1], site.keys[2])


@pytest.mark.parametrize("write", (("SET", "{}", 1), ("EVAL", "return redis.call('SET', KEYS[1], 1)", 1, "{}")))
def test_a_transaction_on_several_shards_is_allowed_or_refused_as_a_whole(site, write):
    user, holder, keys = site.user(), site.user(), site.keys[:2]
    user.pipeline("MULTI", *([str(word).replace("{}", key) for word in write] for key in keys))
    with stalled(site.server, 2):
        hold_key_of_shard_1(site, holder)
        site.send(user, "EXEC")
        await_reply = revoke(site, "ACL SETUSER u -set")
    await_reply()
    assert [reply == "OK" for reply in user.read()] in ([True, True], [False, False])
    assert site.admin("EXISTS", *keys) in (0, 2)


def test_a_transaction_that_waits_for_locks_does_not_subscribe_to_a_forbidden_channel(site):
    user, holder = site.user(), site.user()
    assert site.admin.do("ACL SETUSER u +@all") == "OK"
    user.pipeline("MULTI", "SUBSCRIBE secret", ("GET", site.keys[1]))
    with stalled(site.server, 2):
        hold_key_of_shard_1(site, holder)
        site.send(user, "EXEC")
        await_reply = revoke(site, "ACL SETUSER u resetchannels")
    await_reply()
    assert user.read()[0].code == "NOPERM"
    assert site.admin("PUBLISH", "secret", "x") == 0


@pytest.mark.parametrize("change, undo", (("ACL SETUSER u -@all", "ACL SETUSER u +@all"), ("ACL DELUSER u", "ACL SETUSER u on nopass"),
                                          ("ACL SETUSER u -config", "CONFIG SET requirepass mine")))
def test_a_user_cannot_undo_the_loss_of_its_permissions(site, change, undo):
    admin, user = client_on(site.server, 1), site.user()
    assert admin.do("ACL SETUSER u +@all") == "OK"
    with stalled(site.server, 0):
        for client, command in ((admin, change), (user, undo)):
            client.send(*command.split())
            settle(site.witnesses[1])
    assert admin.read() in ("OK", 1)
    assert code_of(user) in ("NOPERM", "closed")
    assert not [line for line in admin.do("ACL LIST") if line.startswith(b"user u ") and (b"nopass" in line or line.endswith(b"+@all"))]
    assert site.server.client()("PING") == "PONG"


def test_a_user_that_deletes_itself_in_a_transaction_runs_nothing_more(site):
    assert site.user().pipeline("MULTI", "ACL DELUSER u", "SET k v", "EXEC")[-1][1].code == "NOPERM"
    assert site.admin("GET", "k") is None


def test_a_later_login_does_not_apply_to_a_transaction_in_flight(site):
    assert site.admin.do("ACL SETUSER nobody on nopass") == "OK"
    replies = site.user().pipeline("MULTI", ("SET", site.keys[0], 1), ("RENAME", site.keys[0], site.keys[2]), "EXEC", "AUTH nobody x")
    assert replies[3:] == [["OK", "OK"], "OK"]


def test_a_change_inside_a_transaction_does_not_overtake_one_in_flight(new_server):
    """With one shard, the first CONFIG SET is still in the inbox when EXEC runs."""
    server = new_server(shards=1)
    first, second = server.client(), server.client()
    assert second.pipeline("MULTI", "CONFIG SET list-max-listpack-size 2", "CONFIG SET requirepass new")[0] == "OK"
    with stalled(server, 0):
        first.send("CONFIG", "SET", "list-max-listpack-size", 100, "requirepass", "old")
        second.send_raw(b"EXEC\r\nRESET\r\nAUTH new\r\n")
    assert [first.read(), second.read(), second.read(), second.read()] == ["OK", ["OK", "OK"], "RESET", "OK"]
    if second.do("CONFIG GET list-max-listpack-size")[1] == b"2":
        assert second.pipeline("RPUSH l a b c", "OBJECT ENCODING l") == [3, b"quicklist"]


def test_a_change_of_a_listener_is_not_overtaken_by_a_later_change(site):
    """`bind` is changed on shard 0's own thread, in a round that waits for all shards."""
    other, user = client_on(site.server, 0), site.user()
    with stalled(site.server, 2):
        site.send(site.admin, "CONFIG", "SET", "bind", "127.0.0.1", "availability-zone", "first")
        site.send(other, "CONFIG", "SET", "availability-zone", "second")
    assert [site.admin.read(), other.read()] == ["OK", "OK"]
    assert user("HELLO")[-1] == b"second"  # from the copy of its shard
