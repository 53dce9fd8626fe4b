#!/usr/bin/python3
"""Measures TLS: CPU per operation and handshake, memory per connection, and latency while clients connect.

    bench/compare/tls.py --server 'Redis 8.8=PATH' --server basalt --write

The method is that of memtier.py. Connections use mutual TLS 1.3 with RSA-2048 certificates, which the script generates.
For the latencies, 50 established connections send 20,000 requests a second. New connections come from a process at idle
priority on memtier's CPU; each makes a full handshake, sends PING and closes. Needs memtier_benchmark with TLS."""

import contextlib
import multiprocessing
import os
import pathlib
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import types

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

import memtier  # noqa: E402
from lib import launch, load, report  # noqa: E402

SMALL, LARGE = "-d 32 --key-minimum 1 --key-maximum 100000", "-d 65536 --key-prefix large --key-minimum 1 --key-maximum 1000"
WORKLOADS = {
    "CPU per operation, SET:GET 1:10, 32 B (µs)": f"{SMALL} --ratio 1:10",
    "the same at pipeline 16 (µs)": f"{SMALL} --ratio 1:10 --pipeline 16",
    "CPU per GET of 64 KiB (µs)": f"{LARGE} --ratio 0:1",
}
STEADY = f"{SMALL} --ratio 1:10 --rate-limiting 400"
HANDSHAKES_PER_S = 200
CONNECTIONS = 300


def make_certificates():
    request = "openssl req -x509 -newkey rsa:2048 -nodes"
    for line in (f"{request} -subj /CN=ca -keyout ca.key -out ca.crt",
                 f"{request} -subj /CN=localhost -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key"):  # fmt: skip
        subprocess.run(line.split(), check=True, capture_output=True)


def client_context():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE  # saves time on the client's CPU
    context.load_cert_chain("tls.crt", "tls.key")
    return context


def connect(context, port):
    sock = socket.create_connection(("127.0.0.1", port))
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock = context.wrap_socket(sock)
    sock.sendall(b"PING\r\n")
    assert sock.recv(7) == b"+PONG\r\n"
    return sock


def keep_connecting(port, count):
    os.sched_setaffinity(0, [1])
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    context, begun = client_context(), time.monotonic()
    while True:
        time.sleep(max(0.0, begun + count.value / HANDSHAKES_PER_S - time.monotonic()))
        connect(context, port).close()
        count.value += 1


def run(server, args, seconds):
    secured = types.SimpleNamespace(name=server.name, port=server.tls_port)
    return memtier.memtier(secured, f"{args} -c 50 --test-time {seconds} --tls --cert tls.crt --key tls.key --cacert ca.crt")


def cpu_per_operation(server, args, seconds):
    """Subtracts the cost of opening the connections, measured by a run with one request each."""
    start = server.cpu_seconds()
    secured = types.SimpleNamespace(name=server.name, port=server.tls_port)
    memtier.memtier(secured, f"{args} -c 50 -n 1 --tls --cert tls.crt --key tls.key --cacert ca.crt")
    middle = server.cpu_seconds()
    count = run(server, args, seconds)["Count"]
    return (server.cpu_seconds() - middle - (middle - start)) * 1e6 / count


def latency(server, seconds):
    quiet = run(server, STEADY, seconds)["Percentile Latencies"]["p99.00"]
    count = multiprocessing.get_context("fork").RawValue("q", 0)
    connector = multiprocessing.get_context("fork").Process(target=keep_connecting, args=(server.tls_port, count))
    begun = time.monotonic()
    connector.start()
    try:
        busy = run(server, STEADY, seconds)["Percentile Latencies"]["p99.00"]
        rate = count.value / (time.monotonic() - begun)
    finally:
        connector.kill()
        connector.join()
    return {"p99 without new connections (µs)": quiet * 1e3, "p99 during handshakes (µs)": busy * 1e3, "handshakes per second in that run": rate}


def connection_costs(server):
    """Call it first: later connections would reuse freed memory."""
    context = client_context()
    connect(context, server.tls_port).close()
    cpu, memory = server.cpu_seconds(), server.rss_bytes()
    with contextlib.ExitStack() as sockets:
        for _ in range(CONNECTIONS):
            sockets.enter_context(connect(context, server.tls_port))
        return {"CPU per full handshake (µs)": (server.cpu_seconds() - cpu) * 1e6 / CONNECTIONS,
                "resident memory per connection (KiB)": (server.rss_bytes() - memory) / 1024 / CONNECTIONS}  # fmt: skip


def start(name, program):
    port, here = launch.free_port(), pathlib.Path.cwd()
    files = ["--tls-cert-file", here / "tls.crt", "--tls-key-file", here / "tls.key", "--tls-ca-cert-file", here / "ca.crt"]
    server = launch.Server(name, program, cpus=[0], options=map(str, ["--tls-port", port, *files]))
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
            for data in (SMALL, LARGE):
                memtier.memtier(server, f"{data} {memtier.FILL} --pipeline 16")
        for _ in range(options.rounds):
            for server in servers:
                costs = {title: cpu_per_operation(server, args, options.seconds) for title, args in WORKLOADS.items()}
                rounds[server.name].append(costs | latency(server, 2 * options.seconds))
        return {name: load.medians(rounds[name]) | once[name] for name in programs}


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--seconds", type=int, default=1, help="duration of each run")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    programs = launch.parse(options.server)
    with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
        make_certificates()
        results = list(measure(programs, options).values())
    rows = [[title, *(report.number(result[title]) for result in results), f"{results[-1][title] / first:.2f}"]
            for title, first in results[0].items()]  # fmt: skip
    report.publish_table("tls", ["", *programs, "last / first"], rows, programs, options)


if __name__ == "__main__":
    main()
