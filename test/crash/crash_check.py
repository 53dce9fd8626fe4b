"""Runs a workload of the history checker (test/history) across a server crash and verifies the recovered data."""

import subprocess

SHARDS = (*range(1, 9), 16)
BACKENDS = ("io_uring", "epoll")
LOADS = ("registers", "registers-calls", "registers-multi", "lists-multi", "lists-script", "bank", "bank-flushed", "causal", "counters",
         "ring", "whole", "expiring", "jobs")
EVERYSEC_LOSS_SECONDS = 2.0


def pick_workloads(rng, count):
    """Returns `count` random workloads, using each once before repeating any."""
    chosen = []
    while len(chosen) < count:
        chosen += rng.sample(LOADS, len(LOADS))
    return chosen[:count]


def restart_randomized(server, rng):
    """Restarts with a random shard count and backend; sometimes twice, to also load the files that recovery wrote."""
    for _ in range(rng.choice((1, 1, 1, 2))):
        if server.is_alive():
            server.kill()
        server.start(shards=rng.choice(SHARDS), backend=rng.choice(BACKENDS))


class CrashCheck:
    """One checker process. The caller stops and restarts the server, then calls verify(). Leaving the `with` block
    kills the checker.
    """

    def __init__(self, program, server, load, seed, clients=8):
        self.arguments = f"--load {load} --seed {seed} --threads {clients}"
        self.server = server
        self.process = subprocess.Popen([program, "--crash", "--port", str(server.port), *self.arguments.split()],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        if self.process.stdout.readline() != "begun\n":
            raise AssertionError(f"{self.arguments}: {self.end()}")

    def end(self, stdin_text=""):
        try:
            out, stderr = self.process.communicate(stdin_text, timeout=120)
        except subprocess.TimeoutExpired:
            self.process.kill()
            out, stderr = self.process.communicate()
        return out + stderr

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.process.poll() is None:
            self.process.kill()
            self.process.communicate()

    def verify(self, safe="inf"):
        """Checks the restarted server; returns a description of the violation, or "".

        Writes acknowledged before `safe` (time.monotonic(); by default all writes) must have survived.
        """
        verdict = self.end(f"{self.server.port} {safe}\n")
        return f"{self.arguments}, then {self.server.shards} shards: {verdict}" if self.process.returncode else ""
