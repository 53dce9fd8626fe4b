"""Runs the episodes of a check, shrinks those that fail, and groups the findings.

Two outcomes do not fail a search. An episode is *abandoned* if a reply takes longer than --patience or exceeds the
output limit, or if a key expires while it is compared. A finding is *not repeatable* if it does not occur three times
in a row; a crash always counts.

If a reply is missing while other clients are served, the cause is usually a script that loops. Otherwise repeat the
seed on an idle machine."""

import collections
import itertools
import re
import subprocess
import time
from dataclasses import dataclass

from generators.generator import Generator, replaced
from generators.session import Abandoned, without_details
from support.resp import Closed

DEATH = "the server exited"
SHOWN_BYTES_MAX = 500


@dataclass
class Finding:
    """A failure. Those of equal `kind` count as duplicates, so it has no key names or numbers; `detail` has them.

    A check may set `steps` if it knows that a part of the episode is enough."""

    kind: str
    detail: str
    steps: list = None
    seed: int = None

    def __str__(self):
        return "\n".join([f"seed {self.seed}: {self.kind}", f"  {self.detail}", *(f"    {show_step(step)}" for step in self.steps)])


def first_difference(one, other):
    """Shows two values around the first place where they differ."""
    one, other = repr(one), repr(other)
    at = next((at for at, (a, b) in enumerate(zip(one, other)) if a != b), min(len(one), len(other)))
    return " against ".join("…" * (at > 80) + text[max(0, at - 80):at + 80] for text in (one, other))


def quoted(arg):
    """The argument in the syntax of redis-cli."""
    if re.fullmatch(rb"[!#-&(-~]+", arg):
        return arg.decode()
    if re.fullmatch(rb"[ -&(-~]*", arg):
        return f"'{arg.decode()}'"
    return '"' + "".join(chr(char) if 32 <= char < 127 and char not in b'"\\' else f"\\x{char:02x}" for char in arg) + '"'


def show_step(step):
    """One line. A text that is repeated N times is shown as «text»×N."""
    line = re.sub(r"(.{1,80}?)\1{11,}", lambda match: f"«{match[1]}»×{len(match[0]) // len(match[1])}", " ".join(map(quoted, step.args))[:300000])
    line = line if len(line) < SHOWN_BYTES_MAX else f"{line[:SHOWN_BYTES_MAX]}… ({len(step.args)} arguments)"
    return f"{step.who}: " * bool(step.who) + line + f"    ({step.via})" * bool(step.via)


class Check:
    """A property of the server. A subclass defines:

    is_focus(command)   whether episodes concentrate on this command
    start()             starts its servers
    episode(generator)  returns the steps of an episode, unless the subclass has its own run()
    judge(steps)        runs them from an empty server, and returns a Finding or None"""

    shrink_runs_max = 150

    def __init__(self, lab, knowledge):
        self.lab, self.knowledge, self.counts, self.reported = lab, knowledge, collections.Counter(), set()
        self.seed, self.unjudged = None, collections.defaultdict(set)  # the current seed; reason -> seeds
        self.summary = []  # lines to print after the search
        self.focuses = [command for command in knowledge.commands.values() if self.is_focus(command)]

    def focus_of(self, seed):
        """Consecutive seeds visit all commands. The stride is a prime, so that a short run sees many families."""
        return self.focuses[seed * 7919 % len(self.focuses)]

    def attempt(self, action, *arguments):
        """Calls a method that uses the servers. A server that has died is a finding. After any trouble the servers are replaced."""
        if not self.lab.servers:
            self.start()
        try:
            return action(*arguments)
        except (Abandoned, Closed, OSError) as trouble:
            finding = next(filter(None, map(death_of, self.lab.servers)), None)
            if not finding:
                self.unjudged[f"abandoned: {trouble}"[:60]].add(self.seed)
            self.lab.stop_servers()
            return finding

    def run(self, generator):
        """Returns the steps of an episode, and its finding or None."""
        steps = self.episode(generator)
        self.counts.update(steps=len(steps))
        return steps, self.attempt(self.judge, steps)

    def finish(self):
        """Yields the findings that only the end of a search can show."""
        yield from ()

    def repeats(self, finding, steps):
        """Returns the finding of these steps if it is of the same kind."""
        found = self.attempt(self.judge, steps)
        return found if found and found.kind == finding.kind else None


def death_of(server):
    """Returns a finding if the server has exited, or does so within a moment."""
    try:
        server.process.wait(0.5 if server.error_reports() else 0.05)
    except subprocess.TimeoutExpired:
        return None
    reason = server.error_reports().partition("\n")[0] or server.last_warnings() or f"status {server.process.returncode}"
    return Finding(f"{DEATH}: {without_details(reason.rpartition(' # ')[2])}", reason)


def without_chunks(items):
    """Yields (start, end) of the parts to try leaving out: halves, then quarters and so on. `items()` is the current list."""
    size = len(items())
    while size > 1:
        size = (size + 1) // 2
        for start in range((len(items()) - 1) // size * size, -1, -size):
            yield start, start + size


def shrink(check, finding):
    """Leaves out steps, wrappers and arguments for as long as a finding of the same kind remains."""
    runs = itertools.count()

    def keep_if_failing(steps):
        if steps and steps != finding.steps and next(runs) < check.shrink_runs_max and (found := check.repeats(finding, steps)):
            finding.steps, finding.detail = steps, found.detail

    for start, end in without_chunks(lambda: finding.steps) if len(finding.steps) > 8 else ():
        keep_if_failing(finding.steps[:start] + finding.steps[end:])
    for at in reversed(range(len(finding.steps))):
        keep_if_failing(finding.steps[:at] + finding.steps[at + 1:])
    for at in [at for at, step in enumerate(finding.steps) if step.command][::-1]:  # the others belong to the check
        def change(step):
            keep_if_failing([*finding.steps[:at], step, *finding.steps[at + 1:]])

        if finding.steps[at].via == "script":
            change(finding.steps[at]._replace(via=""))
        for start, end in itertools.islice(without_chunks(lambda: finding.steps[at].args[2:]), 10):
            change(replaced(finding.steps[at], start + 2, end + 2, (), ()))


def search(check, seeds, seconds=float("inf")):
    """Yields the first finding of each kind, shrunk. Later ones are only counted."""
    deadline = time.monotonic() + seconds
    for seed in itertools.takewhile(lambda _: time.monotonic() < deadline, seeds):
        check.seed = seed
        steps, finding = check.run(Generator(check.knowledge, seed, check.focus_of(seed)))
        steps = finding and finding.steps or steps
        check.counts.update(episodes=1)
        if finding and finding.kind in check.reported:
            check.counts.update(duplicates=1)
        elif finding and not finding.kind.startswith(DEATH) and not (check.repeats(finding, steps) and check.repeats(finding, steps)):
            check.unjudged[f"not repeatable: {finding.kind}"].add(seed)  # for example, a key expired after a slow command
        elif finding:
            finding.steps, finding.seed = steps, seed
            shrink(check, finding)
            check.reported.add(finding.kind)
            yield finding
    yield from check.finish()
