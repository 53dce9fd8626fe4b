"""A load of the history checker (test/history) that lives through the end of its server, and judges what the server holds afterwards."""

import subprocess

SHARDS = (*range(1, 9), 16)
BACKENDS = ("io_uring", "epoll")
LOADS = ("registers", "registers-calls", "registers-multi", "lists-multi", "lists-script", "bank", "bank-flushed", "causal", "counters",
         "ring", "whole", "expiring", "jobs")
EVERYSEC_LOSS_SECONDS = 2.0


def loads(chance, count):
    """So many loads; each one comes before any comes again."""
    chosen = []
    while len(chosen) < count:
        chosen += chance.sample(LOADS, len(LOADS))
    return chosen[:count]


def start_again(server, chance):
    """With another number of shards; now and then twice, because the second start reads what the first one has left."""
    for _ in range(chance.choice((1, 1, 1, 2))):
        if server.is_alive():
            server.kill()
        server.start(shards=chance.choice(SHARDS), backend=chance.choice(BACKENDS))


class Life:
    """From the moment at which the load runs until the verdict. The caller ends the server and starts it again in between. Where that
    fails nothing is left of the load (`with`)."""

    def __init__(self, program, server, load, seed):
        self.what = f"--load {load} --seed {seed}"
        self.server = server
        self.process = subprocess.Popen([program, "--crash", "--port", str(server.port), *self.what.split()],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        if self.process.stdout.readline() != "begun\n":
            raise AssertionError(f"{self.what}: {self.end()}")

    def end(self, word=""):
        try:
            out, fault = self.process.communicate(word, timeout=120)
        except subprocess.TimeoutExpired:
            self.process.kill()
            out, fault = self.process.communicate()
        return out + fault

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.process.poll() is None:
            self.process.kill()
            self.process.communicate()

    def judge(self, safe="inf"):
        """The server is back. What had been answered before `safe` (time.monotonic()) has to be there; all, if it is not given. Gives
        what is wrong; nothing: the state has an explanation."""
        verdict = self.end(f"{self.server.port} {safe}\n")
        return f"{self.what}, then {self.server.shards} shards: {verdict}" if self.process.returncode else ""
