"""Compares COMMAND INFO and COMMAND DOCS of every command with Redis, except for prose and the history of arguments."""

import pytest

from extension import extension
from support.data_types import MODULES_OF_8_8
from support.resp import Map

DOC_FIELDS = ("since", "group", "doc_flags", "deprecated_since")
ARGUMENT_FIELDS = ("name", "type", "display_text", "token", "key_spec_index", "flags")
FLAG_CATEGORIES = {"@read", "@write", "@fast", "@slow"}  # only some commands of Redis's modules have them
# Commands to which Valkey 9.1 or Redis 8.10 add arguments. Their keywords must include those of Redis 8.8.
EXTENDED = ("bgsave", "bitcount", "client|kill", "client|list", "geosearch", "geosearchstore", "hsetex", "shutdown", "xread",
            "xreadgroup", "zscan")


def plain(reply):
    if isinstance(reply, Map):
        return {plain(name): plain(value) for name, value in reply if name != b"notes"}
    if isinstance(reply, list):
        return [plain(item) for item in reply]
    return reply.decode() if isinstance(reply, bytes) else reply


def arguments(doc):
    return [[*(argument.get(name) for name in ARGUMENT_FIELDS), arguments(argument)] for argument in doc.get("arguments", [])]


def keywords(doc):
    return {word for argument in doc.get("arguments", []) for word in (argument.get("token"), *keywords(argument)) if word}


def metadata(server, module):
    """Returns [name, info, documentation, arguments] for each command of the module, or of none."""
    client = server.client(3)
    infos = {info[0].lower(): info[1:9] for top in plain(client("COMMAND")) for info in (top, *top[9])}
    docs = plain(client("COMMAND", "DOCS"))
    docs |= {name: sub for doc in docs.values() for name, sub in doc.get("subcommands", {}).items()}
    docs = {name.lower(): doc for name, doc in docs.items() if doc.get("module") == module}
    for name, doc in docs.items() if module else ():
        infos[name][5] = sorted(set(infos[name][5]) - FLAG_CATEGORIES)
        extension(module, "adjust_metadata", lambda *_: None)(name, infos[name], doc)
    return [[name, repr(infos[name]), repr([doc.get(field) for field in DOC_FIELDS]),
             sorted(keywords(doc)) if name in EXTENDED else repr(arguments(doc))] for name, doc in sorted(docs.items())]


@pytest.mark.parametrize("peer_module", [None, *MODULES_OF_8_8])
def test_command_metadata_matches_redis(new_server, reference, peer_module):
    ours = metadata(new_server(), peer_module)
    names = [row[0] for row in ours]
    theirs = reference("commands", [DOC_FIELDS, ARGUMENT_FIELDS, EXTENDED], lambda redis: metadata(redis, peer_module))
    shared = [(ours[names.index(row[0])], row) for row in theirs if row[0] in names]
    assert len(shared) == len(ours) > 0 if peer_module else len(shared) > 390
    found = []
    for got, right in shared:
        if got[0] == "move":  # the arity allows Valkey's REPLACE
            got[1] = got[1].replace("[-3,", "[3,")
        if got[0] in EXTENDED:
            got[3] = [word for word in got[3] if word in right[3]]
        found += [f"{got[0]}\n  Redis:  {b}\n  Basalt: {a}" for a, b in zip(got, right) if a != b]
    assert not found, "\n".join(found)
