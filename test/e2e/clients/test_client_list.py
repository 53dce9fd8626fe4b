"""CLIENT LIST, CLIENT INFO and per-connection settings."""

import pytest

from support.resp import Status, Verbatim
from support.wait import wait_until

FIELDS = ("id addr laddr fd name age idle flags db sub psub ssub multi watch qbuf qbuf-free argv-mem multi-mem rbs rbp "
          "obl oll omem omem-shared omem-unshared tot-mem events cmd user redir resp lib-name lib-ver io-thread tot-net-in tot-net-out tot-cmds "
          "read-events avg-pipeline-len-sum avg-pipeline-len-cnt").split()


def rows(text):
    return [dict(pair.split("=", 1) for pair in line.split(" ")) for line in bytes(text).decode().splitlines()]


def test_client_ids_are_unique_and_increasing(server):
    clients = [server.client() for _ in range(20)]
    ids = [c("CLIENT", "ID") for c in clients]
    assert ids == sorted(ids) and len(set(ids)) == len(ids)
    assert [c("CLIENT", "ID") for c in clients] == ids


def test_list_shows_all_shards_in_connection_order(server):
    clients = [server.client() for _ in range(20)]
    ids = [c("CLIENT", "ID") for c in clients]
    listed = rows(clients[3]("CLIENT", "LIST"))
    assert [int(row["id"]) for row in listed if int(row["id"]) in ids] == ids
    assert {row["addr"] for row in listed} >= {c.address() for c in clients}
    assert len({row["io-thread"] for row in listed}) == min(server.shards, 20)


def test_list_by_id_shows_each_open_connection_once_in_connection_order(server):
    clients = [server.client() for _ in range(6)]
    ids = [c("CLIENT", "ID") for c in clients]
    asked = [ids[4], ids[1], 10**12, ids[4], -1, ids[2]]
    assert [int(row["id"]) for row in rows(clients[0]("CLIENT", "LIST", "ID", *asked))] == [ids[1], ids[2], ids[4]]
    listed = rows(clients[0]("CLIENT", "LIST", "ID", *asked, "NOT-ID", ids[5], ids[2]))
    assert [int(row["id"]) for row in listed] == [ids[1], ids[4]]


def test_field_order(server):
    client = server.client()
    text = bytes(client("CLIENT", "INFO")).decode()
    assert text.endswith("\n") and text.count("\n") == 1
    assert [pair.split("=")[0] for pair in text.split()] == FIELDS


def test_fields_in_a_transaction(server):
    client, control = server.client(3), server.client()
    number = client("CLIENT", "ID")
    for line in ("CLIENT TRACKING ON BCAST", "MULTI", "GET a", "GET", "GET b"):
        client.do(line)
    (row,) = rows(control("CLIENT", "LIST", "ID", number))
    assert (row["flags"], row["multi"], row["cmd"]) == ("xtB", "1", "get")
    client("NOSUCH")
    assert b" cmd=NULL " in control("CLIENT", "LIST", "ID", number)


@pytest.mark.smoke
def test_fields_reflect_the_connection_state(server):
    client = server.client()
    client("SELECT", "3")
    client("CLIENT", "SETNAME", "me")
    client("CLIENT", "SETINFO", "LIB-NAME", "lib(x)")
    client("CLIENT", "SETINFO", "lib-ver", "1.2")
    client("CLIENT", "NO-EVICT", "on")
    client("CLIENT", "NO-TOUCH", "on")
    row = rows(client("CLIENT", "LIST", "ID", client("CLIENT", "ID")))[0]
    assert (row["addr"], row["laddr"]) == (client.address(), f"127.0.0.1:{client.sock.getpeername()[1]}")
    assert (row["name"], row["lib-name"], row["lib-ver"], row["db"]) == ("me", "lib(x)", "1.2", "3")
    assert (row["flags"], row["cmd"], row["resp"], row["user"]) == ("eT", "client|list", "2", "default")
    assert int(row["tot-cmds"]) == 7
    assert int(row["tot-net-in"]) > 100 and int(row["tot-net-out"]) > 6 * 5
    assert int(row["tot-mem"]) > 0


def test_fields_report_query_buffer_usage(server):
    client, other = server.client(), server.client()
    number = other("CLIENT", "ID")
    assert rows(client("CLIENT", "LIST"))[-2]["qbuf"] == "26"  # the command itself
    assert rows(client("CLIENT", "INFO"))[0]["qbuf"] == "26"
    assert rows(client("CLIENT", "LIST", "ID", number))[0]["qbuf"] == "0"
    other.send_raw(b"*2\r\n$4\r\nECHO\r\n$5000\r\n" + b"x" * 3000)
    wait_until(lambda: rows(client("CLIENT", "LIST", "ID", number))[0]["qbuf"] == "3000")  # parsed arguments count in argv-mem
    row = rows(client("CLIENT", "LIST", "ID", number))[0]
    assert int(row["argv-mem"]) >= 21 and int(row["tot-mem"]) > 3000


def test_cmd_field_shows_the_full_command_name(server):
    one, two = server.client(), server.client()
    one("CONFIG", "GET", "port")
    assert rows(two("CLIENT", "LIST", "ID", one("CLIENT", "ID")))[0]["cmd"] == "client|id"
    one("SET", "k", "v")
    assert rows(two("CLIENT", "LIST", "ID", "1", two("CLIENT", "ID")))[-1]["cmd"] == "client|list"


def test_a_client_on_a_unix_socket_shows_its_path(server):
    client = server.client(unix=True)
    row = rows(client("CLIENT", "INFO"))[0]
    assert (row["addr"], row["flags"]) == (f"{server.unix_path}:0", "U")


def test_resp3_gives_lists_as_verbatim_text(server):
    client = server.client(3)
    assert isinstance(client("CLIENT", "LIST"), Verbatim)
    assert rows(client("CLIENT", "INFO"))[0]["resp"] == "3"


@pytest.mark.smoke
def test_list_filters_by_id_and_type(server):
    clients = [server.client() for _ in range(9)]
    ids = [c("CLIENT", "ID") for c in clients]
    wanted = [ids[7], ids[2], 1 << 60]
    assert [int(r["id"]) for r in rows(clients[0]("CLIENT", "LIST", "ID", *wanted))] == [ids[2], ids[7]]
    assert len(rows(clients[0]("CLIENT", "LIST", "TYPE", "Normal"))) >= 9
    for kind in ("replica", "slave", "master", "pubsub"):
        assert clients[0]("CLIENT", "LIST", "TYPE", kind) == b""


def test_a_closed_connection_leaves_the_list(server):
    one, two = server.client(), server.client()
    number = one("CLIENT", "ID")
    one.close()
    wait_until(lambda: two("CLIENT", "LIST", "ID", number) == b"")


def test_help_lists_subcommands(server):
    lines = server.client()("CLIENT", "HELP")
    assert lines[0] == "CLIENT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"
    assert lines[-2:] == ["HELP", "    Print this help."] or lines[-2] == "HELP"


def test_touch_overrides_no_touch(server):
    client = server.client()
    client("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu", "lfu-log-factor", "0")
    client("SET", "k", "v")
    client("CLIENT", "NO-TOUCH", "on")
    client("GET", "k")
    assert client("OBJECT", "FREQ", "k") == 5
    assert client("TOUCH", "k", "other") == 1
    assert client("OBJECT", "FREQ", "k") == 6
    client("CONFIG", "SET", "maxmemory-policy", "noeviction", "lfu-log-factor", "10")


def test_replies_can_be_turned_off_and_on(server):
    client = server.client()
    client.send("CLIENT", "REPLY", "OFF")
    for i in range(10):
        client.send("SET", f"k{i}", i)
    client.send("NOSUCHCOMMAND")
    client.send("CLIENT", "REPLY", "SKIP")
    client.send("CLIENT", "REPLY", "ON")
    assert client.reply() == Status("OK")
    assert client("MGET", *[f"k{i}" for i in range(10)]) == [b"%d" % i for i in range(10)]


def test_one_reply_can_be_skipped(server):
    client = server.client()
    client.send("CLIENT", "REPLY", "SKIP")
    client.send("SET", "a", "1")
    assert client("SET", "b", "2") == "OK"
    client.send("CLIENT", "REPLY", "SKIP")
    client.send("NOSUCHCOMMAND")
    assert client("MGET", "a", "b") == [b"1", b"2"]
    assert client("PING") == "PONG"


def test_replies_are_skipped_in_the_middle_of_a_pipeline(server):
    client = server.client()
    for i in range(20):
        client.send("SET", f"k{i}", i)
    client.send("CLIENT", "REPLY", "SKIP")
    client.send("MGET", "k0", "k1", "k2")
    client.send("MGET", "k3", "k4")
    client.send("CLIENT", "REPLY", "OFF")
    client.send("MGET", "k5", "k6")
    client.send("CLIENT", "REPLY", "ON")
    assert [client.reply() for _ in range(20)] == ["OK"] * 20
    assert client.reply() == [b"3", b"4"]
    assert client.reply() == Status("OK")
    assert client("PING") == Status("PONG")


@pytest.mark.smoke
def test_reset_clears_client_settings(server):
    client = server.client(3)
    client("SELECT", "5")
    client("CLIENT", "SETNAME", "x")
    client("CLIENT", "NO-TOUCH", "on")
    assert client("RESET") == Status("RESET")
    row = rows(client("CLIENT", "INFO"))[0]
    assert (row["db"], row["name"], row["resp"], row["flags"]) == ("0", "", "2", "N")


def test_repeated_id_filters_add_up(server):
    """As in Valkey 9.2."""
    clients = [server.client() for _ in range(4)]
    a, b, c, d = (client("CLIENT", "ID") for client in clients)
    listed = clients[0].do(f"CLIENT LIST ID {d} {a} NOT-ID {a} ID {b} {c} {a} NOT-ID {c}")
    assert sorted(int(line.split()[0][3:]) for line in listed.splitlines()) == sorted([b, d])
