"""The filters of CLIENT LIST and KILL, and CLIENT CAPA, as in Valkey 9.1.0; the counters of CLIENT LIST, as in Redis 8.8.0."""

import re

import pytest

from support.resp import info_dict
from support.wait import wait_for_info, wait_until


@pytest.fixture
def own(new_server):
    return new_server(shards=3)


def fields(line):
    return dict(field.split("=", 1) for field in line.decode().split())


def listed(client, filters):
    return {int(found) for found in re.findall(rb"^id=(\d+)", client.do(f"CLIENT LIST {filters}"), re.MULTILINE)}


def test_each_filter_and_its_negation(own):
    admin, other, odd = own.client(), own.client(), own.client(resp=3)
    assert admin.do("ACL SETUSER u on nopass +@all &*") == "OK"
    odd.pipeline("AUTH u x", "CLIENT SETNAME odd", "CLIENT SETINFO LIB-NAME lib", "CLIENT SETINFO LIB-VER 1", "SELECT 2",
                 "CLIENT NO-TOUCH ON", "CLIENT CAPA unknown redirect")
    address = fields(odd.do("CLIENT INFO"))["addr"]
    admin_id, other_id, odd_id = (client("CLIENT", "ID") for client in (admin, other, odd))
    odd.send("SUBSCRIBE", "c")
    odd.read()
    wait_until(lambda: listed(admin, "") == {admin_id, other_id, odd_id})
    for condition in ("USER u", "NAME odd", "LIB-NAME lib", "LIB-VER 1", "DB 2", "FLAGS TP", "CAPA r", "TYPE pubsub",
                      f"ADDR {address}", f"ID 99999 {odd_id}"):
        assert listed(admin, condition) == {odd_id}, condition
        assert listed(admin, f"not-{condition} SKIPME yes") == {other_id}, condition
    for condition in ("IP 127.0.0.1", f"LADDR 127.0.0.1:{own.port}"):
        assert len(listed(admin, condition)) == 3 and not listed(admin, f"NOT-{condition}")
    for condition in ("IP 127.0.0", "FLAGS Tx", "TYPE primary", "IDLE 100000", "MAXAGE 100000", "NAME odd DB 0", 'NAME ""'):
        assert not listed(admin, condition) and admin.do(f"CLIENT KILL {condition}") == 0, condition
    wait_until(lambda: listed(admin, "IDLE 1 MAXAGE 1 FLAGS N SKIPME yes") == {other_id})
    assert admin.do("CLIENT KILL NOT-NAME odd") == 1 and other.is_closed()
    assert admin.do(f"CLIENT KILL ID {admin_id} {odd_id} DB 2") == 1 and odd.is_closed()


@pytest.mark.parametrize("filters, error", [
    ("IDLE 0", "idle should be greater than 0"),
    ("IDLE x", "idle is not an integer or out of range"),
    ("NOT-IDLE 1", "syntax error"),
    ("NOT-ID 0", "client-id should be greater than 0"),
    ("DB 99", "DB number should be between 0 and 15"),
    ("NOT-DB x", "NOT-DB is not an integer or out of range"),
    ("FLAGS z", "Unknown flags found in the provided filter: z"),
    ("NOT-CAPA z", "Unknown capa found in the NOT-CAPA filter: z"),
    ("NAME a DB", "syntax error"),
])
def test_invalid_filters(server, filters, error):
    assert server.client().pipeline(f"CLIENT LIST {filters}", f"CLIENT KILL {filters}") == [f"ERR {error}"] * 2


def test_a_replica_redirects_clients_that_can_follow(own):
    client, waiter, plain = own.client(), own.client(), own.client()
    redirect = "REDIRECT 127.0.0.1:1"
    assert client.pipeline("CLIENT CAPA redirect", "SET a 1", "MULTI", "SET a 2") == ["OK", "OK", "OK", "QUEUED"]
    assert waiter.do("CLIENT CAPA redirect") == "OK"
    waiter.send("BLPOP", "q", 0)
    wait_for_info(plain, "clients", "blocked_clients", 1)
    assert plain.do("REPLICAOF 127.0.0.1 1") == "OK"
    assert (waiter.read(), waiter("PING")) == (redirect, "PONG")
    assert client.pipeline("EXEC", "EXEC") == [redirect, "ERR EXEC without MULTI"]
    assert client.pipeline("GET a", "SET a 1", "DBSIZE", "FLUSHALL", "PING", "PUBLISH c x") == [redirect] * 4 + ["PONG", 0]
    assert client.pipeline("MULTI", "GET a", "EXEC")[1:] == [redirect, "EXECABORT Transaction discarded because of previous errors."]
    assert client.pipeline("READONLY", "GET a", "SET a 1", "READWRITE", "GET a") == ["OK", b"1", redirect, "OK", redirect]
    assert (plain.do("GET a"), plain.do("SET a 1").code) == (b"1", "READONLY")
    assert plain.do("REPLICAOF 127.0.0.1 2") == "OK" and client.do("GET a") == "REDIRECT 127.0.0.1:2"
    assert plain.do("REPLICAOF NO ONE") == "OK" and client.do("SET a 3") == "OK"


def test_import_source_is_refused(client):
    assert client.do("CLIENT IMPORT-SOURCE OFF") == "OK"
    assert client.do("CLIENT IMPORT-SOURCE ON").startswith("ERR Server is not in import mode")


def test_a_command_counts_once_it_has_ended(own):
    client, waiter = own.client(), own.client()
    assert fields(client.do("CLIENT INFO"))["tot-cmds"] == "0"
    line = fields(client.do("CLIENT INFO"))
    assert [line[name] for name in ("tot-cmds", "avg-pipeline-len-sum", "avg-pipeline-len-cnt")] == ["1", "2", "2"]
    waiter.send("BLPOP", "q", 0)
    wait_for_info(client, "clients", "blocked_clients", 1)
    assert fields(client.do("CLIENT LIST FLAGS b"))["tot-cmds"] == "0"


def test_unread_large_values_count_as_shared_output(own):
    client, reader = own.client(), own.client()
    assert client("SET", "k", "x" * (1 << 20)) == reader.do("CLIENT SETNAME reader") == "OK"
    reader.send_raw(b"GET k\r\n" * 64)
    wait_until(lambda: int(fields(client.do("CLIENT LIST NAME reader"))["omem-shared"]) > 1 << 20)
    line = fields(client.do("CLIENT LIST NAME reader"))
    assert int(line["omem"]) == int(line["omem-shared"]) + int(line["omem-unshared"])


def test_a_command_with_many_arguments_leaves_no_memory_behind(own):
    client = own.client()

    def used():
        client.pipeline(*[f"GET k{n}" for n in range(8)])  # the shards stay active
        return int(info_dict(client.do("INFO memory"))["used_memory"])

    before = used()
    assert client("DEL", *range(100000)) == 0
    wait_until(lambda: used() < before + 200000)
