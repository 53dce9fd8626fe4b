"""--check-config and the files under cmake/package. test/ci/portability.py tests the package itself."""

import grp
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from support import restricted
from support.metrics import scrape
from support.resp import info_dict
from support.restricted import restrict, systemd_group
from support.server import ROOT, free_port, program_under_test, tool

PACKAGE = ROOT / "cmake/package"


@pytest.mark.smoke
def test_check_config_lists_everything_at_once(tmp_path):
    main, included = tmp_path / "main.conf", tmp_path / "included.conf"
    included.write_text("# comment\nhz many\n")
    main.write_text(f"port 70000\nio-threads 4\nmaxmemory 1gb\ninclude {included}\nno-such-directive 1\nrequirepass secret more\ntimeout 5\n"
                    "include missing.conf\nrename-command nosuch x\nuser a on +nosuch\nuser b on +@nosuch\ncpu-list x\n"
                    "tls-port 6380\ntls-cert-file missing.crt\ntls-key-file missing.key\ntls-auth-clients no\n")
    lines = tool("--check-config", main, "--databases", 0, code=1).splitlines()
    expected = [f"{main}:1: error: port", f"{main}:2: ignored: io-threads", f"{main}:3: different: maxmemory", f"{included}:2: error: hz",
                f"{main}:5: error: no-such-directive", f"{main}:6: error: requirepass", "missing.conf: error", "command line: error: databases",
                "rename-command nosuch", "cpu-list", "user 'a'", "user 'b'", "missing.crt", "11 wrong, 1 ignored, 1 different"]
    assert len(lines) == len(expected) and all(part in line for part, line in zip(expected, lines)), lines
    assert "secret" not in "".join(lines)


@pytest.mark.parametrize("options, error", [
    ("--logfile /missing/log", "logfile: cannot write"),
    ("--bind 127.0.0.1 999.1.1.1", "bind: '999.1.1.1'"),
    ("--metrics-port 9121 --metrics-bind non..sense", "metrics-bind: 'non..sense'"),
    ("--bind 192.0.2.1", "bind: '192.0.2.1' is not an address of this host"),
    ("--metrics-port 9121 --metrics-bind 192.0.2.1", "metrics-bind: '192.0.2.1'"),
    ("--unixsocket " + "s" * 108, "too long"),
    ("--bind 127.0.0.1 -192.0.2.1 --io-backend auto", None),
    ("--metrics-port 6379", "port and metrics-port both use port 6379"),
    ("--shard-ports yes --shards 4 --metrics-port 6383", "shard-ports and metrics-port both use port 6383"),
    ("--shard-ports yes --shards 4 --port 65532", "4 consecutive ports"),
    ("--cluster-enabled yes --cluster-port 6379", "port and the cluster bus"),
    ("--cluster-enabled yes --port 60000", "exceeds 65535"),
    ("--cluster-enabled yes --replicaof 127.0.0.1 1", "not allowed in cluster mode"),
    ("--shard-ports yes --shards 4 --metrics-port 6384 --logfile new.log", None),
    ("--bind localhost -::1 --metrics-bind 127.0.0.2 --metrics-port 6379", None),
])
def test_check_config_finds_what_would_stop_a_start(tmp_path, options, error):
    path = tmp_path / "basalt.conf"
    path.write_text(f"dir {tmp_path}\n")
    output = tool("--check-config", path, *options.split(), code=1 if error else 0)
    assert not error or (error in output and "\n1 wrong" in output)
    assert list(tmp_path.iterdir()) == [path]


def test_check_config_ends_an_include_cycle(tmp_path):
    path = tmp_path / "cycle.conf"
    path.write_text(f"include {path}\n" * 8)
    assert "nested too deeply" in tool("--check-config", path, code=1)


def test_check_config_of_a_sentinel_changes_nothing(tmp_path):
    path, text = tmp_path / "sentinel.conf", "sentinel resolve-hostnames yes\nsentinel monitor cache localhost 6379 2\n"
    path.write_text(text)
    assert tool("--check-config", path, "--sentinel").startswith("0 wrong")
    assert path.read_text() == text
    path.write_text(text + "sentinel down-after-milliseconds other 5\nsentinel nosuch 1\n")
    assert "\n2 wrong" in tool("--check-config", path, "--sentinel", code=1)


@pytest.mark.parametrize("name, options", [("basalt.conf", []), ("sentinel.conf", ["--sentinel"])])
def test_the_packaged_examples_are_valid(tmp_path, name, options):
    """Every commented example is enabled, except those that need files or CPUs, or contradict another."""
    text = re.sub(r"^# (?!tls-|aclfile|cpu-list|cluster-enabled)(?=[a-z-]+ .*[^.:]$)", "", (PACKAGE / name).read_text(), flags=re.MULTILINE)
    assert text.count("\nrequirepass") == 1
    (tmp_path / name).write_text(re.sub("/var/(lib|log)/basalt", str(tmp_path), text))
    assert "0 wrong, 0 ignored" in tool("--check-config", tmp_path / name, *options)


def test_one_version_number(new_server):
    """Launchers take the number after v= for the version of Redis, which Redis 8.8.0 prints there."""
    info = info_dict(new_server().client()("INFO", "server"))
    version = info["basalt_version"]
    assert tool("-v").startswith(f"Basalt server v={info['redis_version']} basalt_version={version} ")
    assert f'set(CPACK_PACKAGE_VERSION "{version}")' in (Path(program_under_test()).parent / "CPackConfig.cmake").read_text()


def test_cmake_install(tmp_path):
    subprocess.run(["cmake", "--install", Path(program_under_test()).parent, "--prefix", tmp_path], check=True)
    assert (tmp_path / "bin/basalt-sentinel").resolve() == tmp_path / "bin/basalt-server"
    examples = (f"share/doc/basalt/examples/{name}" for name in ("basalt.conf", "alerts.yml", "dashboard.json"))
    for path in ("share/man/man1/basalt-server.1.gz", *examples, "lib/systemd/system/basalt-sentinel.service"):
        assert (tmp_path / path).stat().st_size > 0
    assert "v=" in subprocess.check_output([tmp_path / "bin/basalt-server", "--version"], text=True)


def test_the_tarball_has_its_libraries_notices_and_linked_pages(tmp_path, monkeypatch):
    """test/ci/portability.py runs it on bare systems."""
    monkeypatch.setenv("LLVM_PROFILE_FILE", "/dev/null")  # after patchelf, a coverage build writes its counters at the wrong offset
    subprocess.run([PACKAGE / "tarball.sh", Path(program_under_test()).parent, tmp_path / "built"], check=True)
    tree = (tmp_path / "built").rename(tmp_path / "moved")
    (tmp_path / "link").symlink_to(tree / "bin/redis-server")
    assert "basalt_version=" in subprocess.check_output([tmp_path / "link", "--version"], text=True)
    loaded = dict(re.findall(r"(\S+)\.so\S* => (\S+)", subprocess.check_output(["ldd", tree / "bin/basalt-server"], text=True)))
    assert {name for name, path in loaded.items() if not path.startswith(str(tree))} <= {"libc", "libm", "libgcc_s"} and "libssl" in loaded

    docs = tree / "share/doc/basalt"
    sources = set(re.findall(r"^Debian-Source: (.*)=", (docs / "copyright").read_text(), re.MULTILINE))
    assert sources >= {"lua5.4", "lua-cjson", "node-chart.js", "xxhash", "ck", "liburing", "openssl", "libmicrohttpd",
                       "pcre2", "yajl", "snowball", "utf8proc", "lz4", "libzstd"}
    links = [page.parent / path for page in docs.rglob("*.md") for path in re.findall(r"\]\(([^():# ]+)[#)]", page.read_text())]
    assert docs / "guides/../examples/basalt.conf" in links and [link for link in links if not link.exists()] == []


def test_headers_that_add_code_have_notices():
    """The line table names them. Those of glibc and of the compiler ask for none."""
    def owners(paths):
        return {line.split(":")[0] for line in subprocess.check_output(["dpkg-query", "--search", *paths], text=True).splitlines()}

    lines = subprocess.check_output(["readelf", "--debug-dump=decodedline", program_under_test()], text=True)
    headers = {"/usr/include/xxhash.h", *re.findall(r"^/usr/include/\S+\.h(?=:)", lines, re.MULTILINE)}
    listed = (Path(program_under_test()).parent / "package/built-in.txt").read_text().split()
    assert owners(headers) - owners(listed) <= {"libc6-dev", "linux-libc-dev"}


def test_an_interrupted_setup_leaves_no_service_policy(tmp_path):
    """With Debian's policy-rc.d left behind, no later upgrade would restart its service."""
    programs = {"dpkg-query": "exit 1", "systemctl": f'echo "$@" >>{tmp_path}/systemctl.log',
                "apt-get": f"[ $1 = update ] || {{ cp /usr/sbin/policy-rc.d {tmp_path}/policy; kill -INT 0; }}"}
    for name, text in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    if subprocess.run(["unshare", "--mount", "true"], check=False).returncode != 0:
        pytest.skip("needs a mount namespace")
    script = f"""mount -t tmpfs none /usr/sbin && mount -t tmpfs none /run && mkdir -p /run/systemd/system || exit
                 PATH={tmp_path}:$PATH setsid --wait env --default-signal=INT {ROOT}/cmake/setup.sh long; ls /usr/sbin"""
    output = subprocess.check_output(["unshare", "--mount", "sh", "-c", script], text=True, timeout=60)
    assert "exit 101" in (tmp_path / "policy").read_text() and "policy-rc.d" not in output
    assert "disable --quiet prometheus\n" in (tmp_path / "systemctl.log").read_text()


def test_code_without_a_licence_notice_fails_the_release():
    done = subprocess.run([PACKAGE / "notices.sh"], input=f"{shutil.which('dpkg')}\n{__file__}\n", text=True, capture_output=True)
    assert done.returncode == 1 and f"{__file__} is not from a Debian package" in done.stderr


@pytest.mark.long_tools
@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd: cmake/setup.sh long")
def test_the_units_filter_allows_pinning_and_io_uring(new_server):
    allowed = set()
    for is_denied, names in re.findall(r"^SystemCallFilter=(~?)(.*)", (PACKAGE / "service.in").read_text(), re.MULTILINE):
        calls = {call for name in names.split() for call in (systemd_group(name) if name[0] == "@" else [name])}
        allowed = allowed - calls if is_denied else allowed | calls
    server = new_server(start=False, shards=0, args={"appendonly": "yes", "metrics-port": free_port(),
                                                     "unixsocket": "sock", "unixsocketgroup": grp.getgrgid(os.getgid()).gr_name})
    client = restrict(server, allow=sorted(allowed)).start().client()
    assert client("SET", "a", 1) == client("SAVE") == "OK" and scrape(server)["basalt_ready"] == 1
    assert info_dict(client("INFO", "server"))["multiplexing_api"] == "io_uring"
    assert "filter denies" not in server.log() and "could not be pinned" not in server.log()
    assert server.terminate() == 0
    check = [program_under_test(), "--check-settings", "/dev/null", "--dir", str(server.data_dir)]  # the unit's ExecStartPre
    subprocess.run([sys.executable, restricted.__file__, json.dumps({"allow": sorted(allowed)}), *check], check=True)
