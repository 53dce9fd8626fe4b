"""A standalone server with shard ports."""

from support.resp import Client


def start_with_shard_ports(new_server, shards=3, backend="io_uring", args=None):
    """Returns the server and one connection per shard port, which are closed with the server."""
    server = new_server(shards=shards, backend=backend, args={"shard-ports": "yes", **(args or {})})
    return server, [port_client(server, shard) for shard in range(shards)]


def port_client(server, shard, resp=2):
    server.clients.append(Client(server.port + 1 + shard, resp=resp))
    return server.clients[-1]
