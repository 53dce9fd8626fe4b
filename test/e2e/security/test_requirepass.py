"""`requirepass` beside the declarations of the user `default`."""

import contextlib
import subprocess

import pytest
from support.resp import Error
from support.sentinel import Node

OPEN = "user default on nopass ~* &* +@all"


@pytest.fixture
def new_node():
    """new_node(lines, flags, name=text) gives a server that is not started yet, with more files in its directory."""
    with contextlib.ExitStack() as stack:
        def make(lines, flags=(), **files):
            node = Node(["shards 1", *lines], flags=flags)
            stack.callback(node.stop)
            for name, text in files.items():
                (node.data_dir / name).write_text(text)
            return node
        yield make


def passwords(node):
    """Which of the passwords of these tests let a client in; None stands for no password."""
    if not isinstance(node("ACL", "WHOAMI"), Error):
        return [None]
    return [password for password in ("s3cret", "0ther") if node("AUTH", password) == "OK"]


def logged_in(node, password="s3cret"):
    client = node.client()
    assert client("AUTH", password) == "OK"
    return client


def restart(node):
    assert node.terminate() == 0
    return node.start()


def check_config(node):
    program, *arguments = node.command()
    return subprocess.run([program, "--check-config", *arguments], cwd=node.data_dir, capture_output=True, text=True, check=True).stdout


@pytest.mark.parametrize("lines, flags, files, accepted, words", [
    (["requirepass s3cret", OPEN], [], {}, "s3cret", ["overrides 'nopass'", "node.conf:5)"]),
    ([OPEN], ["--requirepass", "s3cret"], {}, "s3cret", ["overrides 'nopass'", "node.conf:4)"]),
    (["requirepass s3cret"], f"--{OPEN}".split(), {}, "s3cret", ["overrides 'nopass'", "(command line)"]),
    (["requirepass s3cret", "include users"], [], {"users": f"\n{OPEN}\n"}, "s3cret", ["overrides 'nopass'", "(users:2)"]),
    (["requirepass s3cret", "aclfile users"], [], {"users": f"user a\n{OPEN}\n"}, "s3cret", ["overrides 'nopass'", "(users:2)"]),
    (["requirepass s3cret", "aclfile users"], [], {"users": "user a\n"}, "s3cret", ["the aclfile users has no line"]),
    (["requirepass s3cret", "user default on >0ther +@all"], [], {}, "0ther", ["not a password", "node.conf:5) wins"]),
    (["requirepass s3cret", "aclfile users"], [], {"users": "user default on >0ther +@all"}, "0ther", ["(users:1) wins"]),
    (["requirepass s3cret", "user default on +@all"], [], {}, "", ["not a password", "node.conf:5) wins"]),
    (["requirepass s3cret", "user default off nopass +@all"], [], {}, "", ["overrides 'nopass'"]),
    (["requirepass s3cret", OPEN], ["--sentinel"], {}, "s3cret", ["overrides 'nopass'", "node.conf:5)"]),
])
def test_the_start_and_the_check_name_what_is_overridden(new_node, lines, flags, files, accepted, words):
    node = new_node(lines, flags, **files)
    report = check_config(node)
    assert passwords(node.start()) == accepted.split()
    for text in (report, node.log()):
        assert all(word in text for word in words) and "s3cret" not in text and "0ther" not in text, text
    assert "0 wrong, 1 ignored" in report


@pytest.mark.parametrize("flags, save", [([], "CONFIG REWRITE"), (["--sentinel"], "SENTINEL FLUSHCONFIG")])
def test_a_password_that_is_added_to_a_saved_file_applies(new_node, flags, save):
    node = new_node([], flags).start()
    assert node.client().pipeline("ACL SETUSER app on >pw ~app:* +@all", save) == ["OK", "OK"]
    assert node.terminate() == 0
    node.file.write_text(node.file.read_text() + "requirepass s3cret\n")
    assert passwords(node.start()) == ["s3cret"] and node("AUTH", "app", "pw") == "OK"
    assert logged_in(node).do(save) == "OK"
    assert "requirepass" not in check_config(node)
    assert passwords(restart(node)) == ["s3cret"]


def test_acl_load_keeps_the_password(new_node):
    node = new_node(["aclfile users"], users="user a\n").start()
    client = node.client()
    assert client.pipeline("CONFIG SET requirepass s3cret", "ACL LOAD") == ["OK", "OK"]
    assert passwords(node) == ["s3cret"]
    assert client.pipeline("ACL SETUSER default nopass", "ACL SAVE") == ["OK", "OK"]
    assert passwords(node) == [None] and "requirepass is still set" in node.log()
    assert client.do("ACL LOAD") == "OK"
    assert passwords(node) == ["s3cret"] and "(users:2)" in node.log()
    assert client.pipeline(("CONFIG", "SET", "requirepass", ""), "ACL LOAD") == ["OK", "OK"]
    assert passwords(node) == [None]


OPENINGS = [("ACL", "SETUSER", "default", "nopass"), ("CONFIG", "SET", "requirepass", "")]


@pytest.mark.parametrize("opening", OPENINGS)
@pytest.mark.parametrize("lines, name", [([], "operator"), (["include users"], "operator"), ([], "sentinel-basalt-1")])
def test_rewrite_saves_that_the_password_was_removed(new_node, opening, lines, name):
    node = new_node(["requirepass s3cret", *lines], users=OPEN).start()
    assert passwords(node) == ["s3cret"]
    assert logged_in(node).pipeline(opening, ("CLIENT", "SETNAME", name), "CONFIG REWRITE") == ["OK"] * 3
    assert passwords(restart(node)) == [None] and "s3cret" not in node.file.read_text()


@pytest.mark.parametrize("opening", OPENINGS)
@pytest.mark.parametrize("lines, flags", [(["include more"], []), ([], ["--requirepass", "s3cret"])])
def test_rewrite_fails_while_a_restart_would_bring_the_password_back(new_node, opening, lines, flags):
    node = new_node(lines, flags, more="requirepass s3cret\n").start()
    before = node.file.read_text()
    assert "a restart would give it the requirepass" in logged_in(node).pipeline(opening, "CONFIG REWRITE")[1]
    assert node.file.read_text() == before


def test_rewrite_keeps_the_line_that_clears_an_included_password(new_node):
    node = new_node(["include more", 'requirepass ""'], more="requirepass s3cret\n").start()
    assert node("CONFIG", "REWRITE") == "OK"
    assert passwords(restart(node)) == [None]


def test_rewrite_saves_a_password_beside_an_included_nopass(new_node):
    node = new_node(["include users"], users=OPEN).start()
    assert node.client().pipeline("CONFIG SET requirepass s3cret", "CONFIG REWRITE") == ["OK", "OK"]
    assert passwords(restart(node)) == ["s3cret"]


def test_a_sentinel_never_removes_its_password(new_node):
    node = new_node(["requirepass s3cret"], ["--sentinel"]).start()
    assert logged_in(node).pipeline("ACL SETUSER default nopass", "SENTINEL FLUSHCONFIG") == ["OK", "OK"]
    assert "requirepass is still set" in node.log()
    assert passwords(restart(node)) == ["s3cret"]


def test_setting_the_same_password_again_closes_an_opened_server(new_node):
    node = new_node(["requirepass s3cret"]).start()
    client = logged_in(node)
    assert client("ACL", "SETUSER", "default", "nopass") == "OK"
    assert client("CONFIG", "SET", "requirepass", "s3cret") == "OK"
    assert passwords(node) == ["s3cret"]
    assert client("ACL", "SETUSER", "default", ">0ther") == "OK"
    assert client("CONFIG", "SET", "requirepass", "s3cret") == "OK"
    assert passwords(node) == ["s3cret", "0ther"]
