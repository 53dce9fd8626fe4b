"""The syntax of every command, read from a running server with COMMAND and COMMAND DOCS."""

import itertools
import re
from dataclasses import dataclass, field

# An integer with such a name gives the length of the list that follows it.
COUNT_NAME = re.compile(r"num(keys|fields|ids)|nargs|count")
NUMBER = {"integer": re.compile(rb"[-+#]?\d+"), "double": re.compile(rb"(?i)[-+(]*(\d*\.?\d+(e[-+]?\d+)?|inf|nan)")}
# The commands of these groups control a connection or the server, unless they are in @read or @write.
CONTROL_GROUPS = ("server", "connection", "pubsub", "cluster", "transactions")
GENERAL_CATEGORIES = {"read", "write", "fast", "slow", "admin", "dangerous", "blocking"}
MATCH_STEPS_MAX = 400


@dataclass(eq=False)
class Node:
    """One argument of COMMAND DOCS. `kind` is key, string, integer, double, pure-token, block or oneof."""

    name: str
    kind: str
    token: bytes = None
    is_optional: bool = False
    is_multiple: bool = False
    repeats_token: bool = False
    children: list = field(default_factory=list)
    is_count: bool = False
    repeat_width: int = 0  # the number of words in one repetition of the list that it is in, or 0

    def walk(self):
        yield self
        for child in self.children:
            yield from child.walk()

    def first_tokens(self):
        """The keywords with which it can begin."""
        if self.token is not None:
            return {self.token}
        return {token for child in self.children[:None if self.kind == "oneof" else 1] for token in child.first_tokens()}

    def width(self):
        """The number of words in its shortest form, without its own keyword."""
        widths = [child.width() + (child.token is not None) for child in self.children if not child.is_optional]
        return {"pure-token": 0, "oneof": min(widths, default=0), "block": sum(widths)}.get(self.kind, 1)


KEYWORD = Node("keyword", "pure-token")  # the role of a keyword, and of the command's name
UNKNOWN = Node("unknown", "string", repeat_width=1)  # the role of a word of an example that does not fit the syntax


def read_nodes(arguments, repeat_width=0):
    nodes = []
    for argument in map(dict, arguments):
        kind, flags = argument[b"type"].decode(), argument.get(b"flags", ())
        node = Node(argument[b"name"].decode(), {"unix-time": "integer", "pattern": "string"}.get(kind, kind), argument.get(b"token"),
                    "optional" in flags, "multiple" in flags, "multiple_token" in flags, read_nodes(argument.get(b"arguments", ())))
        if node.is_multiple:
            for inner in node.walk():
                inner.repeat_width = inner.repeat_width or node.width() + node.repeats_token
        nodes.append(node)
    for node, following in itertools.pairwise(nodes):
        node.is_count = bool(COUNT_NAME.fullmatch(node.name)) and not node.token and following.is_multiple and not following.token
    return nodes


class Command:
    """A command or subcommand. `family` names its data type or group; `is_data` is false if it controls a connection or the server."""

    def __init__(self, info, doc):
        self.name = info[0].decode()
        self.words = tuple(info[0].upper().split(b"|"))
        self.flags, self.tips = set(info[2]), {tip.decode() if isinstance(tip, bytes) else tip for tip in info[7]}
        self.categories = {category[1:] for category in info[6]}
        self.key_flags = [set(dict(spec)[b"flags"]) for spec in info[8]]
        self.nodes = read_nodes(doc.get(b"arguments", ()))
        self.arity = info[1]
        group = doc[b"group"].decode()
        self.family = min(self.categories - GENERAL_CATEGORIES, default=group) if group == "module" else group
        self.is_data = group not in CONTROL_GROUPS or bool(self.categories & {"read", "write"})
        self.may_write = "write" in self.flags or (self.family == "scripting" and "readonly" not in self.flags and bool(self.key_flags))
        self.all_nodes = [inner for node in self.nodes for inner in node.walk()]
        self.keywords = [node.token for node in self.all_nodes if node.token and node.token.isalpha()]

    def roles_of(self, args):
        """Returns the node that each argument stands for."""
        head, matcher = len(self.words), Matcher(args)
        for end, roles in matcher.sequence(self.nodes, 0, head):
            if end == len(args):
                return (KEYWORD,) * head + roles
        leading = [node for node in self.nodes[:1] if not node.children and not node.token and not node.is_optional]
        rest = [KEYWORD if arg.upper() in self.keywords else UNKNOWN for arg in args[head + len(leading):]]
        return (*[KEYWORD] * head, *leading, *rest)[:len(args)]


class Matcher:
    """Parses arguments by backtracking. Each method yields (position after the match, roles). Options may come in any order."""

    def __init__(self, args):
        self.args, self.steps_left = args, MATCH_STEPS_MAX

    def word_at(self, at):
        return self.args[at].upper() if at < len(self.args) else None

    def sequence(self, nodes, index, at):
        self.steps_left -= 1
        if self.steps_left < 0:
            return
        for option in nodes:
            if option.is_optional and self.word_at(at) in option.first_tokens():
                yield from self.followed(self.repeated(option, at), lambda end: self.sequence(nodes, index, end))
        while index < len(nodes) and nodes[index].is_optional and nodes[index].first_tokens():
            index += 1
        if index == len(nodes):
            yield at, ()
            return
        yield from self.followed(self.repeated(nodes[index], at), lambda end: self.sequence(nodes, index + 1, end))
        if nodes[index].is_optional:
            yield from self.sequence(nodes, index + 1, at)

    @staticmethod
    def followed(matches, then):
        for middle, first in matches:
            for end, second in then(middle):
                yield end, first + second

    def repeated(self, node, at, is_first=True):
        head = ()
        if node.token is not None and (is_first or node.repeats_token):
            if self.word_at(at) != node.token:
                return
            head = (KEYWORD,)
        for middle, roles in self.single(node, at + len(head)):
            yield middle, head + roles
            if node.is_multiple and middle > at:
                yield from ((end, head + roles + more) for end, more in self.repeated(node, middle, False))

    def single(self, node, at):
        if node.kind == "pure-token":
            yield at, ()
        elif node.kind == "block":
            yield from self.sequence(node.children, 0, at)
        elif node.kind == "oneof":
            for child in node.children:
                yield from self.repeated(child, at)
        elif at < len(self.args) and (node.kind not in NUMBER or NUMBER[node.kind].fullmatch(self.args[at])):
            yield at + 1, (node,)


def read_commands(client):
    """Maps each name, such as "xgroup|create", to its Command. `client` must speak RESP3."""
    docs, commands = dict(client("COMMAND", "DOCS")), {}
    for info in client("COMMAND"):
        doc = dict(docs[info[0]])
        if not info[9] or info[1] == -1:  # the others need a subcommand
            commands[info[0].decode()] = Command(info, doc)
        for sub in info[9]:
            sub_doc = dict(doc.get(b"subcommands", ())).get(sub[0], ())  # internal subcommands have none
            commands[sub[0].decode()] = Command(sub, {b"group": doc[b"group"]} | dict(sub_doc))
    return dict(sorted(commands.items()))


def find_command(commands, args):
    """Returns the Command that the arguments call, or None."""
    name = b"|".join(args[:2]).lower().decode("latin-1")
    return commands.get(name) or commands.get(name.partition("|")[0])
