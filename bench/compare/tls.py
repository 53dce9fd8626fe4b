#!/usr/bin/python3
"""Measures TLS: CPU per operation and handshake, memory per connection, and latency while clients connect.

    bench/compare/tls.py --server 'Redis 8.8=PATH' --server basalt --write

The method is that of memtier.py, with TLS 1.3, P-256 key exchange and RSA-2048 certificates, which the script generates. Needs memtier_benchmark
with TLS. For the latencies, 50 established connections take turns to send a GET, at most 2,000 a second. Other processes on
the same CPU open 200 connections a second, each with a full handshake and a PING; as root, the measured client preempts them.
memtier_benchmark is not used there, because its percentiles include the time in which it opens its own connections."""

import contextlib
import copy
import multiprocessing
import os
import pathlib
import socket
import ssl
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

import memtier  # noqa: E402
from lib import launch, load, report  # noqa: E402
from support.server import free_port  # noqa: E402

SMALL, LARGE = "-d 32 --key-minimum 1 --key-maximum 100000", "-d 65536 --key-prefix large --key-minimum 1 --key-maximum 1000"
WORKLOADS = {
    "CPU per operation, SET:GET 1:10, 32 B (µs)": f"{SMALL} --ratio 1:10",
    "the same at pipeline 16 (µs)": f"{SMALL} --ratio 1:10 --pipeline 16",
    "CPU per GET of 64 KiB (µs)": f"{LARGE} --ratio 0:1",
}
HANDSHAKES_PER_S, CONNECTORS = 200, 4
CONNECTIONS = 200
REQUEST_PERIOD_S = 0.0005


def make_certificates():
    request = "openssl req -x509 -newkey rsa:2048 -nodes"
    for line in (f"{request} -subj /CN=ca -keyout ca.key -out ca.crt",
                 f"{request} -subj /CN=localhost -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key"):  # fmt: skip
        subprocess.run(line.split(), check=True, capture_output=True)


def client_context(is_mutual):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE  # saves time on the client's CPU
    context.set_ecdh_curve("prime256v1")  # otherwise each server's openssl.cnf decides
    if is_mutual:
        context.load_cert_chain("tls.crt", "tls.key")
    return context


def connect(context, port):
    sock = socket.create_connection(("127.0.0.1", port))
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock = context.wrap_socket(sock)
    sock.sendall(b"PING\r\n")
    assert sock.recv(7) == b"+PONG\r\n"
    return sock


def set_priority(priority):
    """Selects a real-time priority for this process, if that is permitted; 0 is normal scheduling."""
    with contextlib.suppress(PermissionError):
        os.sched_setscheduler(0, os.SCHED_RR if priority else os.SCHED_OTHER, os.sched_param(priority))


def keep_connecting(port, context, begun, counts, index):
    set_priority(1)
    while True:
        time.sleep(max(0.0, begun + (counts[index] * CONNECTORS + index) / HANDSHAKES_PER_S - time.monotonic()))
        connect(context, port).close()
        counts[index] += 1


def cpu_per_operation(server, args, seconds):
    """Subtracts the cost of opening the connections, measured by a run with one request each."""
    secured = copy.copy(server)
    secured.port = server.tls_port
    args += " -c 50 --tls --cacert ca.crt"
    before = server.cpu_seconds()
    memtier.memtier(secured, f"{args} -n 1")
    middle = server.cpu_seconds()
    count = memtier.memtier(secured, f"{args} --test-time {seconds}")["Count"]
    return (server.cpu_seconds() - middle - (middle - before)) * 1e6 / count


def p99_us(sockets, seconds):
    end, samples = time.monotonic() + seconds, []
    set_priority(2)
    while (sent := time.monotonic()) < end:
        sock = sockets[len(samples) % len(sockets)]
        sock.sendall(b"GET memtier-1\r\n")
        assert sock.recv(100).startswith(b"$32")
        samples.append(time.monotonic() - sent)
        time.sleep(max(0.0, REQUEST_PERIOD_S - samples[-1]))
    set_priority(0)
    return sorted(samples)[len(samples) * 99 // 100] * 1e6


def latency_during_handshakes(server, is_mutual, seconds):
    fork, context = multiprocessing.get_context("fork"), client_context(is_mutual)
    counts, begun = fork.RawArray("q", CONNECTORS), time.monotonic()
    connectors = [fork.Process(target=keep_connecting, args=(server.tls_port, context, begun, counts, i)) for i in range(CONNECTORS)]
    for connector in connectors:
        connector.start()
    try:
        kind = "mutual handshakes" if is_mutual else "handshakes"
        return {f"p99 during {kind} (µs)": p99_us(server.established, seconds),
                f"{kind} per second in that run": sum(counts) / (time.monotonic() - begun)}  # fmt: skip
    finally:
        for connector in connectors:
            connector.kill()
            connector.join()


def connection_costs(server):
    """Call it first: later connections would reuse freed memory."""
    costs = {}
    with contextlib.ExitStack() as sockets:
        for kind, context in (("handshake", client_context(False)), ("mutual handshake", client_context(True))):
            connect(context, server.tls_port).close()
            cpu, memory = server.cpu_seconds(), server.rss_bytes()
            for _ in range(CONNECTIONS):
                sockets.enter_context(connect(context, server.tls_port))
            costs[f"CPU per {kind} (µs)"] = (server.cpu_seconds() - cpu) * 1e6 / CONNECTIONS
        return costs | {"resident memory per connection, mutual (KiB)": (server.rss_bytes() - memory) / 1024 / CONNECTIONS}


def start(name, program):
    port, here = free_port(), pathlib.Path.cwd()
    files = ["--tls-cert-file", here / "tls.crt", "--tls-key-file", here / "tls.key", "--tls-ca-cert-file", here / "ca.crt"]
    server = launch.Server(name, program, cpus=[0], options=map(str, ["--tls-port", port, "--tls-auth-clients", "optional", *files]))
    server.tls_port = port
    return server


def measure(programs, options):
    """Returns the medians by server name."""
    with contextlib.ExitStack() as running:
        servers = [running.enter_context(start(name, program)) for name, program in programs.items()]
        once, rounds = {}, {server.name: [] for server in servers}
        for server in servers:
            server.wait_ready()
            once[server.name] = connection_costs(server)
            context = client_context(False)
            server.established = [running.enter_context(connect(context, server.tls_port)) for _ in range(50)]
            for data in (SMALL, LARGE):
                memtier.memtier(server, f"{data} {memtier.FILL} --pipeline 16")
        for _ in range(options.rounds):
            for server in servers:
                costs = {title: cpu_per_operation(server, args, options.seconds) for title, args in WORKLOADS.items()}
                costs["p99 without new connections (µs)"] = p99_us(server.established, options.seconds)
                for is_mutual in (False, True):
                    costs |= latency_during_handshakes(server, is_mutual, options.seconds)
                rounds[server.name].append(costs)
        return {name: load.medians(rounds[name]) | once[name] for name in programs}


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--seconds", type=int, default=1, help="duration of each run")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    programs = launch.parse(options.server)
    os.sched_setaffinity(0, [1])
    with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
        make_certificates()
        results = list(measure(programs, options).values())
    rows = [[title, *(report.number(result[title]) for result in results)] for title in results[0]]
    report.publish_table("tls", ["", *programs], rows, programs, options)


if __name__ == "__main__":
    main()
