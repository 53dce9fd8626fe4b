"""The RESP client of test/support, adapted so that a benchmark cannot measure error replies unnoticed."""

import functools
import select

from support import resp


def decoded(reply):
    if isinstance(reply, resp.Error):
        raise Client.Error(str(reply))
    if isinstance(reply, list):
        return [decoded(item) for item in reply]
    return reply.decode("utf-8", "replace") if isinstance(reply, bytes) else reply


class Client(resp.Client):
    """Returns bulk strings as str. Raises Error for an error reply, and ConnectionError if the server closes the connection."""

    class Error(Exception):
        """An error reply."""

    def __init__(self, port, timeout=10.0):
        super().__init__(port, timeout=timeout)

    def receive(self):
        try:
            super().receive()
        except resp.Closed:
            raise ConnectionError("connection closed") from None

    def reply(self, timeout=None):
        return decoded(super().reply(timeout))

    @functools.cached_property
    def file(self):
        """For loops that read replies themselves, which is faster. They must read every reply that is due."""
        return self.sock.makefile("rb")

    def close(self):
        self.file.close()
        super().close()

    def info(self, *sections):
        """INFO sections as one dict of strings."""
        return resp.info_dict((self("INFO", *sections) or "").encode())

    def call_and_repeat(self, args, action):
        """Runs a command, and calls `action` until the reply begins, at least once."""
        self.send(*args)
        action()
        while not select.select([self.sock], [], [], 0)[0]:
            action()
        return self.reply()

    def call_and_discard(self, *args):
        """Runs a command, but does not parse a reply that is no error: much faster for a large one."""
        marker = "end of a discarded reply"
        self.send_raw(resp.encode(*args) + resp.encode("ECHO", marker))
        first = tail = self.file.readline()
        while not tail.endswith(f"{marker}\r\n".encode()):
            if not (data := self.file.read1(1 << 20)):
                raise ConnectionError("connection closed")
            tail = tail[-64:] + data
        if first.startswith(b"-"):
            raise Client.Error(first[1:-2].decode("utf-8", "replace"))
