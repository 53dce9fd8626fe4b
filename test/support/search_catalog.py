"""Search indexes as FT.INFO shows them, and a deletion of their keys that can be paused."""

import time

from support.pipelines import run
from support.resp import Error, Map
from support.wait import WAIT_SECONDS_MAX, wait_until

CREATE = "FT.CREATE idx PREFIX 1 doc: SCHEMA t TAG n NUMERIC"
DOCUMENTS = 6000
PAUSE = "CLIENT PAUSE 100000 WRITE"
FILL = ("EVAL", "for i = 1, ARGV[1] do redis.call('HSET', 'doc:' .. i, 't', 'a') end", 0)


def add_documents(client, count, prefix="doc:"):
    run(client, *(("HSET", f"{prefix}{i}", "t", "a", "n", i) for i in range(count)))


def as_dict(reply):
    assert not isinstance(reply, Error), reply
    return dict(reply if isinstance(reply, Map) else zip(reply[::2], reply[1::2]))


def index_info(client, name="idx"):
    """FT.INFO, once the existing keys are indexed."""
    def complete():
        reply = client("FT.INFO", name)
        return reply[:7] != "LOADING" and as_dict(reply)["indexing"] == 0 and as_dict(reply)
    return wait_until(complete)


def pause_in_the_middle(client, meanwhile=lambda: None):
    """Pauses writes when only some documents have been deleted, and returns how many are left. The pause ends and begins again in one
    pipeline, so the deletion cannot finish while this process waits for a CPU. Without visiting, it cannot finish while the thread
    of the client's shard waits for one either. `meanwhile` is called after each try that has found nothing deleted."""
    run(client, "CONFIG SET visiting no")
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while (left := client.pipeline("CLIENT UNPAUSE", "DBSIZE", PAUSE, "DBSIZE")[-1]) == DOCUMENTS:
        assert time.monotonic() < deadline, "the deletion has not begun"
        meanwhile()
    run(client, "CONFIG SET visiting yes")
    assert left > 500, "the keys were deleted in one step"
    return left
