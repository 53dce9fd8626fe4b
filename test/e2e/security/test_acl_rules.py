"""The texts of ACL denials, as in Redis 8.8.0, and database ACLs, as in Valkey 9.1.0."""

import pytest

from support.resp import Error
from support.sample_data import pairs
from support.wait import wait_until

NO_DATABASE = "NOPERM No permissions to access database"


@pytest.fixture
def login(new_server):
    """login(rules) gives the connections of the default user and of the user u."""
    def connect(rules):
        server = new_server(shards=4)
        admin, user = server.client(), server.client()
        assert admin.do(f"ACL SETUSER u on nopass {rules}") == "OK"
        assert user.do("AUTH u x") == "OK"
        return admin, user
    return connect


def test_denials_have_the_texts_of_redis(login):
    admin, user = login("~a* &c +get +publish +eval")
    for command, reason, dry_run in [
            ("DEL a", "User u has no permissions to run the 'del' command", "run the 'del' command"),
            ("GET b", "No permissions to access a key", "access the 'b' key"),
            ("PUBLISH b x", "No permissions to access a channel", "access the 'b' channel")]:
        assert user.do(command) == f"NOPERM {reason}"
        assert user("EVAL", "return redis.pcall(unpack(ARGV))", 0, *command.split()) == f"ERR ACL failure in script: {reason}"
        assert admin.do(f"ACL DRYRUN u {command}").decode() == f"User u has no permissions to {dry_run}"


def test_a_database_is_checked_wherever_it_is_named(login):
    admin, user = login("~* +@all db=1,2")
    assert user.pipeline("GET a", "PING", "SELECT 99", "SELECT 1", "SET a 1") == [
        NO_DATABASE, "PONG", "ERR DB index is out of range", "OK", "OK"]
    for command in ("SELECT 3", "MOVE a 3", "COPY a b DB 3", "SWAPDB 1 3", "SWAPDB 0 1", "FLUSHALL"):
        assert user.do(command) == NO_DATABASE, command
        assert user("EVAL", "return redis.pcall(unpack(ARGV))", 0, *command.split()) == \
            "ERR ACL failure in script: No permissions to access database", command
        assert user("EVAL", "return redis.acl_check_cmd(unpack(ARGV))", 0, *command.split()) is None, command
        assert user.pipeline("MULTI", command, "DISCARD") == ["OK", NO_DATABASE, "OK"], command
    assert user.pipeline("COPY a b DB 2", "MOVE a 2", "SWAPDB 1 2", "DBSIZE", "FLUSHDB") == [1, 1, "OK", 2, "OK"]
    assert user.do("SELECT 3") == NO_DATABASE
    entry = pairs(admin.do("ACL LOG 1")[0])
    assert (entry[b"reason"], entry[b"object"]) == (b"database", b"3")
    assert b"acl_access_denied_db:20\r" in admin.do("INFO stats")
    assert admin.do("ACL DRYRUN u SELECT 3") == b"User u has no permissions to access database 3"
    assert pairs(admin.do("ACL GETUSER u"))[b"databases"] == b"db=1,2"
    assert b"databases" not in pairs(admin.do("ACL GETUSER default"))


def test_every_command_with_keys_needs_the_selected_database(login):
    admin, _ = login("~* &* +@all db=1")
    rows = [row for top in admin("COMMAND") for row in (top, *top[9]) if row[8] and "@pubsub" not in row[6]]
    assert len(rows) > 200
    for name, arity, *_ in rows:
        words = name.split(b"|")
        assert b"access database" in admin("ACL", "DRYRUN", "u", *words, *["1"] * (abs(arity) - len(words))), name


def test_transactions_and_scripts_follow_their_selects(login):
    _, user = login("~* +@all db=1 (+select +get ~* db=2)")
    assert user.pipeline("MULTI", "SELECT 1", "SET a 1", "SELECT 2", "GET a", "SELECT 1", "EXEC")[-1] == ["OK", "OK", "OK", None, "OK"]
    assert user.pipeline("MULTI", "SELECT 2", "SET a 1", "DISCARD", "SET a 2")[2:] == [
        "NOPERM User u has no permissions to run the 'set' command", "OK", "OK"]
    assert isinstance(user("EVAL", "redis.call('select',2) return redis.pcall('set','a',1)", 0), Error)


@pytest.mark.parametrize("change", ["db=0", "-select"])
def test_exec_stays_in_its_database_if_select_is_no_longer_allowed(login, change):
    admin, user = login("~* +@all db=0,1")
    keys = [f"k{n}" for n in range(8)]
    assert admin("MSET", *[word for key in keys for word in (key, "zero")]) == "OK"
    assert user.pipeline("MULTI", "SELECT 1", ("MGET", *keys)) == ["OK", "QUEUED", "QUEUED"]
    assert admin("ACL", "SETUSER", "u", change) == "OK"
    selected, values = user("EXEC")
    assert (selected.code, values) == ("NOPERM", [b"zero"] * len(keys))


def test_a_blocked_client_loses_its_database(login):
    admin, user = login("~* +@all db=0")
    user.send("BLPOP", "q", 0)
    wait_until(lambda: b"blocked_clients:1" in admin("INFO", "clients"))
    assert admin.do("ACL SETUSER u db=1") == "OK"
    assert user.read() == NO_DATABASE
