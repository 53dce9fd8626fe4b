"""The Helm chart and the Dockerfile's image on a real Kubernetes (support/kubernetes.py), under the Pod Security level `restricted`.

This takes minutes, so pytest runs it only if the file is named, as by `cmake/test.sh long kubernetes`. The tests of a class share a release.

The cluster has one node. So this does not cover several nodes, storage drivers, the enforcement of resource limits,
the Service's cluster address or the Prometheus operator.
"""

import base64
import contextlib
import json
import threading
import time

import pytest

from support import image, kubernetes
from support.guides import code_blocks
from support.resp import Client, Closed, info_dict
from support.wait import let_time_pass

pytestmark = pytest.mark.skipif(not (image.can_build() and kubernetes.is_installed()), reason="needs root and cmake/setup.sh long")

IMAGE = {"repository": "localhost/basalt", "tag": "latest", "pullPolicy": "Never"}
WAIT = f"--wait --timeout {kubernetes.SECONDS_MAX}s"
SERVERS = [f"server-{number}" for number in range(3)]
SENTINELS = [f"sentinel-{number}" for number in range(3)]


@pytest.fixture(scope="module")
def node():
    with kubernetes.started(image.archive()) as started:
        yield started


class Release:
    """The release `cache` in a namespace of its own. A pod is named without its prefix, as in "server-0"."""

    def __init__(self, node, namespace, values):
        self.node, self.namespace, self.eventually = node, namespace, node.eventually
        node.request("POST", "/api/v1/namespaces", {"metadata": {"name": namespace, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        self.shell("helm install cache cmake/package/helm --values -", input=json.dumps({"image": IMAGE} | values))
        self.password = base64.b64decode(self.get("secrets/cache-basalt")["data"]["password"])

    def shell(self, script, **options):
        return self.node.shell(self.namespace, script, **options)

    def upgrade(self, arguments, **options):
        return self.shell(f"helm upgrade cache cmake/package/helm --reuse-values {WAIT} {arguments}", **options)

    def get(self, path):
        return self.node.request("GET", f"/api/v1/namespaces/{self.namespace}/{path}")

    def pod(self, name):
        return self.get(f"pods/cache-basalt-{name}")

    def container(self, name):
        """The status of the pod's container, which is empty until the pod has been scheduled."""
        return (self.pod(name) or {}).get("status", {}).get("containerStatuses", [{}])[0]

    def container_id(self, name):
        return self.container(name).get("containerID", "").removeprefix("containerd://")

    def log(self, name):
        return self.get(f"pods/cache-basalt-{name}/log") or ""

    def add_volumes(self, names):
        for name in names:
            self.node.add_volume(self.namespace, f"data-cache-basalt-{name}")

    def await_ready(self, names, replacing=()):
        """Waits until the pods are ready, and none of them runs a container with an ID in `replacing`."""
        self.eventually(lambda: all(self.container_id(name) not in replacing and self.container(name).get("ready") for name in names))

    def connect(self, name, timeout=30):
        address = (self.pod(name) or {}).get("status", {}).get("podIP")
        if not address:
            raise ConnectionError(f"{name} has no address")
        with self.node.host.entered():
            client = Client(26379 if name in SENTINELS else 6379, host=address, timeout=timeout)
        with contextlib.ExitStack() as on_failure:
            on_failure.enter_context(client)
            assert client("AUTH", self.password) == "OK"
            on_failure.pop_all()
        return client

    def ask(self, name, *command, **options):
        try:
            with self.connect(name, **options) as client:
                return client(*command)
        except Closed as error:
            raise ConnectionError(name) from error

    def primary(self, sentinel, **options):
        host = self.ask(sentinel, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster", **options)[0].decode()
        return host.partition(".")[0].removeprefix("cache-basalt-")

    def describe(self):
        for pod in self.get("pods")["items"]:
            name = pod["metadata"]["name"].removeprefix("cache-basalt-")
            print(f"==== {name}: {pod['status'].get('containerStatuses')}\n{self.log(name)[-5000:]}")
        print(*(f"{event['involvedObject']['name']}: {event['message']}" for event in self.get("events")["items"][-40:]), sep="\n")

    def uninstall(self):
        self.shell("helm uninstall cache")
        self.eventually(lambda: not any(pod["status"]["phase"] == "Running" for pod in self.get("pods")["items"]))


@pytest.fixture(autouse=True)
def logs_after_a_failure(request, release):
    yield
    if not hasattr(request.node, "report_call") or request.node.report_call.failed:
        release.describe()


class TestStandalone:
    @pytest.fixture(scope="class")
    def release(self, node):
        release = Release(node, "standalone", {"server": {"resources": {"requests": {"cpu": "100m", "memory": "256Mi"},
                                                                        "limits": {"cpu": "500m", "memory": "1.5Gi"}}}})
        release.add_volumes(["server-0"])
        release.await_ready(["server-0"])
        assert release.ask("server-0", "SET", "a", 1) == "OK"
        yield release
        release.uninstall()

    @staticmethod
    def state(release):
        """The pod's resources, and the server's settings and data."""
        names = ("maxmemory", "appendonly", "shards")
        return (release.pod("server-0")["spec"]["containers"][0]["resources"],
                [release.ask("server-0", "CONFIG", "GET", name)[1].decode() for name in names], release.ask("server-0", "GET", "a"))

    def test_the_resources_decide_the_shards_and_maxmemory(self, release):
        resources = {"requests": {"cpu": "100m", "memory": "256Mi"}, "limits": {"cpu": "500m", "memory": "1536Mi"}}
        assert self.state(release) == (resources, [str(1152 << 20), "yes", "1"], b"1")
        assert release.shell("kubectl exec cache-basalt-server-0 -- sh /run/chart/cli.sh GET a") == "1\n"

    def test_the_seccomp_profile_of_the_runtime_decides_the_backend(self, node, release):
        profile = json.loads(node.ctr("containers", "info", release.container_id("server-0")))["Spec"]["linux"]["seccomp"]
        is_allowed = any("io_uring_setup" in rule["names"] and rule["action"] == "SCMP_ACT_ALLOW" for rule in profile["syscalls"])
        backend = info_dict(release.ask("server-0", "INFO", "server"))["multiplexing_api"]
        assert backend == ("io_uring" if is_allowed else "epoll")
        print(backend, "with", node.ctr("--version"))

    @pytest.mark.parametrize("arguments, reason", [
        ("--set server.storage=16Gi", "server.storage cannot change"),
        ("--set persistence.enabled=false", "persistence.enabled cannot change"),
        ("--set persistence.storageClass=other", "persistence.storageClass cannot change"),
        ("--set 'server.config=maxmemory-polcy allkeys-lru'", "maxmemory-polcy"),
        ("--set image.tag=missing --timeout 10s", "pre-upgrade hooks failed"),
        ("--set server.resources.requests.cpu=2", "must be less than or equal to cpu limit"),
    ], ids=["storage", "persistence", "class", "directive", "image", "request"])
    def test_a_failed_upgrade_changes_nothing_even_at_the_next_start(self, release, arguments, reason):
        state, container = self.state(release), release.container_id("server-0")
        assert reason in release.upgrade(f"--set server.resources.limits.memory=4Gi {arguments}", is_failing=True)
        assert release.container_id("server-0") == container and "deletionTimestamp" not in release.pod("server-0")["metadata"]
        release.node.request("DELETE", f"/api/v1/namespaces/{release.namespace}/pods/cache-basalt-server-0")
        release.await_ready(["server-0"], replacing=[container])
        assert self.state(release) == state

    def test_a_rollback_restores_the_configuration(self, release):
        state, container = self.state(release), release.container_id("server-0")
        history = json.loads(release.shell("helm history cache --output json"))
        revision = max(entry["revision"] for entry in history if entry["status"] == "deployed")
        release.upgrade("--set server.maxmemory=100mb,server.storage=8192Mi")
        release.await_ready(["server-0"], replacing=[container])
        assert self.state(release)[1][0] == str(100 << 20)
        container = release.container_id("server-0")
        release.shell(f"helm rollback cache {revision}")
        release.await_ready(["server-0"], replacing=[container])
        assert self.state(release) == state

    def test_a_volume_grows_as_the_guide_says(self, release):
        """Only the claims grow here, because nothing resizes a local volume."""
        container = release.container_id("server-0")
        release.shell(*code_blocks("INSTALLING.md", "Changing the volumes"))
        path = f"/apis/apps/v1/namespaces/{release.namespace}/statefulsets/cache-basalt-server"
        release.eventually(lambda: release.node.request("GET", path)["status"].get("readyReplicas") == 1)
        claims = [release.get("persistentvolumeclaims/data-cache-basalt-server-0"), *release.node.request("GET", path)["spec"]["volumeClaimTemplates"]]
        assert [claim["spec"]["resources"]["requests"]["storage"] for claim in claims] == ["16Gi"] * 2
        assert release.container_id("server-0") == container and release.ask("server-0", "GET", "a") == b"1"


class Writer(threading.Thread):
    """Adds numbers to a set. After each error it asks the next sentinel for the primary, as a client library does."""

    def __init__(self, release):
        super().__init__(daemon=True)
        self.release, self.acknowledged, self.times, self.is_stopping = release, [], [], False

    def run(self):
        number = attempt = 0
        while not self.is_stopping:
            attempt += 1
            with contextlib.suppress(OSError, Closed, AssertionError), self.release.connect(
                    self.release.primary(SENTINELS[attempt % 3], timeout=1), timeout=2) as client:
                while not self.is_stopping and client("SADD", "numbers", number := number + 1) == 1:
                    self.acknowledged.append(b"%d" % number)
                    self.times.append(time.monotonic())
                    let_time_pass(0.01, "the load is paced")
            let_time_pass(0.2, "the client backs off before it reconnects")

    def await_writes(self):
        count = len(self.acknowledged)
        self.release.eventually(lambda: len(self.acknowledged) > count + 20)


class TestSentinel:
    @pytest.fixture(scope="class")
    def release(self, node):
        """The first server gets its volume last, so that the others have to wait for it."""
        release = Release(node, "sentinel", {"architecture": "sentinel", "server": {
            "config": "min-replicas-to-ack 1", "resources": {"requests": {"cpu": "100m"}, "limits": {"memory": "512Mi"}}}})
        release.add_volumes(SENTINELS + SERVERS[1:])
        release.eventually(lambda: all("is not serving" in release.log(name) for name in SERVERS[1:]))
        release.add_volumes(SERVERS[:1])
        yield release
        release.uninstall()

    @staticmethod
    def settle(release, replacing=()):
        """Waits until all pods are ready and the group could fail over. Returns the primary."""
        def is_settled():
            primaries = {release.primary(name) for name in SENTINELS}
            for name in SENTINELS:
                nodes = release.ask(name, "SENTINEL", "REPLICAS", "mymaster") + release.ask(name, "SENTINEL", "SENTINELS", "mymaster")
                if [fields[fields.index(b"flags") + 1] for fields in nodes] != [b"slave", b"slave", b"sentinel", b"sentinel"]:
                    return False
            replication = {name: info_dict(release.ask(name, "INFO", "replication")) for name in SERVERS}
            return (primaries == {name for name, fields in replication.items() if fields["role"] == "master"} and len(primaries) == 1
                    and all(fields.get("member_replicas") == "2" and fields.get("slave_priority") != "0" for fields in replication.values())
                    and primaries.pop())
        release.await_ready(SERVERS + SENTINELS, replacing)
        return release.eventually(is_settled)

    @pytest.fixture(scope="class")
    def writer(self, release):
        writer = Writer(release)
        writer.start()
        yield writer
        writer.is_stopping = True
        writer.join()

    @contextlib.contextmanager
    def losing_no_write(self, release, writer, replacing):
        """Yields the primary to a block that ends the containers of the pods `replacing(primary)`."""
        primary = self.settle(release)
        containers = [release.container_id(name) for name in replacing(primary)]
        writer.await_writes()
        first = len(writer.times) - 1
        yield primary
        primary = self.settle(release, containers)
        writer.await_writes()
        acknowledged, times = set(writer.acknowledged), writer.times[first:]
        assert acknowledged - set(release.ask(primary, "SMEMBERS", "numbers")) == set()
        print(f"{len(acknowledged)} writes so far; the longest pause was {max(b - a for a, b in zip(times, times[1:])):.1f} s")

    def test_an_installation_gives_no_advice_that_destroys_data(self, release):
        assert self.settle(release) == "server-0"
        assert not any("force-start" in release.log(name) for name in SERVERS)

    def test_a_wrong_directive_for_the_sentinels_is_refused(self, release):
        self.settle(release)
        containers = [release.container_id(name) for name in SERVERS + SENTINELS]
        assert "paralel-syncs" in release.upgrade("--set 'sentinel.config=sentinel paralel-syncs mymaster 2'", is_failing=True)
        assert [release.container_id(name) for name in SERVERS + SENTINELS] == containers

    def test_an_image_upgrade_loses_no_write(self, node, release, writer):
        node.ctr("images", "tag", "localhost/basalt:latest", "localhost/basalt:new")
        with self.losing_no_write(release, writer, lambda _: SERVERS + SENTINELS):
            release.upgrade("--set image.tag=new")
        assert {release.pod(name)["spec"]["containers"][0]["image"] for name in SERVERS + SENTINELS} == {"localhost/basalt:new"}

    def test_a_forced_deletion_of_the_primary_loses_no_write(self, release, writer):
        with self.losing_no_write(release, writer, lambda primary: [primary]) as primary:
            release.shell(f"kubectl delete pod cache-basalt-{primary} --force --grace-period 0")

    def test_a_crash_of_the_primary_loses_no_write(self, node, release, writer):
        with self.losing_no_write(release, writer, lambda primary: [primary]) as primary:
            node.ctr("tasks", "kill", "--signal", "SIGKILL", release.container_id(primary))

    def test_the_deletion_of_all_pods_loses_no_write(self, release, writer):
        with self.losing_no_write(release, writer, lambda _: SERVERS + SENTINELS):
            release.shell("kubectl delete pods --all --wait=false")
