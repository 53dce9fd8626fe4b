"""TLS for clients. Where Redis 8.8 is installed, the tests that take `program` also run against it."""

import os
import random
import shutil
import socket
import ssl
import struct
import subprocess
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest
import redis

from support import tls
from support.resp import Client, Closed, Error, encode, info_dict
from support.server import NEWER_PEERS, ServerDied, free_port
from support.wait import wait_for_info, wait_until

NODE = Path(__file__).parents[1] / "node"
PROGRAMS = pytest.mark.parametrize("program", [None, *[peer for peer in NEWER_PEERS if peer.endswith("redis-server")]],
                                   ids=lambda path: "redis" if path else "basalt")
VERSIONS = pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=lambda version: version.name)
BACKENDS = pytest.mark.parametrize("backend", ["io_uring", "epoll"])


def is_refused(port, tls_context):
    try:
        with Client(port, tls=tls_context) as client:
            return client("PING") != "PONG"
    except (OSError, Closed):
        return True


def common_name(client):
    return client.sock.getpeercert()["subject"][0][0][1]


def reset(sock):
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    sock.close()


def config_set(client, values):
    return client("CONFIG", "SET", *[word for pair in values.items() for word in pair])


# ---- data ----

@pytest.mark.smoke
@BACKENDS
@VERSIONS
def test_values_of_every_size_reach_a_slow_reader(new_server, backend, version):
    server = new_server(shards=3, backend=backend, tls=True)
    client, plain = Client(server.tls_port, tls=tls.context(version=version)), Client(server.port)
    values = [random.randbytes(size) for size in (0, 1, 16370, 16384, 16385, 70000, 150000, 3 << 20)]
    assert client.pipeline(*[("SET", i, value) for i, value in enumerate(values)]) == ["OK"] * len(values)
    client.send_raw(b"".join(encode("GET", i) for i in range(len(values))) * 4 + encode("QUIT"))
    wait_until(lambda: any(field.startswith(b"omem=") and field != b"omem=0" for field in plain("CLIENT", "LIST").split()))
    assert [client.reply() for _ in values * 4] == values * 4
    assert client.reply() == "OK" and client.is_closed()


@pytest.mark.smoke
@BACKENDS
@pytest.mark.parametrize("ending", ["fin", "close_notify"])
def test_commands_before_a_half_close_are_answered(new_server, backend, ending):
    """They arrive together with the end of the handshake, and exceed the input that a waiting handshake may store."""
    server = new_server(shards=3, backend=backend, tls=True)
    for value in (b"v", b"v" * (2 << 20)):
        raw = tls.RawTls(server.tls_port).handshake()
        data = raw.encrypt(encode("SET", "k", value) + encode("GET", "k") * 3)
        raw.sock.sendall(data + (raw.close_notify() if ending == "close_notify" else b""))
        if ending == "fin":
            raw.sock.shutdown(socket.SHUT_WR)
        assert raw.read_to_end() == b"+OK\r\n" + b"$%d\r\n%s\r\n" % (len(value), value) * 3


@pytest.mark.smoke
@BACKENDS
def test_bad_and_vanishing_peers_lose_only_their_connection(new_server, backend):
    server = new_server(shards=16, backend=backend, tls=True)
    client = server.client()
    client("SET", "large", "v" * (8 << 20))
    plain = Client(server.tls_port)
    plain.send("PING")
    assert plain.is_closed() and b"PONG" not in plain.buffer
    wait_until(lambda: "the peer does not use TLS" in server.log())
    for leave in (reset, socket.socket.close):
        for part in (0, 0.5, 1):
            hello, finished, record = tls.RawTls(server.tls_port), *(tls.RawTls(server.tls_port).handshake() for _ in range(2))
            hello.step()
            record.sock.sendall(record.output())
            for raw, data in ((hello, hello.output()), (finished, finished.output()), (record, record.encrypt(encode("GET", "large")))):
                raw.sock.sendall(data[:int(len(data) * part)])
                leave(raw.sock)
    damaged = tls.RawTls(server.tls_port).handshake()
    data = damaged.encrypt(encode("SET", "before", 1)) + damaged.encrypt(encode("SET", "damaged", 1))
    damaged.sock.sendall(data[:-1] + bytes([data[-1] ^ 1]))
    with pytest.raises(ssl.SSLError):
        damaged.read_to_end()
    wait_for_info(client, "clients", "connected_clients", 1)
    assert client("MGET", "before", "damaged") == [b"1", None]


def test_idle_clients_are_not_evicted_for_the_memory_of_their_sessions(new_server):
    """As in Redis 8.8.0, where a TLS client counts as 2.9 kB. The limit allows 5 kB for each. used_memory has it all."""
    server = new_server(shards=2, tls=True, args={"maxmemory": "10mb", "maxmemory-clients": "5%"})
    plain, context = Client(server.port), tls.context()
    before = int(info_dict(plain("INFO", "memory"))["used_memory"])
    clients = []
    for _ in range(100):
        clients.append(Client(server.tls_port, tls=context))
        assert clients[-1]("PING") == "PONG"
    info = info_dict(plain("INFO", "everything"))
    assert (info["evicted_clients"], info["connected_clients"]) == ("0", "101")
    assert int(info["used_memory"]) - before > int(info["mem_clients_normal"]) + 100 * 5000


def test_a_stalled_handshake_is_closed(new_server):
    server = new_server(tls=True)
    client, stalled = server.client(), Client(server.tls_port)
    stalled.send_raw(b"\x16\x03")
    plain = Client(server.port)
    wait_for_info(plain, "clients", "connected_clients", 3)
    assert client("CONFIG", "SET", "tls-handshake-timeout", 1) == "OK"
    assert stalled.is_closed()
    assert client("PING") == "PONG"


@BACKENDS
def test_a_busy_script_is_killed_from_a_new_connection(new_server, backend):
    server = new_server(backend=backend, tls=True, args={"busy-reply-threshold": 10})
    raw = tls.RawTls(server.tls_port).handshake()
    raw.sock.sendall(raw.encrypt(encode("EVAL", "while true do end", 0) + encode("ECHO", "first")))
    wait_until(lambda: isinstance(server.client()("GET", "k"), Error))
    raw.sock.sendall(raw.encrypt(encode("ECHO", "second")) + raw.close_notify())
    assert server.client()("SCRIPT", "KILL") == "OK"
    assert raw.read_to_end().endswith(b"$5\r\nfirst\r\n$6\r\nsecond\r\n")


def test_protected_mode_explains_itself_after_the_handshake(new_server):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        if probe.connect_ex(("192.0.2.1", 9)) != 0:  # sends nothing
            pytest.skip("this machine has only a loopback address")
        own_address = probe.getsockname()[0]
    server = new_server(tls=True)
    sock = socket.create_connection(("127.0.0.1", server.tls_port), timeout=30, source_address=(own_address, 0))
    with tls.context().wrap_socket(sock, server_hostname="localhost") as secured:
        assert secured.recv(7) == b"-DENIED"


# ---- authentication ----

@PROGRAMS
def test_client_certificates_are_required_optional_or_ignored(new_server, program):
    server = new_server(program=program, tls=True)
    contexts = (tls.context(), tls.context(None), tls.context("client", "other-ca"))
    for mode, refused in (("yes", [False, True, True]), ("optional", [False, False, True]), ("no", [False] * 3)):
        assert server.client()("CONFIG", "SET", "tls-auth-clients", mode) == "OK"
        assert [is_refused(server.tls_port, context) for context in contexts] == refused


@PROGRAMS
def test_the_certificate_names_the_user(new_server, program):
    server = new_server(program=program, shards=2, tls=True)
    admin = Client(server.port)
    assert admin.do("ACL SETUSER alice on >secret +@all") == admin.do("ACL SETUSER bob off +@all") == "OK"
    assert Client(server.tls_port, tls=tls.context("alice"))("ACL", "WHOAMI") == b"default"
    assert admin.do("CONFIG SET tls-auth-clients-user CN requirepass other") == "OK"
    alice = Client(server.tls_port, tls=tls.context("alice"))
    assert alice("ACL", "WHOAMI") == b"alice"
    assert alice("GET", "k").code == "NOPERM"
    assert alice("RESET") == "RESET" and alice("PING").code == "NOAUTH"
    for name in ("bob", "client"):
        assert Client(server.tls_port, tls=tls.context(name))("PING").code == "NOAUTH"
    entry = admin("ACL", "LOG", 1)[0]
    assert entry[2:10] == [b"reason", b"tls-cert", b"context", b"toplevel", b"object", b"", b"username", b"client"]
    assert info_dict(admin("INFO"))["acl_access_denied_tls_cert"] == "2"


def test_a_uri_of_the_certificate_names_the_user(new_server):
    """As in Valkey 9.1.0. Each certificate has the URIs urn:any and urn:NAME."""
    server = new_server(tls=True, args={"tls-auth-clients-user": "URI"})
    assert server.client().pipeline("ACL SETUSER urn:alice on +@all", "ACL SETUSER bob on +@all") == ["OK", "OK"]
    assert Client(server.tls_port, tls=tls.context("alice"))("ACL", "WHOAMI") == b"urn:alice"
    assert Client(server.tls_port, tls=tls.context("bob"))("ACL", "WHOAMI") == b"default"


def test_changed_files_are_reloaded_once_they_match(new_server, tmp_path):
    old, new = tls.identity("server"), tls.identity("alice")
    files = {"tls-cert-file": shutil.copy(old.cert, tmp_path / "cert"), "tls-key-file": shutil.copy(old.key, tmp_path / "key")}
    server = new_server(tls=True, args={**files, "tls-auto-reload-interval": 1})
    shutil.copy(new.cert, tmp_path / "cert")
    wait_until(lambda: "the old ones stay in use" in server.log_since_start())
    assert common_name(server.client()) == "server"
    shutil.copy(new.key, tmp_path / "key")
    wait_until(lambda: common_name(server.client()) == "alice")


def connect_with_session(port, tls_context, session=None):
    """Returns the session, and whether it was resumed."""
    with tls_context.wrap_socket(socket.create_connection(("127.0.0.1", port), 30), server_hostname="localhost", session=session) as sock:
        sock.sendall(encode("PING"))
        assert sock.recv(100) == b"+PONG\r\n"
        return sock.session, sock.session_reused


@VERSIONS
def test_sessions_are_resumed_on_any_shard_until_a_reload(new_server, version):
    server = new_server(shards=4, tls=True)
    context = tls.context(version=version)
    session, _ = connect_with_session(server.tls_port, context)
    for _ in range(4):
        admin = server.client()  # occupies a shard, so that the next connection gets another
        assert connect_with_session(server.tls_port, context, session)[1]
    assert admin("CONFIG", "SET", "tls-session-caching", "no") == "OK"
    session, is_resumed = connect_with_session(server.tls_port, context, session)
    assert not is_resumed and not connect_with_session(server.tls_port, context, session)[1]


def test_the_bus_needs_a_certificate_even_with_a_client_session(new_server):
    bus_port = free_port()
    server = new_server(tls=True, args={"cluster-enabled": "yes", "cluster-port": bus_port, "tls-cluster": "yes", "tls-auth-clients": "no"})
    context = tls.context(None, version=ssl.TLSVersion.TLSv1_2)
    session, _ = connect_with_session(server.tls_port, context)
    with pytest.raises(ssl.SSLError):
        context.wrap_socket(socket.create_connection(("127.0.0.1", bus_port), 30), server_hostname="localhost", session=session)


# ---- configuration ----

@PROGRAMS
def test_protocols_and_ciphers_can_be_restricted(new_server, program):
    server = new_server(program=program, tls=True)
    admin, old = server.client(), tls.context(version=ssl.TLSVersion.TLSv1_2)
    assert config_set(admin, {"tls-protocols": "TLSv1.3", "tls-ciphersuites": "TLS_CHACHA20_POLY1305_SHA256"}) == "OK"
    assert is_refused(server.tls_port, old)
    assert server.client().sock.cipher()[0] == "TLS_CHACHA20_POLY1305_SHA256"
    ciphers = ["ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-ECDSA-AES256-GCM-SHA384"]
    for prefers_own, chosen in zip(("yes", "no"), ciphers):
        assert config_set(admin, {"tls-protocols": "TLSv1.2", "tls-ciphers": ":".join(ciphers), "tls-prefer-server-ciphers": prefers_own}) == "OK"
        assert server.client().sock.cipher()[:2] == (chosen, "TLSv1.2")


@pytest.mark.smoke
def test_a_bad_setting_is_named_and_changes_nothing(new_server, tmp_path):
    server = new_server(tls=True)
    client, garbage = server.client(), tmp_path / "garbage"
    garbage.write_text("garbage")
    session, _ = connect_with_session(server.tls_port, tls.context())
    files = ["tls-cert-file", "tls-key-file", "tls-ca-cert-file", "tls-dh-params-file"]
    for name, value in [*[(name, path) for name in files for path in (garbage, tmp_path / "missing")],
                        ("tls-key-file", tls.identity("client").key), ("tls-ca-cert-dir", tmp_path / "missing"),
                        ("tls-protocols", "SSLv3"), ("tls-ciphers", "none"), ("tls-ciphersuites", "none")]:
        assert f"cannot use {name} '{value}': " in client("CONFIG", "SET", name, value)
    assert "tls-client-key-file is not set" in client("CONFIG", "SET", "tls-client-cert-file", garbage)
    assert "need tls-ca-cert-file" in client("CONFIG", "SET", "tls-ca-cert-file", "")
    assert isinstance(config_set(client, tls.server_args("renewed") | {"dir": tmp_path}), Error)
    assert isinstance(config_set(client, tls.server_args("renewed") | {"tls-port": server.port}), Error)
    assert common_name(server.client()) == "server"
    assert connect_with_session(server.tls_port, tls.context(), session)[1]
    with pytest.raises(ServerDied, match=f"cannot use tls-cert-file '{garbage}'"):
        new_server(tls=True, args={"tls-cert-file": garbage})


def test_tls_is_enabled_at_run_time_with_an_encrypted_key_and_a_ca_directory(new_server, tmp_path):
    server, port = new_server(shards=2), free_port()
    client = server.client()
    assert "tls-cert-file is not set" in client("CONFIG", "SET", "tls-port", port)
    tls.openssl("pkey", "-in", tls.identity("server").key, "-aes128", "-passout", "pass:secret", "-out", tmp_path / "key")
    tls.openssl("genpkey", "-genparam", "-algorithm", "DH", "-pkeyopt", "group:ffdhe2048", "-out", tmp_path / "dh")
    shutil.copy(tls.authority_file(), tmp_path)
    tls.openssl("rehash", tmp_path)
    settings = {"tls-cert-file": tls.identity("server").cert, "tls-key-file": tmp_path / "key", "tls-ca-cert-dir": tmp_path,
                "tls-dh-params-file": tmp_path / "dh", "tls-port": port, "port": 0}
    assert "tls-key-file-pass is wrong" in config_set(client, settings)
    assert config_set(client, settings | {"tls-key-file-pass": "secret"}) == "OK"
    info = info_dict(Client(port, tls=tls.context())("INFO", "server"))
    assert (info["tcp_port"], info["listener0"]) == (str(port), f"name=tls,bind=127.0.0.1,port={port}")


@PROGRAMS
def test_an_intermediate_is_sent_from_the_certificate_file_or_the_ca_file(new_server, program, tmp_path):
    signer = tls.identity("ca", None)
    for name, extensions in (("middle", ["keyUsage=keyCertSign"]), ("leaf", ["basicConstraints=CA:FALSE", "subjectAltName=DNS:localhost"])):
        made = SimpleNamespace(cert=tmp_path / f"{name}.crt", key=tmp_path / f"{name}.key")
        tls.openssl(*tls.NEW_CERTIFICATE, "-subj", f"/CN={name}", "-keyout", made.key, "-out", made.cert,
                    "-CA", signer.cert, "-CAkey", signer.key, *(word for text in extensions for word in ("-addext", text)))
        signer = made
    admin = (server := new_server(program=program, tls=True)).client()
    for directive, first in (("tls-cert-file", made.cert), ("tls-ca-cert-file", Path(tls.authority_file()))):
        (tmp_path / "bundle").write_text(first.read_text() + (tmp_path / "middle.crt").read_text())
        assert config_set(admin, {"tls-cert-file": made.cert, "tls-key-file": made.key} | {directive: tmp_path / "bundle"}) == "OK"
        assert common_name(server.client()) == "leaf"


@pytest.mark.smoke
def test_certificates_are_replaced_under_load(new_server, tmp_path, long):
    """As in Redis, setting a file's current path reloads it."""
    paths = {"tls-cert-file": tmp_path / "cert", "tls-key-file": tmp_path / "key"}
    server = new_server(shards=16, tls=True)
    admin, is_done, counts = server.client(), threading.Event(), []

    def work(reconnects):
        client, count = server.client(), 0
        while not is_done.is_set():
            if reconnects:
                client.close()
                client = server.client()
            count += len(client.pipeline(*[("INCR", "n")] * 10))
        counts.append(count)

    threads = [threading.Thread(target=work, args=(reconnects,)) for reconnects in (False, True, True)]
    for thread in threads:
        thread.start()
    try:
        for name in ["renewed", "server"] * int(5 * long):
            for directive, path in paths.items():
                shutil.copy(tls.server_args(name)[directive], path)
            assert config_set(admin, paths) == "OK"
            assert common_name(server.client()) == name
    finally:
        is_done.set()
        for thread in threads:
            thread.join()
    assert len(counts) == len(threads) and int(admin("GET", "n")) == sum(counts)


# ---- stock clients ----

def run(*words, **options):
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=60, check=False, **options)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def tool_options():
    return ["--tls", "--cacert", tls.authority_file(), "--cert", tls.identity("client").cert, "--key", tls.identity("client").key]


def test_redis_cli_and_redis_py(new_server, tmp_path):
    server = new_server(shards=2, tls=True)
    assert run("redis-cli", "-p", server.tls_port, *tool_options(), "SET", "k", "v") == "OK\n"
    run("redis-cli", "-p", server.tls_port, *tool_options(), "--rdb", tmp_path / "dump.rdb")
    assert (tmp_path / "dump.rdb").read_bytes().startswith(b"REDIS")
    with redis.Redis("localhost", server.tls_port, ssl=True, ssl_ca_certs=tls.authority_file(),
                     ssl_certfile=tls.identity("client").cert, ssl_keyfile=tls.identity("client").key) as client:
        assert client.pipeline().get("k").incr("n").execute() == [b"v", 1]


@pytest.mark.skipif(not shutil.which("node") or not os.path.exists(NODE / "node_modules"), reason="node or its packages are missing")
def test_ioredis_and_node_redis(new_server):
    files = tls.identity("client")
    assert ": ok\n" in run("node", "tls_clients.js", new_server(shards=2, tls=True).tls_port, tls.authority_file(), files.cert, files.key, cwd=NODE)


@pytest.mark.skipif(not shutil.which("memtier_benchmark"), reason="memtier_benchmark is not installed")
def test_memtier_benchmark(new_server):
    usage = subprocess.run(["memtier_benchmark", "--help"], capture_output=True, text=True, check=False)
    if "--tls" not in usage.stdout + usage.stderr:
        pytest.skip("memtier_benchmark was built without TLS")
    server = new_server(shards=2, tls=True)
    run("memtier_benchmark", "-s", "127.0.0.1", "-p", server.tls_port, *tool_options(), *"-t 1 -c 5 -n 200 --pipeline 8 --ratio 1:0".split())
    assert info_dict(server.client()("INFO", "commandstats"))["cmdstat_set"].startswith("calls=1000,")


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_shard_ports_use_tls_with_tls_cluster(new_server):
    server = new_server(shards=2, tls=True, args={"shard-ports": "yes", "tls-cluster": "yes"})
    first = server.tls_port + 1
    assert Client(first, tls=tls.context())("SET", "foo", "v") == f"MOVED 12182 127.0.0.1:{first + 1}"
    assert run("redis-cli", "-c", "-p", first, *tool_options(), "SET", "foo", "v") == "OK\n"


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_shard_ports_follow_a_change_of_tls_cluster(new_server):
    server = new_server(shards=2, tls=True, args={"shard-ports": "yes"})
    client = server.client()
    for value, port, context in (("yes", server.tls_port, tls.context()), ("no", server.port, None)):
        assert client("CONFIG", "SET", "tls-cluster", value) == "OK"
        with Client(port + 1, tls=context) as first:
            assert first("SET", "foo", "v") == f"MOVED 12182 127.0.0.1:{port + 2}"
    with Client(server.port) as plain:
        assert plain("CONFIG", "SET", "tls-port", 0) == "OK"
        assert "Unable to listen" in plain("CONFIG", "SET", "tls-cluster", "yes")
    with Client(server.port + 1) as first:
        assert first("CONFIG", "GET", "tls-cluster") == [b"tls-cluster", b"no"]
