"""Shows that a command waits, without waiting for some time to see whether its reply comes.

Call send_and_confirm, then has_no_reply. Finally release the command and check its reply.

`observer` is another connection, which must be idle. Every shard has to answer it, so these functions do not work while
a shard is stalled or runs a script.
"""

import re

from support.resp import encode
from support.wait import wait_until

ROUND_TRIPS = 4  # a cross-shard command needs several messages in sequence: lock, lend, return and reply


def send_and_confirm(observer, client, *command):
    """Sends a command, and returns once the server has read it. Does not read the reply."""
    line = re.compile(rb" addr=\S+:%d .* tot-net-in=(\d+)" % client.sock.getsockname()[1])

    def received_bytes():
        match = line.search(bytes(observer("CLIENT", "LIST")))
        return int(match[1]) if match else 0  # the server may not have accepted the connection yet

    request, before = encode(*command), received_bytes()
    client.send_raw(request)
    wait_until(lambda: received_bytes() >= before + len(request))


def has_no_reply(observer, *clients):
    """Lets every shard process its inbox, and then returns True if the clients have received nothing and are still open."""
    for _ in range(ROUND_TRIPS):
        observer("INFO", "clients")
    return all(client.is_silent(0.001) for client in clients)
