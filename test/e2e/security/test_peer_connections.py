"""The settings of each kind of connection to another server. The TLS directives are those of docs/SECURITY.md."""

import socket

import pytest

from support.cluster import Node, create_cluster
from support.replication import info
from support.resp import WAIT_SECONDS_MAX

SOURCE = "127.0.0.9"
TLS_HANDSHAKE = b"\x16"


@pytest.mark.axes("directive", "command", "encrypted_by")
@pytest.mark.parametrize("directive", ["tls-replication", "tls-cluster"])
@pytest.mark.parametrize("command, encrypted_by", [("REPLICAOF localhost {0}", "tls-replication"), ("MIGRATE localhost {0} k 0 30000", "tls-cluster"),
                                                   ("CLUSTER MEET 127.0.0.1 {0} {0}", "tls-cluster")], ids=["replica", "migrate", "bus"])
def test_a_connection_uses_the_source_address_and_only_its_own_tls_directive(new_server, command, encrypted_by, directive):
    client = Node(new_server, tls=True).client if "CLUSTER" in command else new_server(shards=2, tls=True).client()
    client("SET", "k", "v")
    assert client("CONFIG", "SET", directive, "yes", "bind-source-addr", SOURCE) == "OK"
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(WAIT_SECONDS_MAX)
        client.send(*command.format(listener.getsockname()[1]).split())
        accepted, (ip, _) = listener.accept()
        with accepted:
            accepted.settimeout(WAIT_SECONDS_MAX)
            assert (ip, accepted.recv(1) == TLS_HANDSHAKE) == (SOURCE, directive == encrypted_by)


def test_migrate_and_calls_between_nodes_never_share_a_connection(new_server):
    source, target = create_cluster(new_server, 2, shards=1)
    migrate, query = ("MIGRATE", "127.0.0.1", target.port, "bar", 0, 30000), ("TS.QUERYINDEX", "a=b")
    assert source("SET", "bar", "v") == target("TS.CREATE", "foo", "LABELS", "a", "b") == "OK"
    assert target("CLUSTER", "SETSLOT", 5061, "IMPORTING", source.id) == target("CONFIG", "SET", "requirepass", "secret") == "OK"
    assert source(*query) == [b"foo"] and info(source, "migrate_cached_sockets") == "0"
    assert "NOAUTH" in source(*migrate)
    assert "WRONGPASS" in source(*migrate, "AUTH", "") and "WRONGPASS" in source(*migrate, "AUTH2", "", "secret")
    assert source(*migrate, "AUTH", "secret") == "OK"
    assert source(*query) == [b"foo"] and info(source, "migrate_cached_sockets") == "1"
