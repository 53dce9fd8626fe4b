"""Non-interference: keys that a user may not read do not decide its replies.

Two servers run the same steps, except for those that build the hidden keys. If the user has no access to these keys, their values
differ or the second server lacks them. If it may write them, they have the same types, names and sizes, but other digits.
The user must get the same replies from both, apart from the exceptions in SECURITY.md.

A difference counts only if it follows the hidden keys in eight more runs, with the servers changing roles. So replies
that are random or hold counters are not judged, and neither is timing.
"""

import itertools
import re

from generators.grammar import UNKNOWN
from generators.search import Check, Finding, first_difference
from generators.session import LAST_REPLY, is_error, plain, without_details
from support.server import ROOT

NUMBER = re.compile(rb"(?<![\w[])(?<!\d[eE][+-])\d+")  # not in a name, an index or an exponent, which decides a number's length
TIMES = re.compile(rb"(\+[\w ]*[Tt]ime\r\n)(?:,|\$\d+\r\n)[^\r]*")  # of FT.HYBRID and FT.PROFILE
OTHER_DIGITS = bytes.maketrans(b"123456789", b"214365987")
SIZES = ("error", "error_rate", "probability")  # the names of the doubles from which a sketch computes its size
# Other digits can still change a size, as that of a HyperLogLog or of a range of scores. These commands show that.
SIZE_COMMANDS = ("STRLEN", "LLEN", "SCARD", "ZCARD", "HLEN", "XLEN")
# A reply that is random, or depends on the process, is unlikely to follow the hidden data so many times.
CONFIRMATIONS = 8
OPTION_ROUNDS = 5  # the number of options that are tried on each large read
USERS = {"admin": "default", "hidden": "owner", "hidden, first server only": "owner", "user": "user"}  # by Step.who


def read_exceptions():
    """Returns the (access, words of a command) in the table of SECURITY.md. Access is "none" or "write".

    A row that describes its commands instead of listing them excepts nothing here."""
    section = (ROOT / "docs/SECURITY.md").read_text().partition("## What hidden keys can decide")[2].partition("\n## ")[0]
    rows = re.findall(r"^\| (none|write) \| ([^|a-z]*) \|", section, re.MULTILINE)
    return [(access, name.encode().split()) for access, names in rows for name in names.split(",")]


def patterns(access, keys):
    """The ACL rules for exactly these keys. A pattern cannot hold a blank or a null byte."""
    return [access + re.sub(rb"[][*?\\]", rb"\\\g<0>", key) for key in keys if not re.search(rb"[\s\0]", key)]


def with_other_digits(step):
    """The key must keep its size, so arguments that set it stay, and so do those whose meaning is unknown."""
    args = (NUMBER.sub(lambda match: match[0].translate(OTHER_DIGITS), arg)
            if role.kind in ("string", "double") and role.name not in SIZES and role is not UNKNOWN else arg
            for arg, role in zip(step.args, step.roles))
    return step._replace(args=tuple(args))


def comparable(step, reply):
    reply = TIMES.sub(rb"\1", reply) if b"ime\r\n" in reply else reply
    is_unordered = step.command and "nondeterministic_output_order" in step.command.tips
    return b"\r\n".join(sorted(reply.split(b"\r\n"))) if is_unordered and not is_error(reply) else reply


class NonInterference(Check):
    """`length` is the number of the user's steps, and `probes` that of the large reads that run() adds."""

    def __init__(self, lab, knowledge, length=60, probes=40):
        super().__init__(lab, knowledge)
        self.length, self.probes, self.exceptions = length, probes, read_exceptions()
        # The check of the keys in the arguments does not protect a command that finds its keys by itself.
        self.focuses += [command for command in self.focuses if command.is_data and not command.key_flags] * 4

    @staticmethod
    def is_focus(command):
        return "admin" not in command.categories or command.is_data

    def start(self):
        self.servers = [self.lab.start(2, {"search-timeout": 100}) for _ in range(2)]

    def run(self, generator):
        """Adds large variants of the reads that come near the hidden keys: work on these keys may reach a limit."""
        steps = self.episode(generator)
        if generator.focus.is_data and not generator.focus.key_flags:
            at = next((at for at, step in enumerate(steps) if step.who == "user" and step.command is generator.focus), len(steps))
            probes = self.attempt(self.large_reads, generator, steps[:at], steps[at:] + generator.scene)
            if isinstance(probes, Finding):
                return steps, probes
            steps[at:at] = probes or []
        self.counts.update(steps=len(steps))
        return steps, self.attempt(self.judge, steps)

    def large_reads(self, generator, setup, candidates):
        """Large reads are expensive, and most changes spoil a read. So each change is first tried on a small scale."""
        reads = [step._replace(who="user") for step in candidates if step.command and not step.keys and not step.command.may_write]
        reads = self.near_hidden_keys(setup, [step for step in reads if LAST_REPLY not in step.args and not self.is_excepted(step, False)])
        if not reads:
            return []
        reads = generator.random.choices(reads, k=self.probes * 2)
        for _ in range(OPTION_ROUNDS):
            variants = [generator.with_option(step) for step in reads]
            near = set(self.near_hidden_keys(setup, variants))
            reads = [variant if variant in near else step for step, variant in zip(reads, variants)]
        changes = [(step, generator.chance()) for step in reads * 2]
        small = {generator.fork(seed).grow(step, 3): (step, seed) for step, seed in changes}
        near = self.near_hidden_keys(setup, [step for step in small if step != small[step][0]])
        return [generator.fork(seed).grow(step, generator.pick((100, 10000, 10000))) for step, seed in map(small.get, near[:self.probes])]

    def near_hidden_keys(self, setup, reads):
        """The reads whose replies differ between the servers for a user who sees everything."""
        reads = list(dict.fromkeys(reads))
        steps = setup + [step._replace(who="admin") for step in reads]
        first, second = (self.play(server, steps, is_second)[len(setup):] for server, is_second in zip(self.servers, (False, True)))
        return [step for step, one, other in zip(reads, first, second) if one != other]

    def episode(self, generator):
        body = generator.body(self.length if generator.focus.is_data else 4, lambda command: self.is_focus(command) and command.is_data)
        body = [generator.grow(step, generator.pick((30, 1000))) if generator.chance() < 0.05 else step for step in body]
        keys = list(dict.fromkeys(key for step in generator.setup for key in step.keys))
        share = generator.pick((0.5, 0.5, 1))
        hidden = [key for key in keys if generator.chance() < share] or keys[:1]
        visible = [key for key in dict.fromkeys(key for step in generator.setup + body for key in step.keys) if key not in hidden]
        is_writable = generator.chance() < (0.7 if generator.focus.key_flags else 0.3)
        hidden_who = "hidden" if is_writable or generator.chance() < 0.4 else "hidden, first server only"

        def who(step):
            if step.command.family == "scripting" or not set(step.keys) <= set(hidden):
                return "user"
            return hidden_who if step.keys else "admin"

        rules = [*patterns(b"~", visible), *patterns(b"%W~", hidden if is_writable else ())]
        role = plain("ACL", "SETROLE", "keys", "resetkeys", "+@all", "allchannels", *rules, who="admin")
        rules = ["role=keys"] if len(visible) % 2 else rules
        return [role, plain("ACL", "SETUSER", "owner", *patterns(b"~", hidden), who="admin"), plain("ACL", "SETUSER", "user", *rules, who="admin"),
                plain("HELLO", generator.pick((2, 3)), who="admin"),
                *(step._replace(who=who(step)) for step in generator.setup),
                *(plain(name, key, who="hidden") for key in hidden if is_writable for name in SIZE_COMMANDS),
                *(step._replace(who="user") for step in body),
                *(plain("DEBUG", "DIGEST-VALUE", key, who="user") for key in visible)]

    def play(self, server, steps, is_second):
        """Returns a reply for each step."""
        server.empty()
        server.do(*(f"ACL SETUSER {name} reset on nopass +@all allchannels" for name in ("owner", "user")))
        sent, positions, name = [], [], None
        for step in steps:
            if USERS[step.who] != name:
                sent.append(plain("AUTH", name := USERS[step.who], "any"))
            positions.append(len(sent))
            if is_second and name == "owner" and step.roles:
                step = with_other_digits(step) if step.who == "hidden" else plain("PING")
            sent.append(step)
        with self.lab.session(server, login=("AUTH", "user", "any")) as session:
            replies = session.run(sent)
        return [comparable(step, replies[at]) for step, at in zip(steps, positions)]

    def is_excepted(self, step, is_writable):
        words = [arg.upper() for arg in step.args]
        return step.command and any(name[0] == words[0] and set(name) <= set(words) for access, name in self.exceptions if is_writable or access == "none")

    def suspects(self, steps, first, second, is_writable):
        """Yields the positions of the replies that differ, and may not."""
        for at, step in enumerate(steps):
            if first[at] == second[at]:
                continue
            has_other_arguments = LAST_REPLY in step.args and first[at - 1] != second[at - 1]  # that reply is judged itself
            if step.who == "user" and not has_other_arguments and not self.is_excepted(step, is_writable):
                yield at
            elif step.who == "user" and step.command.may_write:
                return  # from here on, the keys may differ in other ways
            elif step.who == "hidden" and is_writable and any(is_error(reply) or reply[:1] == b":" for reply in (first[at], second[at])):
                return  # the hidden keys do not have the same sizes

    def follows_hidden_keys(self, steps, replies):
        """Whether the last reply depends only on the hidden keys, whichever server has them."""
        turns = itertools.islice(itertools.cycle(((0, True), (1, False), (0, False), (1, True))), CONFIRMATIONS)
        return all(self.play(self.servers[server], steps, is_second)[-1] == replies[is_second] for server, is_second in turns)

    def judge(self, steps):
        is_writable = any(arg.startswith(b"%W~") for step in steps if step.who == "admin" for arg in step.args)
        first, second = (self.play(server, steps, is_second) for server, is_second in zip(self.servers, (False, True)))
        findings = {}
        for at in self.suspects(steps, first, second, is_writable):
            error = next(filter(is_error, (first[at], second[at])), b"").decode("latin-1")
            subject = f"the reply to {steps[at].command.name}" if steps[at].command else "the value of a visible key"
            kind = f"{subject} depends on a key with {'write' if is_writable else 'no'} access" + f": {without_details(error)[:60]}" * bool(error)
            causes = [step for step, following in zip(steps[:at], steps[1:])
                      if not step.command or "readonly" not in step.command.flags or LAST_REPLY in following.args]
            findings.setdefault(kind, (Finding(kind, first_difference(first[at], second[at]), [*causes, steps[at]]), (first[at], second[at])))
        unreported = sorted(findings.values(), key=lambda pair: pair[0].kind in self.reported)
        return next((finding for finding, replies in unreported
                     if finding.kind in self.reported or self.follows_hidden_keys(finding.steps, replies)), None)
