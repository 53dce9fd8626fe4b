"""ACL roles of Valkey 9.2. Sources: its documentation of ACL SETROLE, GETROLE and DIGEST, and its unit test acl-role.
Not compared with a running server."""

import hashlib
import re
from pathlib import Path

import pytest

from support.sample_data import pairs
from support.sentinel import Deployment
from support.server import tool
from support.wait import wait_for_blocked


@pytest.fixture
def private(new_server):
    return new_server(shards=3)


def run(client, *commands):
    assert client.pipeline(*commands) == ["OK"] * len(commands)


def login(server, name="u"):
    client = server.client()
    run(client, ("AUTH", name, "any"))
    return client


def test_listings(private):
    admin = private.client()
    run(admin, "ACL SETROLE w ~w:* +set db=1", "ACL SETROLE default +get", "ACL SETROLE default %R~* (&c +publish)",
        "ACL SETUSER u ROLE=w,default,w", "ACL SETUSER v role=default role=w")
    assert admin.do("ACL LIST") == [b"role default %R~* resetchannels -@all +get (resetchannels &c -@all +publish)",
                                    b"role w ~w:* resetchannels db=1 -@all +set",
                                    b"user default on nopass sanitize-payload ~* &* +@all",
                                    b"user u off sanitize-payload resetchannels -@all role=default,w",
                                    b"user v off sanitize-payload resetchannels -@all role=w"]
    assert private.client(resp=3).do("ACL GETROLE w").as_dict() == {
        b"commands": b"-@all +set", b"keys": b"~w:*", b"channels": b"", b"databases": b"db=1", b"selectors": [], b"users": [b"u", b"v"]}
    assert pairs(admin.do("ACL GETROLE default"))[b"selectors"] == [
        [b"commands", b"-@all +publish", b"keys", b"", b"channels", b"&c", b"databases", b"alldbs"]]
    assert admin.do("ACL GETUSER u")[-2:] == [b"roles", [b"default", b"w"]]
    assert b"roles" not in admin.do("ACL GETUSER default")
    assert admin.pipeline("ACL ROLES", "ACL USERS", "ACL GETROLE u", "ACL GETUSER w") == [[b"default", b"w"], [b"default", b"u", b"v"], None, None]
    assert admin.do("AUTH w any").code == "WRONGPASS"
    assert admin.pipeline("ACL SETUSER u reset", "ACL DELUSER v w", "ACL DELROLE w default w u", "ACL ROLES") == ["OK", 1, 2, []]


def test_a_refused_command_changes_nothing(private):
    admin = private.client()
    run(admin, "ACL SETROLE used +get", "ACL SETROLE free", "ACL SETUSER u role=used")
    before = admin.do("ACL LIST")
    for rule in ("on", "off", "nopass", "resetpass", "reset", ">p", "role=free", "resetroles", "+nothing"):
        assert admin("ACL", "SETROLE", "used", "+set", rule).startswith(f"ERR Error in ACL SETROLE modifier '{rule}'")
    for name in ("", "a b", "a,b", 'a"', "a'", "a\\", "a\0", "\x7f", "é"):
        assert admin("ACL", "SETROLE", name).startswith("ERR Role names")
    for rule in ("role=", "role=free,", "role=,free", "(role=free)"):
        assert admin("ACL", "SETUSER", "u", rule).endswith("Syntax error")
    assert admin.do("ACL SETUSER u role=free,FREE").endswith("role does not exist")
    assert "'used' is assigned to one or more users" in admin.do("ACL DELROLE free used")
    assert admin.do("ACL LIST") == before


def test_one_selector_must_allow_the_whole_command(private):
    admin = private.client()
    run(admin, "ACL SETROLE a +mget +sort ~a", "ACL SETROLE b (+mget ~b)", "ACL SETUSER u on nopass role=a,b -mget +get ~c")
    client = login(private)
    assert client.pipeline("MGET a", "MGET b", "GET c") == [[None], [None], None]
    assert [reply.code for reply in client.pipeline("MGET a b", "GET a", "MGET c")] == ["NOPERM"] * 3
    entry = pairs(admin.do("ACL LOG 1")[0])
    assert (entry[b"username"], entry[b"reason"], entry[b"object"]) == (b"u", b"key", b"c")
    assert admin.pipeline("ACL DRYRUN u MGET b", "ACL DRYRUN u GET a") == ["OK", b"User u has no permissions to access the 'a' key"]
    assert "BY option of SORT denied" in client.do("SORT a BY w*")
    run(admin, "ACL SETROLE a %R~*")
    assert client.do("SORT a BY w*") == []


@pytest.mark.parametrize("change", ["ACL SETROLE all resetkeys resetchannels", "ACL SETUSER u role=few", "ACL LOAD"])
def test_a_change_reaches_every_kind_of_client(new_server, tmp_path, change):
    text = "user u on nopass role=all,few\nrole few +@all &kept\nrole all"
    (tmp_path / "acl").write_text(text + " +@all ~* &*")
    server = new_server(shards=3, args={"aclfile": tmp_path / "acl"})
    (tmp_path / "acl").write_text(text)
    plain, blocked, queued, lost, kept = (login(server) for _ in range(5))
    assert queued.pipeline("MULTI", "SET k v") == ["OK", "QUEUED"]
    assert lost.do("SUBSCRIBE lost")[2] == kept.do("SUBSCRIBE kept")[2] == 1
    blocked.send("BLPOP", "list", 0)
    wait_for_blocked(server, 1)
    assert server.client().pipeline(change, "PUBLISH lost m", "PUBLISH kept m") == ["OK", 0, 1]
    assert plain.do("GET k").code == blocked.reply().code == queued.do("EXEC")[0].code == "NOPERM"
    assert "ACL failure in script" in plain("EVAL", "return redis.call('GET', 'k')", 0)
    assert lost.is_closed()


def test_a_change_of_the_callers_role_applies_to_its_next_command(private):
    run(private.client(), "ACL SETROLE r +@all ~* &*", "ACL SETUSER u on nopass role=r")
    client = login(private)
    before, _, after = client.pipeline("MULTI", "INCR k", "ACL SETROLE r -incr", "INCR k", "EXEC")[-1]
    assert (before, after.code) == (1, "NOPERM")
    assert client.pipeline("ACL SETROLE r -acl", "ACL SETROLE r +acl")[1].code == "NOPERM"


def test_queries_and_cursors_follow_the_role(private):
    admin = private.client()
    run(admin, "FT.CREATE i SCHEMA n NUMERIC", "ACL SETROLE r +@all ~a*", "ACL SETUSER u on nopass role=r")
    admin.pipeline(*(("HSET", key, "n", 1) for key in ("a1", "a2", "a3", "b1")))
    client = login(private)
    assert client.do("FT.SEARCH i * LIMIT 0 0") == [3]
    cursor = client.do("FT.AGGREGATE i * LOAD 1 @__key WITHCURSOR COUNT 1")[1]
    assert client("FT.CURSOR", "READ", "i", cursor)[1] == cursor
    run(admin, "ACL SETROLE r resetkeys ~b*")
    assert client("FT.CURSOR", "READ", "i", cursor).code
    assert client.do("FT.SEARCH i * NOCONTENT") == [1, b"b1"]


@pytest.mark.parametrize("save", ["ACL SAVE", "CONFIG REWRITE"])
def test_roles_survive_a_restart(new_server, tmp_path, save):
    path, users = tmp_path / "a.conf", tmp_path / "acl"
    users.write_text("user default on nopass role=admin\nrole old\nrole admin +@all ~* &*\n")
    path.write_text(f"aclfile {users}" if save == "ACL SAVE" else users.read_text())
    server = new_server(config_file=path)
    admin = server.client()
    assert admin.do("ACL DELROLE old") == 1
    run(admin, ("ACL", "SETROLE", "(#=)", '~"', "(+get", "~a)"), "ACL SETUSER u (+set) role=admin,(#=)", save)
    lines = admin.do("ACL LIST")
    server.terminate()
    assert server.start().client().pipeline("ACL LIST", ("ACL", "DIGEST")) == [lines, hashlib.sha256(b"\n".join(lines) + b"\n").hexdigest().encode()]


@pytest.mark.parametrize("text, error", [("role a\nrole a", "Duplicate role"), ("role a,b", "commas"), ("role a on", "A role takes only"),
                                         ("user u role=a", "role does not exist")])
def test_wrong_declarations_are_refused(tmp_path, text, error):
    (tmp_path / "acl").write_text(text)
    assert error in tool("--check-config", tmp_path / "acl", code=1)
    assert error in tool("--check-config", "/dev/null", "--aclfile", tmp_path / "acl", code=1)


def test_a_sentinel_saves_its_roles():
    site = Deployment()
    try:
        node = site.add_sentinel("role r +ping", "user u on nopass role=r")
        assert node("ACL", "SETROLE", "r", "+sentinel|myid") == node("SENTINEL", "FLUSHCONFIG") == "OK"
        node.terminate()
        node.start()
        node.login = ("u", "any")
        assert isinstance(node("SENTINEL", "MYID"), bytes) and node("SENTINEL", "MASTERS").code == "NOPERM"
    finally:
        site.stop()


@pytest.mark.parametrize("rule", ["+@all", "role=worker", "(+@all)"])
def test_the_lockout_of_the_guide_stops_a_connected_user(private, rule):
    """Source: OPERATING.md. In Redis 8.8.0 too, `off` leaves connections logged in, and `-@all` does not affect selectors."""
    guide = (Path(__file__).parents[3] / "docs/guides/OPERATING.md").read_text()
    admin = private.client()
    run(admin, "ACL SETROLE worker +@all", f"ACL SETUSER USER on nopass {rule}")
    client = login(private, "USER")
    assert client("EVAL", "return 1", 0) == 1
    run(admin, re.search(r"redis-cli -r -1 (ACL SETUSER .*?) \|", guide)[1])
    assert client("EVAL", "return 1", 0).code == "NOPERM"
