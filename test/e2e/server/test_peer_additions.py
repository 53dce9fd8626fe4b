"""Each status that COMPATIBILITY.md or CONFIG.md gives for an addition of Redis 8.10, Redis 8.12 or Valkey 9.2 is true of the server.
docs/tools/newer_peers.py has the examples, and names the sources.
The expected replies are fixed; no such peer is run."""

import re
import runpy
from pathlib import Path

from support.resp import Error
from support.server import tool

ROOT = Path(__file__).parents[3]
ADDED = runpy.run_path(ROOT / "docs/tools/newer_peers.py")
MISSING = (ROOT / "docs/guides/COMPATIBILITY.md").read_text().split("<!-- missing -->")[1].split("<!-- end -->")[0]
APPLIED, REFUSED, IGNORED = re.split(r"\n## (?:Refused|Ignored)\n", (ROOT / "docs/reference/CONFIG.md").read_text())
DIRECTIVES = dict(word.split("=") for text in ADDED["DIRECTIVES"].values() for word in text.split())


def status(what):
    return next((status for names, status in re.findall(r"(?m)^\| (.+) \| (.+) \|$", MISSING) if what in names), "implemented")


def directives_in(*sections):
    return {name: value for name, value in DIRECTIVES.items() if any(f"`{name}`" in section for section in sections)}


def test_commands_exist_or_fail_and_rules_may_name_them(new_server):
    client = new_server().client()
    for name in " ".join(ADDED["COMMANDS"].values()).split():
        words = name.upper().split("|")
        is_missing = status(f"`{' '.join(words)}`").startswith("missing")
        assert (client("COMMAND", "INFO", name) == [None]) == is_missing, name
        assert not is_missing or re.search("unknown|not supported", client(*words, "k")), name
        assert client("ACL", "SETUSER", "u", f"+{name}", f"-{name}") == "OK"


def test_options_work_or_fail(new_server):
    client = new_server(shards=2).client()
    for what, _, commands, expected in sum(ADDED["OPTIONS"].values(), []):
        *before, reply = client.pipeline("FLUSHALL", *commands.split("; "))
        assert not any(isinstance(earlier, Error) for earlier in before), what
        assert isinstance(reply, Error) == status(what).startswith("refused"), (what, reply)
        assert expected in reply if isinstance(reply, Error) else reply == expected, (what, reply)


def test_directives_are_applied_ignored_or_refused(tmp_path):
    (tmp_path / "a.conf").write_text("".join(f"{name} {value}\n" for name, value in DIRECTIVES.items()))
    report = tool("--check-config", tmp_path / "a.conf", code=1)
    assert re.findall(r":\d+: error: (\S+):", report) == list(directives_in(REFUSED))
    assert re.findall(r":\d+: ignored: (\S+):", report) == list(directives_in(IGNORED))


def test_a_file_with_all_that_is_not_refused_starts_and_can_be_rewritten(new_server, tmp_path):
    values = directives_in(APPLIED, IGNORED) | {"json-auto-create-deep-paths": "no"}
    values.pop("preload-file", None)
    (tmp_path / "a.conf").write_text("".join(f'{name} "{value}"\n' for name, value in values.items())
                                     + "loadmodule ./modules/redisjson/rejson.so\nrename-command TS.READ ''\n"
                                     + "user u on +@all -sentinel|get-primary-addr-by-name -search.clusterset\n")
    server = new_server(config_file=tmp_path / "a.conf")
    assert set(re.findall(r"'(\S+)' is accepted but has no effect", server.log_since_start())) == set(directives_in(IGNORED))
    assert server.client().do("CONFIG REWRITE") == "OK"
    server.terminate()
    client = server.start().client()
    assert {name: client("CONFIG", "GET", name)[1].decode() for name in values} == values
