"""Configuration and ACL files as editors save them, and as people paste them."""

import contextlib
import subprocess

import pytest
from support.resp import Error
from support.sentinel import Node
from support.server import program_under_test

NO_BREAK, LEFT, RIGHT = "\u00a0", "\u201c", "\u201d"
FORMS = {
    "mark": lambda text: "\ufeff" + text,
    "marks of joined files": lambda text: "".join("\ufeff" + line for line in text.splitlines(True)),
    "CR": lambda text: text.replace("\n", "\r"),
    "mixed": lambda text: text.replace("\n", "\r", 2).replace("\n", "\r\n", 1),
    "tabs": lambda text: text.replace(" ", "\t"),
    "one tab": lambda text: text.replace(" ~", "\t~"),
    "spaces and capitals": lambda text: text.replace("user ", "USER ").replace("role ", "Role ").replace(" ", "  "),
}
USERS = "role reader +get\nuser app on >pw ~app:* (+set ~b) role=reader\nuser default on >s3cret ~* &* +@all\n"


@pytest.fixture
def new_node():
    with contextlib.ExitStack() as stack:
        def make(text, form=str, flags=(), login=("s3cret",), **files):
            node = Node([], flags=["--shards", "1", *flags], login=login)
            node.flags += ["--port", str(node.port), "--bind", "127.0.0.1"]
            stack.callback(node.stop)
            node.file.write_bytes(form(text).encode())
            for name, contents in files.items():
                (node.data_dir / name).write_bytes(form(contents).encode())
            return node.start()
        yield make


def restart(node):
    assert node.terminate() == 0
    return node.start()


def test_every_form_gives_the_result_of_the_clean_files(new_node):
    def results(form):
        node = new_node("# limits\nmaxmemory 64mb\ninclude more\naclfile users\n", form, more="hz 20\ntimeout 77\n", users=USERS)
        found = [node("CONFIG", "GET", "maxmemory", "hz", "timeout"), node("ACL", "LIST")]
        assert node("CONFIG", "SET", "maxmemory", "65mb") == node("CONFIG", "REWRITE") == node("ACL", "LOAD") == "OK"
        text = node.file.read_bytes().lower()
        assert text.count(b"maxmemory") == 1 and b"\r" not in text
        return [*found, restart(node)("CONFIG", "GET", "maxmemory", "hz", "timeout"), node("ACL", "LIST")]

    clean = results(str)
    assert clean[0] == [b"maxmemory", b"67108864", b"hz", b"20", b"timeout", b"77"] and len(clean[1]) == 3
    for name, form in FORMS.items():
        assert results(form) == clean, name


@pytest.mark.axes("name")
@pytest.mark.parametrize("name", ["mark", "CR"])
def test_a_sentinel_reads_and_saves_such_a_file(new_node, name):
    node = new_node("# group\nsentinel monitor m 127.0.0.1 1 2\nrequirepass s3cret\n", FORMS[name], ["--sentinel"])
    assert node("SENTINEL", "SET", "m", "quorum", "3") == "OK"
    assert restart(node).master()["quorum"] == "3"


def assert_refused(tmp_path, arguments, *words):
    """The start and the check both name the cause, and show no password."""
    for check in ([], ["--check-config"]):
        run = subprocess.run([program_under_test(), *check, *arguments, "--port", "0", "--shards", "1", "--unixsocket", "s"],
                             cwd=tmp_path, capture_output=True, timeout=30, check=False)
        output = (run.stdout + run.stderr).decode()
        assert run.returncode == 1 and "s3cret" not in output, output
        assert all(any(choice in output for choice in word.split("|")) for word in words), output


def test_a_mistyped_line_of_the_configuration_is_explained(tmp_path):
    (tmp_path / "outer").write_text("include a.conf\n")
    for line, cause in [("maxmemory 64mb # limit", "Move the comment"),
                        ("maxmemory 64mb # it's the limit", "Move the comment"),
                        ("bind 127.0.0.1 #local", "Move the comment"),
                        ("rename-command KEYS k # slow", "Move the comment"),
                        ("user app on >s3cret # web", "Move the comment"),
                        ("sentinel auth-pass m s3cret # old", "Move the comment"),
                        ("requirepass:s3cret", "use a space instead of ':'"),
                        ('"requirepass s3cret"', "keep the name out of the quotes"),
                        (f"requirepass{NO_BREAK}s3cret", "no-break space"),
                        (f"{NO_BREAK}requirepass s3cret", "no-break space"),
                        (f"requirepass s3cret{NO_BREAK}", "no-break space"),
                        (f"user app{NO_BREAK}on{NO_BREAK}>s3cret", "no-break space"),
                        ("masterauth s3cret\u200b", "zero width"),
                        (f"requirepass {LEFT}s3cret{RIGHT}", "curly quotes"),
                        (f'requirepass "s3cret{RIGHT}', "curly quotes"),
                        (f"user app on sanitize-payload >{LEFT}s3cret{RIGHT}", "curly quotes")]:
        (tmp_path / "a.conf").write_text(f"# first\r\n\r{line}\n", encoding="utf-8")
        assert_refused(tmp_path, ["outer"], cause, "line 3 of a.conf|a.conf:3:")


def test_a_mistyped_line_of_the_aclfile_is_explained(tmp_path):
    for line, cause in [("user app on >s3cret # web", "Move the comment"),
                        ("role reader +get #reads", "Move the comment"),
                        (f"user{NO_BREAK}app on >s3cret", "no-break space"),
                        (f"user app on +@all ~a{NO_BREAK}-flushall", "no-break space"),
                        (f"user app on sanitize-payload >s3cret{NO_BREAK}~a", "no-break space"),
                        (f"user app on >{LEFT}s3cret{RIGHT}", "curly quotes")]:
        (tmp_path / "users").write_text(f"# first\r\n\r{line}\n", encoding="utf-8")
        assert_refused(tmp_path, ["/dev/null", "--aclfile", "users"], cause, "users:3:")


def test_utf_16_is_named(tmp_path):
    for encoding, start in [("utf-16", b""), ("utf-16-le", b""), ("utf-16-be", b""), ("utf-16-le", b"# appended to UTF-8\n")]:
        (tmp_path / "text").write_bytes(start + "# first\r\nuser app on >s3cret\r\n".encode(encoding))
        assert_refused(tmp_path, ["text"], "UTF-16", "as UTF-8")
        assert_refused(tmp_path, ["/dev/null", "--aclfile", "text"], "UTF-16", "as UTF-8")


def test_rewrite_leaves_a_file_alone_that_has_become_utf_16(new_node):
    node = new_node("requirepass s3cret\n")
    node.file.write_bytes(edited := "requirepass s3cret\nhz 20\n".encode("utf-16"))
    reply = node("CONFIG", "REWRITE")
    assert isinstance(reply, Error) and "UTF-16" in reply and node.file.read_bytes() == edited


@pytest.mark.parametrize("written, password", [(f'"{LEFT}a{NO_BREAK}#b"', f"{LEFT}a{NO_BREAK}#b"), ("#a", "#a"), ("it\u2019s", "it\u2019s")])
def test_a_password_that_is_not_in_doubt_is_kept(new_node, written, password):
    node = new_node(f"requirepass {written}\n", login=[password])
    assert node("CONFIG", "REWRITE") == restart(node)("CONFIG", "REWRITE") == "OK"


# As version 0.3.0 writes them. The first user's name is empty.
SAVED_USERS = [f"role r ~{LEFT}a resetchannels -@all",
               "user  on nopass sanitize-payload resetchannels -@all +get",
               "user #a off sanitize-payload resetchannels -@all",
               f"user a{NO_BREAK}b on sanitize-payload #{'0' * 64} ~{LEFT}k{RIGHT} resetchannels &c{NO_BREAK} -@all +select|{NO_BREAK}",
               "user default on nopass sanitize-payload ~* &* +@all"]


@pytest.mark.parametrize("is_aclfile", [False, True])
def test_saved_users_keep_their_meaning(new_node, is_aclfile):
    text = "\n".join(SAVED_USERS) + "\n"
    node = new_node("aclfile users\n" if is_aclfile else text.replace("user  ", 'user "" '), login=(), users=text)
    assert ":4: The line has a no-break space" in node.log()
    for _ in range(2):
        assert [line.decode() for line in node("ACL", "LIST")] == SAVED_USERS
        assert node(*(("ACL", "SAVE") if is_aclfile else ("CONFIG", "REWRITE"))) == "OK"
        restart(node)


def test_the_saved_values_of_a_sentinel_keep_their_meaning(new_node):
    node = new_node(f"sentinel monitor #m 127.0.0.1 1 2\nsentinel auth-pass #m #a\nsentinel sentinel-pass {LEFT}b{NO_BREAK}\n",
                    flags=["--sentinel"], login=())
    assert ":3: The line has curly quotes" in node.log()
    for _ in range(2):
        assert node("SENTINEL", "CONFIG", "GET", "sentinel-pass")[1].decode() == f"{LEFT}b{NO_BREAK}"
        assert node("SENTINEL", "FLUSHCONFIG") == "OK" and "#a" in node.file.read_text()
        restart(node)
