"""What the server says about a configuration or a host that does not suit it."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from support.resp import Error, info_dict
from support.server import program_under_test, tool
from support.wait import wait_for_info, wait_until

CPU_COUNT = len(os.sched_getaffinity(0))


def refusal(tmp_path, *words, text=None):
    run = subprocess.run([program_under_test(), *map(str, words)], input=text, cwd=tmp_path, capture_output=True, text=True, timeout=30)
    assert run.returncode == 1
    return run.stderr + run.stdout


@pytest.mark.parametrize("options, reason", [
    ("--maxmemmory 1gb", "there is no directive 'maxmemmory'. Did you mean '--maxmemory'?"),
    ("--PROT 1", "Did you mean '--port'?"),
    ("-port 1", "Did you mean '--port'?"),
    ("--slave-readonly no", "Did you mean '--slave-read-only'?"),
    ("--inclde x", "Did you mean '--include'?"),
    ("--zzz 1", "there is no directive 'zzz'.\n"),
    ("--" + "z" * 100, "z'.\n"),
    ("--port=7000", "arguments: use a space instead of '=': --port VALUE"),
    ("--prot=7000", "Did you mean '--port'? Also use a space"),
    ("--port 1 2", "'\nwrong number of arguments"),
    ("--rename-command get", "'\nwrong number of arguments"),
])
def test_a_wrong_option_is_explained(tmp_path, options, reason):
    """Redis 8.8.0 says "Bad directive or wrong number of arguments", at a line of a file that does not exist."""
    output = refusal(tmp_path, *options.split())
    assert "Reading the command line\n" in output and reason in output and "at line" not in output


BAD_VALUES = [  # the directive, a bad value, Redis 8.8.0's words for it, and the valid value that the hint must name
    ("maxmemory", "4GiB", "argument must be a memory value", "4gb"),
    ("maxmemory", "75%", "argument must be a memory value", "512mb"),
    ("maxmemory", "1.5gb", "argument must be a memory value", "4gb"),
    ("maxmemory-clients", "5 percent", "argument must be a memory or percent value", "5%"),
    ("tcp-keepalive", "30s", "argument couldn't be parsed into an integer", "300"),
    ("bf-error-rate", "1%", "Invalid value for `bf-error-rate`", "0.01"),
    ("save", "1h", "Invalid save parameters", "3600 1 300 100"),
    ("client-output-buffer-limit", "32mb", "Wrong number of arguments in buffer limit configuration.", "pubsub 32mb 8mb 60"),
]


@pytest.mark.parametrize("name, bad, reason, good", BAD_VALUES)
def test_the_error_for_a_bad_value_has_a_good_one(new_server, tmp_path, name, bad, reason, good):
    client = new_server().client()
    pattern = re.escape(f"{reason} (hint: ") + ".*" + re.escape(good)
    assert re.search(pattern, refusal(tmp_path, f"--{name}", bad))
    assert re.search(pattern, tool("--check-config", "/dev/null", f"--{name}", bad, code=1))
    assert re.search(pattern, client("CONFIG", "SET", name, bad))
    assert client("CONFIG", "SET", name, good) == "OK"


def test_a_comment_after_a_value_is_explained(tmp_path):
    assert "Move the comment to its own line" in refusal(tmp_path, "-", text="appendonly yes # for safety\n")


def test_a_wrong_line_is_reported_with_its_source(tmp_path):
    path, text = tmp_path / "a.conf", "hz 20\nappendonly=yes\n"
    path.write_text(text)
    assert f"at line 2 of {path}\n" in refusal(tmp_path, path, "--hz", 30)
    path.write_text("hz 10\n" * 3)
    output = refusal(tmp_path, path, "-", text=text)
    assert "at line 2 of standard input\n" in output and "use a space instead of '=': appendonly VALUE" in output
    assert "secret" not in tool("--check-config", path, "--requirepass=secret", code=1)


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.parametrize("shards", [1, 4, 16])
def test_more_shards_than_cpus_give_a_warning(new_server, tmp_path, shards):
    cpus = sorted(os.sched_getaffinity(0))[:2]
    cpu_list = ",".join(map(str, cpus))
    warning = f"more shards ({shards}) than usable CPUs ({len(cpus)})"
    assert (warning in new_server(shards=shards, args={"cpu-list": cpu_list}).log_since_start()) == (shards > len(cpus))
    output = tool("--check-config", "/dev/null", "--dir", tmp_path, "--shards", shards, "--cpu-list", cpu_list)
    assert (warning in output) == (shards > len(cpus))
    if shards > CPU_COUNT:
        assert f"more shards ({shards})" in new_server(shards=shards).log_since_start()


@pytest.mark.skipif(os.cpu_count() > 1000, reason="needs fewer CPUs")
def test_absent_cpus_are_rejected(tmp_path):
    cpu_list = f"{min(os.sched_getaffinity(0))},1020-1023"
    assert "names CPU 1020" in tool("--check-config", "/dev/null", "--dir", tmp_path, "--cpu-list", cpu_list, code=1)
    assert "names CPU 1020" in refusal(tmp_path, "--cpu-list", cpu_list)


@pytest.mark.parametrize("variable, line, expected", [("no", "", b"no"), ("no", "protected-mode yes", b"yes"), ("", "", b"yes")])
def test_the_environment_changes_only_the_default_of_protected_mode(new_server, tmp_path, monkeypatch, variable, line, expected):
    """As in Redis 8.8's container image, where the default is no and a configuration file can turn it on."""
    monkeypatch.setenv("BASALT_PROTECTED_MODE", variable)
    (tmp_path / "a.conf").write_text(line)
    assert new_server(args={"include": tmp_path / "a.conf"}).client()("CONFIG", "GET", "protected-mode")[1] == expected


# ---- a container's memory limit


def in_cgroup(new_server, tmp_path, **options):
    """A server, not yet started, for which a directory stands in for the cgroup mounts."""
    mounts = [line.split()[1] for line in Path("/proc/mounts").read_text().splitlines() if re.search(r" cgroup2 | cgroup .*memory", line)]
    if not mounts:
        pytest.skip("needs a cgroup mount")
    script = "".join(f"mount --bind {tmp_path} {mount} && " for mount in mounts) + 'exec "$0" "$@"'
    server = new_server(start=False, **options)
    server.command = lambda: ["unshare", "--mount", "sh", "-c", script, *type(server).command(server)]
    return server


def set_cgroup_limit(tmp_path, megabytes):
    for name in ("memory.max", "memory.limit_in_bytes"):  # of both versions
        (tmp_path / name).write_text(str(megabytes << 20))


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_the_shard_count_is_compared_with_the_limit_of_the_cgroup(new_server, tmp_path):
    set_cgroup_limit(tmp_path, 40)
    log = in_cgroup(new_server, tmp_path, shards=0).start().log()
    assert re.search("The number of shards is 1: one for each (usable CPU|16 MiB of the maxmemory that suits)", log) and "too many" not in log
    log = in_cgroup(new_server, tmp_path, shards=16, args={"maxmemory": "30mb"}).start().log()
    assert re.search("16 shards are too many for the memory.* allows 40 MiB. Set shards to 1,", log)
    server = in_cgroup(new_server, tmp_path, shards=192)
    server.port = 0
    result = subprocess.run(server.command(), capture_output=True, text=True, timeout=20)
    assert result.returncode == 1 and "192 shards need over 48 MiB without any data" in result.stdout + result.stderr


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize("shards", [1, 4, 16])
def test_maxmemory_is_compared_with_the_limit_of_the_cgroup(new_server, tmp_path, shards):
    """Redis 8.8.0 says nothing and is killed."""
    server = in_cgroup(new_server, tmp_path, shards=shards)

    def warnings():
        return re.findall(r"limits memory to 400 MiB, but maxmemory is (.*?),.* about 224mb", server.log_since_start())

    assert server.start().terminate() == 0
    assert "limits memory" not in server.log_since_start()
    set_cgroup_limit(tmp_path, 400)
    client = server.start().client()
    assert warnings() == ["not set"]
    for value in ("300mb", "400mb", "399mb", "0"):
        assert client("CONFIG", "SET", "maxmemory", value) == client("CONFIG", "SET", "hz", 11) == "OK"
    assert warnings() == ["not set", "not below that", "not set"]


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_the_ceiling_is_lower_in_a_container_that_is_smaller_than_recommended(new_server, tmp_path):
    set_cgroup_limit(tmp_path, 40)
    client = in_cgroup(new_server, tmp_path, shards=1, args={"maxmemory": "12mb"}).start().client()
    request = ("MULTI", "SETRANGE a 25000000 x", "DEL a", "EXEC")
    assert "too far above" in client.pipeline(*request)[-1]
    set_cgroup_limit(tmp_path, 84)
    assert client.pipeline("CONFIG SET maxmemory 13mb", *request)[-1] == [25000001, 1]


# ---- limited address space


@pytest.fixture
def limited(new_server):
    if info_dict(new_server().client()("INFO", "memory"))["mem_allocator"] == "libc":
        pytest.skip("sanitizers reserve terabytes")

    def make(limit, **options):
        server = new_server(start=False, **options)
        server.command = lambda: ["sh", "-c", f'ulimit {limit}; exec "$0" "$@"', *type(server).command(server)]
        return server
    return make


@pytest.mark.fails_with_many_shards("each shard needs its own stack and descriptors")
@pytest.mark.parametrize("shards, backend, limit", [
    (1, "io_uring", "-v 262144"), (4, "io_uring", "-v 262144"), (16, "io_uring", "-v 262144"), (16, "epoll", "-d 262144"),
    (4, "io_uring", "-v 1400000")])
def test_a_limited_address_space_holds_data(limited, shards, backend, limit):
    """Redis 8.8.0 starts under ulimit -v 262144 and holds 20 MB. The last limit leaves room for the shards' heaps."""
    server = limited(limit, shards=shards, backend=backend, args={"appendonly": "yes"}).start()
    client = server.client()
    for i in range(10):
        assert client.pipeline(*[("SET", f"{i}:{k}", b"%10d" % k * 1000) for k in range(200)]) == ["OK"] * 200
    assert client("SAVE") == "OK" and "started" in client("BGREWRITEAOF")
    wait_for_info(client, "persistence", "aof_rewrite_in_progress", "0")
    info = info_dict(client("INFO"))
    assert info["aof_last_bgrewrite_status"] == "ok" and int(info["used_memory"]) > 20e6
    shares_allocator = "262144" in limit
    assert ("limited to 256 MiB" in server.log_since_start()) == (info["allocator_allocated"] == "0") == shares_allocator
    nested = "local function f(n) return n == 0 and 'x' or (('x'):gsub('.', function() return f(n - 1) end)) end return f(tonumber(ARGV[1]))"
    assert client("EVAL", nested, 0, 190) == b"x" and isinstance(client("EVAL", nested, 0, 210), Error)  # Lua's limit fits the stack
    assert server.terminate() == 0
    assert server.start().client()("DBSIZE") == 2000


@pytest.mark.parametrize("limit, size", [
    pytest.param("-v 400000", 240 << 20, marks=pytest.mark.fails_with_many_shards("each shard needs its own stack and descriptors")),
    ("-v 1400000", 750 << 20)])
def test_a_value_that_cannot_be_duplicated_gets_an_error(limited, limit, size):
    """Each limit has room for the value once. The script may be rolled back, so it would keep the pages that it changes."""
    client = limited(limit, shards=2).start().client()
    widths = (size // 4 * percent // 100 for percent in range(100, 25, -5))  # what else is mapped depends on the build
    assert any(client("CMS.INITBYDIM", "k", width, 1) == "OK" for width in widths)
    for command in "COPY k copy", "DUMP k", ("EVAL", "return redis.call('cms.merge', ARGV[1], 1, ARGV[1], 'weights', 2)", 1, "k", "k"):
        assert client.pipeline(command)[0].code == "OOM", command
    assert client.pipeline("CMS.INCRBY k a 1", "KEYS *") == [[1], [b"k"]]


def test_a_limit_that_is_too_low_is_named(limited, tmp_path):
    run = subprocess.run(limited("-v 262144", shards=64, args={"port": 0, "unixsocket": tmp_path / "s"}).command(),
                         capture_output=True, text=True, timeout=30)
    assert run.returncode != 0 and "ulimit -v" in run.stdout + run.stderr


MISTAKES = {  # a part of the warning: settings that Redis 8.8.0 also accepts, if it has them
    "maxmemory is only 4 bytes": {"maxmemory": "4"},
    "Set maxmemory to about": {"maxmemory": "1000000gb"},
    "no key is ever evicted": {"maxmemory-policy": "allkeys-lru"},
    "keys are evicted only at a db-maxmemory": {"maxmemory-policy": "allkeys-lru", "db-maxmemory": "1 8mb allkeys-lru"},
    "so clients have no limit": {"maxmemory-clients": "5%"},
    "clients can take all the memory": {"maxmemory": "64mb", "maxmemory-clients": "1gb"},
    "the backlog can take all the memory": {"maxmemory": "64mb", "repl-backlog-size": "1gb"},
    "but there is no AOF": {"appendfsync": "always"},
    "writes need no replica": {"min-replicas-to-write": "1", "min-replicas-max-lag": "0"},
    "an idle replication link can time out": {"repl-timeout": "5"},
    "masteruser has no effect": {"masteruser": "replicator"},
    "notify-keyspace-events publishes nothing": {"notify-keyspace-events": "x"},
}


def test_settings_that_cannot_be_meant_are_reported(new_server):
    """At start-up, by CONFIG SET and by --check-config, and only once."""
    running = new_server(shards=1)
    client = running.client()
    for warning, settings in MISTAKES.items():
        old = [word for name in settings for word in client("CONFIG", "GET", name)]
        before = running.log().count(warning)  # a container's memory limit may have caused the same advice
        assert before == 0 or warning == "Set maxmemory to about"
        assert client("CONFIG", "SET", *sum(settings.items(), ())) == client("CONFIG", "SET", "tcp-keepalive", 200) == "OK"
        assert running.log().count(warning) == before + 1
        assert client("CONFIG", "SET", *old) == "OK"
        started = new_server(shards=1, args=settings)
        wait_until(lambda: warning in started.log())
        started.kill()
        text = "".join(f"{name} {value}\n" for name, value in settings.items())
        check = subprocess.run([running.command()[0], "--check-config", "-"], input=text, cwd=running.data_dir, capture_output=True, text=True)
        assert check.returncode == 0 and re.search(f"^warning: .*{warning}", check.stdout, re.MULTILINE)


@pytest.mark.parametrize("renames, is_warned", [(["FLUSHALL"], True), (["flushdb"], True), (["FLUSHALL", "rm"], False), (["KEYS"], False)])
def test_hiding_a_flush_but_not_rm_is_reported(new_server, tmp_path, renames, is_warned):
    (path := tmp_path / "a.conf").write_text("".join(f'rename-command {name} ""\n' for name in renames))
    assert ("but RM is not" in new_server(config_file=path).log()) == is_warned
