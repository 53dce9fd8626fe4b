"""A write workload whose data shows whether a snapshot or a recovered AOF is point-in-time consistent."""

import threading

from support.wait import wait_until


class Writer(threading.Thread):
    """Writes numbered rounds: first a pair of keys atomically, then STEPS keys one by one.

    Invariant: both keys of the pair are equal, and the steps are in order and at most one round behind the pair.
    To continue an earlier writer's data, pass the result of check_rounds as `begin`."""

    STEPS = 6

    def __init__(self, server, name, begin=0):
        super().__init__()
        self.client = server.client(timeout=30)
        self.name = name
        self.round_number = max(begin - 1, 0)  # repeat the round that may be incomplete
        self.should_stop = False
        self.failure = None

    def run(self):
        try:
            while not self.should_stop:
                self.round_number += 1
                round_number = self.round_number
                value = b"%d" % round_number
                if round_number % 7 == 0:
                    value = value.ljust(3000, b" ")
                if round_number % 2:
                    self.client("MSET", f"{self.name}:left", value, f"{self.name}:right", value)
                else:
                    self.client.pipeline(("MULTI",), ("SET", f"{self.name}:left", value),
                                         ("SET", f"{self.name}:right", value), ("EXEC",))
                for step in range(self.STEPS):
                    self.client("SET", f"{self.name}:{step}", value)
                if round_number % 5 == 0:
                    self.client("RENAME", f"{self.name}:left", f"{self.name}:other")
                    self.client("RENAME", f"{self.name}:other", f"{self.name}:left")
        except Exception as failure:  # noqa: BLE001
            self.failure = failure

    def wait_for_round(self, number, seconds=30):
        wait_until(lambda: self.round_number >= number or self.failure, seconds)
        assert self.round_number >= number, self.failure


def check_rounds(reader, name):
    def rounds(key):
        return int(reader("GET", f"{name}:{key}") or 0)

    # RENAME is atomic, so the left key exists under one of its two names.
    left = rounds("left") or rounds("other")
    assert left == rounds("right")
    steps = [left] + [rounds(step) for step in range(Writer.STEPS)]
    assert sorted(steps, reverse=True) == steps, steps
    assert steps[0] - steps[-1] <= 1, steps
    return left
