"""Helpers for the tests of files with keys that the server cannot load."""

AOF = {"appendonly": "yes"}
SKIP, STOP = {"load-error-behavior": "skip"}, {"load-error-behavior": "stop"}
OPTION = "--load-error-behavior skip"


def refused_start(server, **args):
    server.start(wait=False, args=args)
    assert server.wait_for_exit() == 1
    return server.log_since_start()
