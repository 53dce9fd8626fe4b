"""The Helm chart: what it renders, and its pods as local processes (support/pods.py). helm_on_kubernetes.py uses a real cluster."""

import base64
import concurrent.futures
import contextlib
import json
import os
import re
import shutil
import subprocess
import unittest.mock
from pathlib import Path

import pytest
import yaml

from support import network, tls
from support.pods import Cluster, Pod
from support.resp import Closed, Error, info_dict
from support.server import ROOT, tool
from support.wait import let_time_pass, wait_until

CHART = ROOT / "cmake/package/helm"
HELM = shutil.which("helm", path=f"{ROOT}/build/peers/helm/bin:{os.environ['PATH']}")
PASSWORD = "a \"$(secret)\" \\n 'é' #%s"
HA = {"architecture": "sentinel", "sentinel": {"downAfterMilliseconds": 3000, "failoverTimeoutMilliseconds": 10000}}
OPEN = {"auth": {"enabled": False}}
SECURE = {"auth": {"existingSecret": "auth"}, "tls": {"enabled": True, "existingSecret": "certificates"}}
VOLATILE = {"persistence": {"enabled": False}}
SECONDS_MAX = 120


def needs_helm(test):
    return pytest.mark.long_tools(pytest.mark.skipif(not HELM, reason="needs helm: cmake/setup.sh long")(test))


def helm(*words, values, code=0):
    run = subprocess.run([HELM, *words, CHART, "--values", "-"], input=json.dumps(values), capture_output=True, text=True, timeout=60)
    assert run.returncode == code, run.stdout + run.stderr
    return run.stderr if code else run.stdout


def render(values, release="cache"):
    return [item for item in yaml.safe_load_all(helm("template", "--namespace", "shop", release, values=values)) if item]


def of_kind(manifests, kind):
    return [item for item in manifests if item["kind"] == kind]


def test_the_chart_has_the_version_of_the_server():
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == re.search(r"basalt_version=(\S+)", tool("-v"))[1]


@needs_helm
@pytest.mark.parametrize("values", [{}, OPEN | VOLATILE, HA, HA | SECURE | {"serviceMonitor": {"enabled": True}}])
def test_lint(values):
    helm("lint", "--strict", values=values)


@needs_helm
@pytest.mark.parametrize("values, reason", [
    ({"server": {"resources": {"limits": {"cpu": "two"}}}}, "cpu"), ({"server": {"resources": {"limits": {"memory": "2gb"}}}}, "memory"),
    ({"server": {"resources": {"limit": {"cpu": 1}}}}, "limit"),
    ({"sentinel": {"count": 2}}, "count"), ({"replicas": 0}, "replicas"), ({"archtecture": "sentinel"}, "archtecture"),
    ({"tls": {"enabled": True}}, "needs tls.existingSecret"),
    ({"server": {"config": "hz 20\nRequirePass x"}}, "server.conf of auth.existingSecret"),
    ({"server": {"config": "user app on >x"}}, "server.conf of auth.existingSecret"),
])
def test_wrong_values_are_refused(values, reason):
    assert reason in helm("template", "cache", values=values, code=1)


@needs_helm
@pytest.mark.parametrize("release", ["cache", "1.x", "r" * 53])
def test_the_objects_fit_together(release):
    manifests = render(HA | {"auth": {"password": "hunter2"}, "serviceMonitor": {"enabled": True},
                             "server": {"podLabels": {"team": "shop"}}}, release)
    assert "hunter2" not in str(manifests) and base64.b64decode(of_kind(manifests, "Secret")[0]["data"]["password"]) == b"hunter2"
    assert all(re.fullmatch("[a-z][a-z0-9-]{0,62}", item["metadata"]["name"]) for item in manifests)
    assert all(len(item["metadata"]["name"]) <= 52 for item in of_kind(manifests, "StatefulSet"))
    sentinel, server = pods = [item["spec"]["template"] for item in of_kind(manifests, "StatefulSet")]
    pods += of_kind(manifests, "Pod")  # no budget or Service may select the configuration checks

    def selected(labels, items):
        return [item for item in items if labels.items() <= item["metadata"]["labels"].items()]

    budgets = of_kind(manifests, "PodDisruptionBudget")
    assert [selected(budget["spec"]["selector"]["matchLabels"], pods) for budget in budgets] == [[sentinel], [server]]
    (monitor,) = of_kind(manifests, "ServiceMonitor")
    scraped = selected(monitor["spec"]["selector"]["matchLabels"], of_kind(manifests, "Service"))
    assert [selected(service["spec"]["selector"], pods) for service in scraped] == [[sentinel], [server]]
    assert all(monitor["spec"]["endpoints"][0]["port"] in [port["name"] for port in service["spec"]["ports"]] for service in scraped)


@needs_helm
@pytest.mark.parametrize("resources, shards, maxmemory", [
    ({}, 2, 1536 << 20),
    ({"limits": {"cpu": "500m", "memory": "1.5Gi"}}, 1, 1152 << 20),
    ({"requests": {"cpu": 1, "memory": "1Gi"}, "limits": {"cpu": 2.5, "memory": "4G"}}, 3, 3 * 10**9),
    ({"requests": {"cpu": "4000m", "memory": "1Ti"}, "limits": None}, 4, 768 << 30),
    (None, None, None),
])
def test_the_resources_decide_the_shards_and_maxmemory(resources, shards, maxmemory):
    (server,) = of_kind(render({"server": {"resources": resources}}), "StatefulSet")
    pod = server["spec"]["template"]
    settings = dict(line.split(" ", 1) for line in pod["metadata"]["annotations"]["basalt/basalt.conf"].splitlines() if line)
    assert [settings.get(name) for name in ("shards", "maxmemory")] == [value and str(value) for value in (shards, maxmemory)]
    for kind, amounts in (resources or {}).items():
        assert pod["spec"]["containers"][0]["resources"].get(kind) == amounts


@needs_helm
def test_the_settings_of_a_server_change_only_its_pods():
    """An upgrade can fail between two objects. If another object held settings, a pod could start with half of them."""
    values = HA | {"auth": {"password": "a"}, "configCheck": {"enabled": False}}
    before = render(values)
    after = render(values | {"server": {"config": "hz 20", "resources": {"limits": {"cpu": 8, "memory": "9Gi"}}}})
    assert [(item["kind"], item["metadata"]["name"]) for item in after if item not in before] == [("StatefulSet", "cache-basalt-server")]


@needs_helm
@pytest.mark.parametrize("values, secrets", [({}, []), (SECURE, ["auth", "certificates"])])
def test_the_configuration_check_needs_nothing_that_the_upgrade_creates(values, secrets):
    checks = of_kind(render(HA | values), "Pod")
    assert [check["metadata"]["annotations"]["helm.sh/hook"] for check in checks] == ["pre-upgrade"] * 2
    for check in checks:
        volumes = {volume["name"]: volume for volume in check["spec"]["volumes"]}
        assert [volume["secret"]["secretName"] for volume in volumes.values() if "secret" in volume] == secrets and "emptyDir" in volumes["data"]


# ---- the pods


def secret(name, files):
    return {"kind": "Secret", "metadata": {"name": name}, "data": {key: base64.b64encode(text.encode()) for key, text in files.items()}}


def eventually(condition):
    """Like wait_until, for conditions that open connections."""
    def attempt():
        with contextlib.suppress(OSError, Closed):
            if value := condition():
                return value
        let_time_pass(0.1, "each attempt opens connections, so poll less often")
    return wait_until(attempt, SECONDS_MAX)


class Release(Cluster):
    def __init__(self, hosts, directory, values):
        identity = tls.identity("server")
        files = {"tls.crt": identity.cert, "tls.key": identity.key, "ca.crt": tls.authority_file()}
        super().__init__(hosts, directory, render(values))
        generated = self.objects.get(("Secret", "cache-basalt"))
        self.password = base64.b64decode(generated["data"]["password"]) if generated else PASSWORD if values["auth"].get("existingSecret") else None
        self.tls = tls.context() if "tls" in values else None
        self.apply([secret("auth", {"password": PASSWORD + "\n", "server.conf": "user reader on >other +get ~*"}),
                    secret("certificates", {key: Path(path).read_text() for key, path in files.items()})])
        self.servers, self.sentinels = self.pods["server"], self.pods.get("sentinel", [])

    def connect(self, pod):
        client = pod.client(tls=self.tls)
        assert not self.password or client("AUTH", self.password) == "OK"
        return client

    def ask(self, pod, *command):
        with self.connect(pod) as client:
            return client(*command)

    def primary(self):
        """The pod that the running sentinels name, if they agree."""
        names = {self.ask(pod, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")[0].decode() for pod in self.sentinels if pod.host}
        return next((pod for pod in self.servers if {pod.hostname} == names), None)

    def is_settled(self):
        if not all(pod.passes("readiness") for pod in self.all_pods()) or not (primary := self.primary()):
            return False
        for sentinel in self.sentinels:
            nodes = self.ask(sentinel, "SENTINEL", "REPLICAS", "mymaster") + self.ask(sentinel, "SENTINEL", "SENTINELS", "mymaster")
            if [node[node.index(b"flags") + 1] for node in nodes] != [b"slave", b"slave", b"sentinel", b"sentinel"]:
                return False
        return str(self.ask(primary, "INFO", "replication")).count("state=online") == 2 and primary

    def settle(self):
        """Waits until all pods are ready and know each other. Returns the primary."""
        return eventually(self.is_settled)

    def fill(self, primary):
        with self.connect(primary) as client:
            assert client("MSET", *range(2000)) == "OK" and client("WAIT", 2, 0) == 2

    def key_counts(self):
        return [self.ask(pod, "DBSIZE") for pod in self.servers]


@pytest.fixture
def install(tmp_path):
    if not network.is_available() or os.geteuid() != 0:
        pytest.skip("needs root and network namespaces")
    with contextlib.ExitStack() as stack:
        def run(values):
            release = Release(stack.enter_context(network.Network()), tmp_path, {"auth": {}} | values)
            stack.callback(release.close)
            for pod in release.all_pods():
                pod.create()
            return release
        yield run


def await_log(pod, text):
    eventually(lambda: text in pod.log())


@needs_helm
@pytest.mark.parametrize("values", [{}, OPEN, SECURE], ids=["default", "open", "secure"])
def test_a_standalone_server_keeps_its_data(install, values):
    release = install(values)
    (pod,) = release.servers
    eventually(lambda: pod.passes("startup") and pod.passes("liveness") and pod.passes("readiness"))
    assert pod.execute("sh", "/run/chart/cli.sh", "SET", "a", "1") == "OK\n"
    assert "redis_memory_max_bytes 1610612736" in pod.get("metrics", "/metrics")
    with pod.client(tls=release.tls) as client:
        assert isinstance(client("GET", "a"), Error) == bool(release.password)
        assert (client("AUTH", "reader", "other") == "OK") == (values is SECURE)
    pod.delete()
    assert pod.process.returncode == 0
    pod.create()
    eventually(lambda: pod.passes("readiness"))
    assert release.ask(pod, "GET", "a") == b"1"


@needs_helm
@pytest.mark.parametrize("values", [OPEN | VOLATILE, SECURE], ids=["open-volatile", "secure"])
def test_a_former_primary_returns_as_a_replica(install, values):
    """Its container restarts before the sentinels have noticed the crash. The next one's pod returns after the failover."""
    release = install(HA | values)
    first = release.settle()
    release.fill(first)
    first.kill()
    first.start()
    eventually(lambda: first.passes("startup"))
    assert eventually(lambda: info_dict(release.ask(first, "INFO", "replication")))["role"] == "slave"
    second = release.settle()
    assert second is not first and release.key_counts() == [1000] * 3

    second.kill()
    second.delete()
    third = eventually(lambda: (primary := release.primary()) is not second and primary)
    assert release.ask(third, "SET", "later", 1) == "OK"
    second.create()
    eventually(lambda: second.passes("startup"))
    eventually(lambda: info_dict(release.ask(second, "INFO", "replication")).get("role") == "slave")
    assert release.settle() is third
    assert not any("+convert-to-slave" in line and second.hostname in line.split("@")[0] for pod in release.sentinels for line in pod.log().splitlines())
    eventually(lambda: release.key_counts() == [1001] * 3)


@needs_helm
@pytest.mark.parametrize("role, line", [("server", "maxmemory-polcy noeviction"), ("sentinel", "sentinel paralel-syncs mymaster 2")])
def test_the_configuration_check_finds_a_wrong_directive(install, monkeypatch, role, line):
    """The check's script runs in an idle pod of the role here, which has the same files."""
    monkeypatch.setattr(Pod, "start", lambda _: None)
    release = install(HA | SECURE)
    pod = release.pods[role][0]
    assert "\n0 wrong" in "\n" + pod.execute("sh", "/run/chart/check-config.sh")
    release.apply(render(HA | SECURE | {role: {"config": line}}))
    pod.create()
    with pytest.raises(AssertionError, match="1 wrong"):
        pod.execute("sh", "/run/chart/check-config.sh")


def write_until(release, is_done):
    """Acts as a client that asks a sentinel after each error. Returns the numbers that were acknowledged."""
    acknowledged, number = set(), 0
    while not is_done():
        with contextlib.suppress(OSError, Closed, AttributeError, AssertionError), release.connect(release.primary()) as client:
            while not is_done() and client("SADD", "numbers", number := number + 1) == 1:
                acknowledged.add(b"%d" % number)
                let_time_pass(0.002, "the load is paced")
        let_time_pass(0.05, "the client backs off before it reconnects")
    return acknowledged


@needs_helm
@pytest.mark.parametrize("values", [OPEN | VOLATILE, SECURE | {"server": {"config": "min-replicas-to-ack 1"}}], ids=["open-volatile", "secure"])
def test_a_rolling_update_loses_no_write(install, values):
    """Both StatefulSets are updated at once, from the last pod to the first."""
    release = install(HA | values)
    release.settle()
    identities = [release.ask(pod, "SENTINEL", "MYID") for pod in release.sentinels]
    release.apply(render(HA | values | {"sentinel": {"downAfterMilliseconds": 4000}}))
    is_done = False
    with concurrent.futures.ThreadPoolExecutor() as pool:
        writer = pool.submit(write_until, release, lambda: is_done)
        try:
            for server, sentinel in zip(release.servers[::-1], release.sentinels[::-1]):
                sentinel.delete()
                server.delete()
                assert server.process.returncode == 0
                sentinel.create()
                server.create()
                primary = release.settle()
                assert primary is not server
        finally:
            is_done = True
    assert len(writer.result()) > 100 and writer.result() <= set(release.ask(primary, "SMEMBERS", "numbers"))
    assert any("+handover" in (pod.directory / "log").read_text() for pod in release.sentinels)
    assert b"4000" in release.ask(release.sentinels[0], "SENTINEL", "MASTER", "mymaster")
    assert ([release.ask(pod, "SENTINEL", "MYID") for pod in release.sentinels] == identities) == ("persistence" not in values)


@needs_helm
def test_after_a_loss_of_all_pods_the_data_decides(install):
    release = install(HA)
    first = release.settle()
    first.delete()
    first.create()
    primary = release.settle()
    release.fill(primary)
    replicas = [pod for pod in release.servers if pod is not primary]

    def restart_all_but_the_primary():
        for pod in release.all_pods():
            pod.kill()
        for pod in release.all_pods():
            pod.delete()
        for pod in replicas + release.sentinels:
            pod.create()
        for pod in replicas:
            await_log(pod, f"the primary {primary.hostname} is not serving")

    replicas[0].execute("touch", "/data/force-start")  # it must not count at the next start
    restart_all_but_the_primary()
    assert not any("force-start" in pod.log() for pod in replicas)
    replicas[0].delete()
    assert replicas[0].process.returncode == 143
    replicas[0].create()
    primary.create()
    assert release.settle() is primary is not first and release.key_counts() == [1000] * 3

    restart_all_but_the_primary()
    shutil.rmtree(primary.directory / "data")
    primary.create()
    await_log(primary, "its volume is empty")
    replicas[1].execute("touch", "/data/force-start")
    assert release.settle() is replicas[1] and release.key_counts() == [1000] * 3


@needs_helm
def test_with_min_replicas_to_ack_the_guide_recovers_from_a_crash_of_all_pods(install):
    """First all volumes survive the crash. Then the primary's is lost."""
    release = install(HA | OPEN | {"server": {"config": "min-replicas-to-ack 1"}})

    def settle():
        primary = release.settle()
        eventually(lambda: all(info_dict(release.ask(pod, "INFO", "replication"))["member_replicas"] == "2" for pod in release.servers))
        return primary

    def crash():
        for pod in release.all_pods():
            pod.kill()
        for pod in release.all_pods():
            pod.delete()

    primary = settle()
    release.fill(primary)
    crash()
    for pod in release.all_pods():
        pod.create()
    eventually(lambda: str(release.ask(primary, "GET", "0")).startswith("MASTERDOWN"))
    assert primary.execute("sh", "/run/chart/cli.sh", "REPLGROUP", "ACCEPT-DATA") == "OK\n"
    assert settle() is primary and release.key_counts() == [1000] * 3

    crash()
    shutil.rmtree(primary.directory / "data")
    for pod in release.all_pods():
        pod.create()
    chosen = next(pod for pod in release.servers if pod is not primary)
    await_log(primary, "its volume is empty")
    await_log(chosen, "is not serving")
    chosen.execute("touch", "/data/force-start")
    eventually(lambda: release.ask(release.sentinels[0], "SENTINEL", "FAILOVER", "mymaster", "FORCE") == "OK")
    assert settle() is chosen and release.key_counts() == [1000] * 3
    assert release.ask(chosen, "SET", "later", 1) == "OK"


def intercept(pod, pattern, action):
    """Runs a shell command before each redis-cli of the pod whose arguments match."""
    wrapper = pod.directory / "root/opt/redis-cli"
    wrapper.write_text(f'#!/bin/sh\ncase "$*" in {pattern}) {action} ;; esac\nexec /usr/bin/redis-cli "$@"\n')
    wrapper.chmod(0o755)


@needs_helm
@pytest.mark.parametrize("values, keys", [(OPEN, 1000), (OPEN | VOLATILE, 0)], ids=["persistent", "volatile"])
def test_a_replica_is_not_promoted_before_its_first_sync(install, values, keys):
    """The primary crashes while empty replicas wait for its data. It resumes, instead of copying one of them."""
    release = install(HA | values)
    primary = release.settle()
    release.fill(primary)
    assert release.ask(primary, "CONFIG", "SET", "repl-diskless-sync-delay", 1000) == "OK"
    for pod in release.servers[1:]:
        pod.delete()
        shutil.rmtree(pod.directory / "data")
        pod.create()
    eventually(lambda: str(release.ask(primary, "INFO", "replication")).count("state=wait_bgsave") == 2)
    primary.kill()
    primary.start()
    assert (release.settle(), release.key_counts()) == (primary, [keys] * 3)


@needs_helm
def test_an_empty_primary_does_not_take_silence_for_the_absence_of_replicas(install):
    """Its questions about the replicas get no answers, as during a short failure of DNS."""
    release = install(HA | OPEN | VOLATILE)
    primary = release.settle()
    release.fill(primary)
    intercept(primary, "*REPLICAS* | *ROLE", '[ -e /data/dns ] || exit')
    primary.kill()
    primary.start()
    eventually(lambda: primary.passes("startup") or release.primary() not in (primary, None))
    (primary.directory / "data/dns").touch()
    assert release.settle() is not primary and release.key_counts() == [1000] * 3


@needs_helm
def test_new_sentinels_learn_the_roles_from_the_replicas(install):
    """The primary and all sentinels are lost with their state. The first server is a replica, and DNS is down at first."""
    release = install(HA | OPEN | VOLATILE)
    first = release.settle()
    first.delete()
    first.create()
    primary = release.settle()
    release.fill(primary)
    lost = [*release.sentinels, primary]
    for pod in lost:
        pod.kill()
        pod.delete()
    with unittest.mock.patch.object(release, "publish_names"):
        (release.directory / "etc/hosts").write_text("")
        for pod in lost:
            pod.create()
        eventually(lambda: all(pod.log() for pod in lost))
    release.publish_names()
    assert release.settle() is not primary and release.key_counts() == [1000] * 3


@needs_helm
def test_a_primary_with_only_snapshots_resumes(install):
    release = install(HA | OPEN | {"server": {"config": "appendonly no\nsave 60 1"}})
    primary = release.settle()
    release.fill(primary)
    for pod in release.sentinels + release.servers[::-1]:
        pod.delete()
    for pod in release.all_pods():
        pod.create()
    assert release.settle() is primary and release.key_counts() == [1000] * 3


@needs_helm
def test_the_password_changes_in_rolling_updates(install):
    release = install(HA | {"auth": {"existingSecret": "auth"}})
    release.fill(release.settle())
    for files in ({"password": PASSWORD, "other-password": "new"}, {"password": "new", "other-password": PASSWORD}, {"password": "new"}):
        release.apply([secret("auth", files)])
        release.password = files["password"]
        for pods in zip(release.servers[::-1], release.sentinels[::-1]):
            for pod in pods:
                pod.delete()
                pod.create()
            release.settle()
    assert release.key_counts() == [1000] * 3
    for pod in release.all_pods():
        with pod.client() as client:
            assert client("AUTH", PASSWORD).code == "WRONGPASS"
