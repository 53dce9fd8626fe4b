"""Starts a server with metrics-port and reads that port."""

import http.client
import re

from support.server import ServerDied, free_port
from support.wait import wait_until

SAMPLE = re.compile(r'([a-z_][a-z0-9_]*)(\{[a-z_]+="[^"\\]*"(?:,[a-z_]+="[^"\\]*")*\})? (\S+)')


def start_with_metrics(new_server, args=None, **options):
    """Tries other ports if the chosen one was taken meanwhile."""
    server = new_server(start=False, args=args, **options)
    for _ in range(3):
        try:
            return server.start(args={"metrics-port": free_port()})
        except ServerDied:
            assert "in use" in server.log()
    raise ServerDied(server.log())


def fetch(port, path, method="GET", host="127.0.0.1"):
    """Returns the status and the body."""
    connection = http.client.HTTPConnection(host, port, timeout=30)
    try:
        connection.request(method, path)
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def get(server, path, **options):
    return fetch(server.args["metrics-port"], path, **options)


def metrics_text(server):
    """Repeats the request if the machine was too busy for the shards to answer in time."""
    return wait_until(lambda: (reply := get(server, "/metrics"))[0] == 200 and reply[1])


def scrape(server):
    """Returns {name{labels}: value}. Checks the syntax, and that each series and each name's metadata appears once."""
    samples, types = {}, {}
    for line in metrics_text(server).splitlines():
        if line.startswith("# TYPE "):
            name, kind = line.split()[2:]
            assert name not in types, line
            types[name] = kind
        elif not line.startswith("# HELP "):
            assert (match := SAMPLE.fullmatch(line)), line
            assert match[1] == name or (kind in ("histogram", "summary") and match[1].rsplit("_", 1)[0] == name), line
            assert not re.search(r"^basalt.*_(s|ms|us|ns|sec|kb|mb|(milli|micro)seconds|days)(_|$)", name), f"not a base unit: {line}"
            assert (series := match[1] + (match[2] or "")) not in samples, line
            samples[series] = float(match[3])
    return samples
