"""Servers that several tests share, one for each combination of shards and backend."""

import os
from contextlib import ExitStack

from support import many_shards
from support.flash import SPILL_ALL
from support.resp import Error
from support.server import Server
from support.wait import wait_for_info

TLS_SHARDS = os.environ.get("BASALT_TLS", "").split(",")


class Pool:
    """Shared servers, started on first use."""

    def __init__(self):
        self.servers = {}

    def get(self, shards, backend, is_cold=False):
        """With `is_cold`, the server keeps its values on flash even without --flash."""
        shards = many_shards.count(shards)
        key = (shards, backend, is_cold)
        server = self.servers.get(key)
        if server is not None and not server.is_alive():
            retire(server)
            server = None
        if server is None:
            server = Server(shards=shards, backend=backend, args={"enable-debug-command": "yes"}, unix=True,
                            tls=str(shards) in TLS_SHARDS, tier=SPILL_ALL if is_cold else None)
            server.start()
            self.servers[key] = server
            with server.client() as client:
                server.defaults = config_of(client)
                server.defaults_reply = client.raw
        return server

    def lend(self, shards, backend, is_cold=False):
        """Yields an empty server for one test. Settings are undone at once: a high `hz` costs CPU even while nobody uses it."""
        server = self.get(shards, backend, is_cold)
        reset_server(server)
        yield server
        server.close_clients()
        server.check()
        assert server.is_alive(), f"the server exited unexpectedly:\n{server.log()}"
        with server.client() as client:
            restore_config(server, client)

    def stop(self, shards_kept=0):
        """Stops the servers that have more than `shards_kept` shards."""
        with ExitStack() as stack:
            for key in [key for key in self.servers if key[0] > shards_kept]:
                stack.callback(retire, self.servers.pop(key))


def retire(server):
    """Stops a shared server. Fails if it crashed after its last test, for example while its settings were undone."""
    try:
        if server.process is not None:
            server.check()
    finally:
        server.stop()


def config_of(client):
    """All directives and their values."""
    pairs = client("CONFIG", "GET", "*")
    if isinstance(pairs, Error):
        return {}
    return dict(zip(pairs[::2], pairs[1::2]))


def restore_config(server, client):
    client.send("CONFIG", "GET", "*")
    if client.skip_reply(server.defaults_reply):
        return
    changed = {name: value for name, value in config_of(client).items() if server.defaults.get(name) != value}
    for name in changed:
        client("CONFIG", "SET", name, server.defaults[name])


def reset_server(server):
    """Flushes the server and restores its initial configuration."""
    with server.client() as client:
        client.pipeline("CLIENT UNPAUSE", "FLUSHALL", "FUNCTION FLUSH")
        wait_for_info(client, "memory", "lazyfree_pending_objects", 0)
        restore_config(server, client)
