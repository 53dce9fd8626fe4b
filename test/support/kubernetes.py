"""A Kubernetes cluster of one node: etcd, the control plane, containerd, the kubelet and CoreDNS. It needs root.

The node has its own user, mount, network, PID, UTS and IPC namespaces. Its root is an unused user of this machine, so it can change
no setting and create no cgroup. Its network has no link to the machine's. Everything ends with the node's process 1, which ends
with this process.

Resource limits are not enforced, because there are no cgroups. A Service's cluster address does not work, because there is no kube-proxy.
"""

import contextlib
import http.client
import json
import os
import shutil
import ssl
import subprocess
import tempfile
from pathlib import Path

from support.network import Host
from support.server import ROOT
from support.wait import let_time_pass, wait_until

PEERS = ROOT / "build/peers"
PACKAGES = ("containerd", "coredns", "etcd", "helm", "kubectl", "kubernetes")  # directories that cmake/setup.sh makes in PEERS
CNI_PLUGINS = "/usr/lib/cni"
FIRST_ID = 1_900_000_000  # above the ranges of /etc/subuid and of systemd's containers
ADDRESS, API_PORT, TOKEN = "10.88.0.1", 6443, "test"
SECONDS_MAX = 600

# Process 1 of the node, in the node's directory. It stays a shell to reap orphans, and exits when its input is closed.
INIT = f"""set -e
hostname node
mount -t tmpfs tmpfs /run
mount --bind lib /var/lib
mount --bind log /var/log
mount --make-rshared /
ip link set lo up
ip link add pods type bridge
ip address add {ADDRESS}/24 dev pods
ip link set pods up
ip route add default via 10.88.0.254
echo started
cat
exit
"""

CONTAINERD = f"""version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:latest"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
cni = {{bin_dir = "{CNI_PLUGINS}", conf_dir = "/var/lib/networks"}}
"""

POD_NETWORK = {"cniVersion": "0.4.0", "name": "pods", "plugins": [
    {"type": "bridge", "bridge": "pods", "ipam": {"type": "host-local", "subnet": "10.88.0.0/24", "gateway": ADDRESS}}]}

KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
    "featureGates": {"KubeletInUserNamespace": True},
    "cgroupsPerQOS": False, "enforceNodeAllocatable": [], "failCgroupV1": False, "failSwapOn": False,
    "localStorageCapacityIsolation": False, "makeIPTablesUtilChains": False,
    # The machine's free space must not evict pods or delete images.
    "evictionHard": {"memory.available": "0%"}, "imageGCHighThresholdPercent": 100,
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}}, "authorization": {"mode": "AlwaysAllow"},
    "clusterDNS": [ADDRESS], "clusterDomain": "cluster.local", "resolvConf": "", "volumePluginDir": "/var/lib/volume-plugins",
    "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
}

COREFILE = f""". {{
    bind {ADDRESS}
    kubernetes cluster.local {{
        kubeconfig kubeconfig node
    }}
}}
"""

CONTROLLERS = ("statefulset", "endpoint", "endpointslice", "serviceaccount", "garbagecollector", "persistentvolume-binder",
               "pvc-protection", "pv-protection", "disruption")
CLIENT = "--kubeconfig kubeconfig --leader-elect=false --secure-port 0"
STORAGE = {"etcd": "--data-dir /var/lib/etcd", "containerd": "--config containerd.toml"}
API_SERVER = (f"--etcd-servers http://127.0.0.1:2379 --advertise-address {ADDRESS} --secure-port {API_PORT} --cert-dir /var/lib/api "
              "--token-auth-file tokens --service-account-issuer node --service-account-key-file key --service-account-signing-key-file key "
              "--service-cluster-ip-range 10.96.0.0/24 --kubelet-preferred-address-types InternalIP "
              "--watch-cache=false "  # the cache needs progress notifications that this etcd lacks
              "--disable-admission-plugins TaintNodesByCondition")  # the controller that removes those taints does not run
API_CLIENTS = {
    "kube-controller-manager": f"{CLIENT} --controllers {','.join(CONTROLLERS)} --pvclaimbinder-sync-period 2s "
                               "--flex-volume-plugin-dir /var/lib/volume-plugins",
    "kube-scheduler": CLIENT,
    "kubelet": f"--kubeconfig kubeconfig --config kubelet.json --node-ip {ADDRESS}",
    "coredns": "-conf Corefile",
}


def is_installed():
    return all((PEERS / name).exists() for name in PACKAGES) and Path(CNI_PLUGINS).exists() and bool(shutil.which("runc"))


def kubeconfig(namespace="default"):
    return json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "node",
        "clusters": [{"name": "node", "cluster": {"server": f"https://{ADDRESS}:{API_PORT}", "insecure-skip-tls-verify": True}}],
        "users": [{"name": "admin", "user": {"token": TOKEN}}],
        "contexts": [{"name": "node", "context": {"cluster": "node", "user": "admin", "namespace": namespace}}]})


class Node:
    """Use started(). `host` is the node's network namespace, from which the pods can be reached."""

    def __init__(self, directory):
        self.directory, self.daemons = directory, {}
        self.init = self.pid = self.host = None
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.check_hostname, self.tls.verify_mode = False, ssl.CERT_NONE

    def environment(self, peers):
        return {"PATH": ":".join([*(f"{peers}/{name}/bin" for name in PACKAGES), "/usr/sbin:/usr/bin:/sbin:/bin"]),
                "HOME": str(self.directory / "home")}

    def make_directory(self, name):
        """Makes a directory that belongs to the node's root. Its path is the same inside the node."""
        path = self.directory / name
        path.mkdir(exist_ok=True)
        os.chown(path, FIRST_ID, FIRST_ID)
        return path

    def _write_files(self):
        for name in (".", "lib", "lib/networks", "log", "peers"):
            self.make_directory(name)
        key = subprocess.run(["openssl", "genrsa", "2048"], capture_output=True, text=True, check=True).stdout
        files = {"containerd.toml": CONTAINERD, "lib/networks/pods.conflist": json.dumps(POD_NETWORK), "kubelet.json": json.dumps(KUBELET),
                 "Corefile": COREFILE, "kubeconfig": kubeconfig(), "tokens": f"{TOKEN},admin,admin,system:masters\n", "key": key}
        for name, text in files.items():
            (self.directory / name).write_text(text)
            os.chown(self.directory / name, FIRST_ID, FIRST_ID)

    def _make_namespaces(self):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        with subprocess.Popen(["unshare", "--user", "sh", "-c", "echo; cat"], **pipes) as holder:
            holder.stdout.readline()
            for name in ("uid_map", "gid_map"):
                Path(f"/proc/{holder.pid}/{name}").write_text(f"0 {FIRST_ID} 65536\n")
            # The node's root may be unable to enter the checkout, so it gets the programs through a mount.
            self.init = subprocess.Popen(
                ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" peers && exec "$@"', PEERS, "nsenter", f"--user=/proc/{holder.pid}/ns/user",
                 "unshare", "--mount", "--net", "--pid", "--uts", "--ipc", "--kill-child", "--mount-proc", "sh", "-c", INIT],
                cwd=self.directory, env=self.environment(PEERS), **pipes)
            assert self.init.stdout.readline() == "started\n"
        self.pid = int(Path(f"/proc/{self.init.pid}/task/{self.init.pid}/children").read_text())
        self.host = Host(ADDRESS, self.pid)

    def _spawn(self, words, **options):
        return subprocess.Popen(["nsenter", f"--target={self.pid}", "--user", "--mount", "--net", "--pid", "--uts", "--ipc", "--wd", *words],
                                env=self.environment(self.directory / "peers"), stderr=subprocess.STDOUT, **options)

    def _start_daemons(self, programs):
        for program, arguments in programs.items():
            with open(self.directory / f"{program}.log", "w") as log:
                self.daemons[program] = self._spawn([program, *arguments.split()], stdin=subprocess.DEVNULL, stdout=log)

    def start(self, images):
        self._write_files()
        self._make_namespaces()
        self._start_daemons(STORAGE | {"kube-apiserver": API_SERVER})
        self.eventually(lambda: "successfully booted" in self.log("containerd"))
        with open(images, "rb") as archive:
            self.ctr("images", "import", "-", stdin=archive)
        self.eventually(lambda: self.request("GET", "/readyz") == "ok")
        self._start_daemons(API_CLIENTS)
        self.eventually(lambda: any(condition["type"] == "Ready" and condition["status"] == "True"
                                    for node in self.request("GET", "/api/v1/nodes")["items"] for condition in node["status"]["conditions"]))
        self.request("POST", "/apis/storage.k8s.io/v1/storageclasses", {
            "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
            "provisioner": "kubernetes.io/no-provisioner", "allowVolumeExpansion": True})

    def stop(self):
        if self.init:
            self.init.stdin.close()
            for process in (*self.daemons.values(), self.init):
                process.wait()
        if self.host:
            os.close(self.host.fd)

    def log(self, program):
        return (self.directory / f"{program}.log").read_text(errors="replace")

    def eventually(self, condition):
        """Like wait_until, but it ignores failed connections, and fails as soon as one of the node's programs has exited."""
        def attempt():
            for program, process in self.daemons.items():
                assert process.poll() is None, f"{program} has exited:\n{self.log(program)[-4000:]}"
            with contextlib.suppress(OSError):
                if value := condition():
                    return value
            let_time_pass(0.5, "each attempt costs the API server CPU time, so poll less often")
        return wait_until(attempt, SECONDS_MAX)

    def ctr(self, *words, stdin=subprocess.DEVNULL):
        """Runs containerd's client in the node, and returns its output."""
        with self._spawn(["ctr", "--namespace", "k8s.io", *words], stdin=stdin, stdout=subprocess.PIPE, text=True) as process:
            output = process.communicate()[0]
        assert process.returncode == 0, output
        return output

    def request(self, method, path, body=None):
        """Calls the API server. Returns an object or a text, or None if a GET finds nothing."""
        connection = http.client.HTTPSConnection(ADDRESS, API_PORT, context=self.tls, timeout=SECONDS_MAX)
        with self.host.entered(), contextlib.closing(connection):
            connection.request(method, path, body and json.dumps(body), {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"})
            response = connection.getresponse()
            text = response.read().decode()
        if response.status >= 300:
            assert method == "GET", text
            return None
        return json.loads(text) if response.getheader("Content-Type") == "application/json" else text

    def add_volume(self, namespace, claim):
        """Adds an empty local volume that is reserved for the claim. Returns its directory."""
        name = f"{namespace}-{claim}"
        path = self.make_directory(name)
        any_node = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}
        self.request("POST", "/api/v1/persistentvolumes", {"metadata": {"name": name}, "spec": {
            "local": {"path": str(path)}, "nodeAffinity": {"required": any_node}, "claimRef": {"namespace": namespace, "name": claim},
            "storageClassName": "local", "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "8Gi"}}})
        return path

    def shell(self, namespace, script, is_failing=False, **options):
        """Runs commands such as helm and kubectl in the checkout, with `namespace` as the default. Returns their output."""
        config = self.directory / f"kubeconfig-{namespace}"
        config.touch(0o600)
        config.write_text(kubeconfig(namespace))
        with self.host.entered():
            done = subprocess.run(["sh", "-ec", script], cwd=ROOT, env=self.environment(PEERS) | {"KUBECONFIG": str(config)}, text=True,
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=2 * SECONDS_MAX, check=False, **options)
        assert (done.returncode != 0) == is_failing, done.stdout
        return done.stdout


@contextlib.contextmanager
def started(images):
    """Yields a Node that is ready and has the images of the archive, which must include localhost/pause."""
    with tempfile.TemporaryDirectory(prefix="basalt-node-", dir="/var/tmp") as directory:
        node = Node(Path(directory))
        try:
            node.start(images)
            yield node
        finally:
            node.stop()
