"""The container image (support/image.py), run by podman. The conventions are those of the official image of Redis 8.8."""

import contextlib
import json
import os
from pathlib import Path

import pytest

from support import image
from support.network import Network
from support.resp import Client, Closed, info_dict
from support.wait import wait_until

pytestmark = [pytest.mark.long_tools,
              pytest.mark.skipif(not image.can_build(), reason="needs root, buildah, podman, runc and debootstrap: cmake/setup.sh long")]


@pytest.fixture(scope="module")
def podman():
    with image.built() as engine:
        yield engine


class Container:
    """On a host of its own, which clients reach from another."""

    def __init__(self, podman, hosts, options, command):
        self.podman, self.hosts, self.host = podman, hosts, hosts.add_host()
        # podman's defaults may be above the hard limits of this process.
        limits = ["--ulimit=nofile=4096", "--ulimit=nproc=4096"]
        self.id = podman("create", "--network", f"ns:/proc/{os.getpid()}/fd/{self.host.fd}", "--cgroups", "no-conmon", "--cgroup-parent", ".",
                         *limits, *options, "basalt", *command).split()[-1]
        podman("start", self.id)

    def client(self, port=6379):
        def connect():
            with contextlib.suppress(OSError, Closed), self.hosts.router.entered():
                client = Client(port, host=self.host.ip)
                return not client("PING").startswith("LOADING") and client
        return wait_until(connect)

    def inspect(self, field):
        return self.podman("inspect", "--format", "{{%s}}" % field, self.id)

    def uid(self):
        return int(Path(f"/proc/{self.inspect('.State.Pid')}/status").read_text().split("Uid:")[1].split()[0])

    def log(self):
        return self.podman("logs", self.id)

    def stop(self):
        self.podman("stop", "--time", 60, self.id)
        assert self.inspect(".State.ExitCode") == "0"


@pytest.fixture
def start(podman):
    containers = []
    with Network() as hosts:
        def run_container(options="", *command):
            containers.append(Container(podman, hosts, options.split(), command))
            return containers[-1]
        yield run_container
        for container in containers:
            print(container.log())
            podman("rm", "--force", "--volumes", "--time", 0, container.id)


def setting(client, name):
    return client("CONFIG", "GET", name)[1].decode()


@pytest.mark.parametrize("command, appendonly", [
    ((), "no"), (("redis-server", "--appendonly", "yes"), "yes"), (("--appendonly", "yes"), "yes"), (("/etc/my.conf",), "yes"),
    (("/usr/local/bin/redis-server", "/etc/my.conf"), "yes")])
def test_a_server_serves_other_hosts_and_saves_when_stopped(podman, start, tmp_path, command, appendonly):
    (tmp_path / "my.conf").write_text("appendonly yes\n")
    container = start(f"-v {tmp_path}/my.conf:/etc/my.conf:ro", *command)
    with container.client() as client:
        assert client("SET", "a", 1) == "OK" and setting(client, "dir") == "/data" and setting(client, "appendonly") == appendonly
        assert info_dict(client("INFO", "server"))["process_id"] == "1" and container.uid() == 999
    container.stop()
    podman("start", container.id)
    assert container.client()("GET", "a") == b"1"


def test_the_health_check_is_ping(podman, start):
    container = start()
    container.client()
    assert container.inspect(".Config.Healthcheck.Test") == "[CMD redis-cli ping]" and container.inspect("(index .Mounts 0).Destination") == "/data"
    assert podman("exec", container.id, "redis-cli", "ping") == "PONG"
    podman("healthcheck", "run", container.id)
    container.client()("CONFIG", "SET", "port", 6380)
    assert "unhealthy" in podman("healthcheck", "run", container.id, code=1)


def test_files_of_another_user_are_taken_over(start, tmp_path):
    data, other = tmp_path / "data", tmp_path / "other"
    data.mkdir(mode=0o700)
    other.touch()
    (data / "link").symlink_to("/other")
    volumes = f"-v {data}:/data -v {other}:/other"
    as_root = start(f"{volumes} -e SKIP_DROP_PRIVS=1", "--appendonly", "yes")
    assert as_root.client()("SET", "a", 1) == "OK" and as_root.uid() == 0
    as_root.stop()
    assert start(volumes, "--appendonly", "yes").client()("INCR", "a") == 2
    assert {path.lstat().st_uid for path in [data, *data.rglob("*")]} == {999} and other.stat().st_uid == 0


@pytest.mark.parametrize("options, uid", [
    ("--user 1234:0 --cap-drop ALL --security-opt no-new-privileges", 1234), ("--user redis", 999), ("--cap-drop ALL", 0), ("", 999)])
def test_any_user_and_a_read_only_root(start, options, uid):
    container = start(f"--read-only --read-only-tmpfs=false {options}", "--appendonly", "yes")
    client = container.client()
    assert client("SET", "a", 1) == client("SAVE") == "OK" and container.uid() == uid
    assert ("runs as root" in container.log()) == (uid == 0)
    container.stop()


def test_protected_mode_is_off_unless_configured(start, tmp_path):
    assert start("--entrypoint redis-server").client()("PING") == "PONG"
    (tmp_path / "my.conf").write_text("protected-mode yes\n")
    container = start(f"-v {tmp_path}/my.conf:/my.conf", "redis-server", "/my.conf")
    wait_until(lambda: "Ready to accept" in container.log())
    with container.hosts.router.entered(), Client(6379, host=container.host.ip) as client:
        assert client.read().code == "DENIED"


def test_the_other_programs(podman, start, tmp_path):
    (tmp_path / "sentinel.conf").write_text("sentinel monitor cache 10.9.9.9 6379 1\n")
    server = start(f"-v {tmp_path}:/data")
    assert server.client()("SAVE") == "OK"
    for command in ("redis-check-rdb dump.rdb", "redis-benchmark -n 10 -t set -q"):
        podman("exec", server.id, *command.split())
    sentinel = start(f"-v {tmp_path}:/data", "redis-sentinel", "sentinel.conf")
    assert sentinel.client(26379)("SENTINEL", "FLUSHCONFIG") == "OK" and sentinel.uid() == 999
    shell = start("", "id", "-u")
    assert podman("wait", shell.id) == "0" and shell.log() == "0"


def test_io_uring_is_used_only_where_the_seccomp_profile_allows_it(start, tmp_path):
    profile = json.loads(Path("/usr/share/containers/seccomp.json").read_text())
    profile["syscalls"].append({"names": ["io_uring_setup", "io_uring_enter", "io_uring_register"], "action": "SCMP_ACT_ALLOW"})
    (tmp_path / "profile.json").write_text(json.dumps(profile))
    for options, backend in (("", "epoll"), (f"--security-opt seccomp={tmp_path}/profile.json", "io_uring")):
        assert info_dict(start(options).client()("INFO", "server"))["multiplexing_api"] == backend


@pytest.mark.parametrize("options, shards", [
    ("", len(os.sched_getaffinity(0))), ("--cpus 0.8", 1), (f"--cpuset-cpus {max(os.sched_getaffinity(0))}", 1)])
def test_the_shard_count_follows_the_cpu_limit(start, options, shards):
    container = start(options)
    container.client()
    assert f"starting, {shards} shard" in container.log()


@pytest.mark.parametrize("maxmemory, warning", [("0", "not set"), ("1gb", "not below that"), ("300mb", None)])
def test_maxmemory_is_compared_with_the_memory_limit(start, maxmemory, warning):
    container = start("--memory 400m", "--maxmemory", maxmemory)
    container.client()
    assert f"limits memory to 400 MiB, but maxmemory is {warning}" in container.log() if warning else "limits memory" not in container.log()
