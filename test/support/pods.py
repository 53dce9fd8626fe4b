"""Runs the StatefulSets that Helm has rendered as local processes, doing what the kubelet and the cluster's DNS would.

A pod has its own network, mount, PID and UTS namespaces, and a new address whenever it is created. Its read-only root has this
machine's /usr and the server under test in place of the image. Commands, volumes, user and probes come from
the manifests. Scheduling, resource limits, Services with an address and the restart after a failed probe are not modelled.
"""

import base64
import contextlib
import http.client
import os
import shlex
import shutil
import signal
import subprocess
from pathlib import Path

from support.resp import Client
from support.server import program_under_test
from support.wait import wait_until

PATH = "/opt:/usr/sbin:/usr/bin:/sbin:/bin"


class Pod:
    """One member of a StatefulSet. Its claimed volumes outlive it."""

    def __init__(self, cluster, stateful_set, ordinal):
        self.cluster, self.set_name = cluster, stateful_set["metadata"]["name"]
        self.name = f"{self.set_name}-{ordinal}"
        self.hostname = f"{self.name}.{stateful_set['spec']['serviceName']}.{stateful_set['metadata']['namespace']}.svc.cluster.local"
        self.directory = cluster.directory / self.name
        self.directory.mkdir()
        self.host = self.process = None

    def create(self):
        """Makes the pod from the current manifests, and starts its container."""
        spec = self.cluster.objects["StatefulSet", self.set_name]["spec"]
        service = self.cluster.objects["Service", spec["serviceName"]]["spec"]
        assert service["clusterIP"] == "None" and service["publishNotReadyAddresses"], "else only ready pods have names"
        assert service["selector"].items() <= spec["template"]["metadata"]["labels"].items()
        self.spec, self.annotations = spec["template"]["spec"], spec["template"]["metadata"]["annotations"]
        (self.container,) = self.spec["containers"]
        for claim in spec.get("volumeClaimTemplates", []):
            self._fill(claim["metadata"]["name"], {})
        for volume in self.spec["volumes"]:
            shutil.rmtree(self.directory / volume["name"], ignore_errors=True)
            self._fill(volume["name"], volume)
        self.host = self.cluster.network.add_host()
        self.cluster.publish_names()
        self.start()

    def _fill(self, name, volume):
        directory, group = self.directory / name, self.spec["securityContext"]["fsGroup"]
        directory.mkdir(exist_ok=True)
        os.chown(directory, 0, group)
        directory.chmod(0o2770)
        files, mode = {}, 0o644
        if source := volume.get("downwardAPI"):
            fields = {f"metadata.annotations['{key}']": text for key, text in self.annotations.items()}
            files = {item["path"]: fields[item["fieldRef"]["fieldPath"]].encode() for item in source["items"]}
        if source := volume.get("secret"):
            files = {key: base64.b64decode(text) for key, text in self.cluster.objects["Secret", source["secretName"]]["data"].items()}
            mode = source["defaultMode"]
        for key, content in files.items():
            (directory / key).write_bytes(content)
            (directory / key).chmod(mode)

    def _spawn(self, command, **options):
        user = self.spec["securityContext"]
        binds = [(path, path, "ro") for path in ("/usr", "/bin", "/sbin", "/lib", "/lib64", "/dev") if os.path.exists(path)]
        binds += [(self.cluster.directory / "etc", "/etc", "ro")]
        binds += [(self.directory / mount["name"], mount["mountPath"], "ro" if mount.get("readOnly") else "rw")
                  for mount in self.container["volumeMounts"]]
        root = self.directory / "root"
        for target in ["/proc", "/opt", *(target for _, target, _ in binds)]:
            Path(f"{root}{target}").mkdir(parents=True, exist_ok=True)
        (root / "opt/basalt-server").touch()
        binds += [(program_under_test(), "/opt/basalt-server", "ro")]
        steps = [("mount", "--bind", "-o", "ro", root, root), ("mount", "-t", "proc", "proc", root / "proc"), ("hostname", self.name),
                 *(("mount", "--bind", "-o", access, source, f"{root}{target}") for source, target, access in binds),
                 ("exec", "chroot", f"--userspec={user['runAsUser']}:{user['runAsGroup']}", f"--groups={user['fsGroup']}", root, *command)]
        fields = {"status.podIP": self.host.ip}
        environment = {entry["name"]: fields[entry["valueFrom"]["fieldRef"]["fieldPath"]] for entry in self.container["env"]}
        with self.host.entered():
            return subprocess.Popen(["unshare", "--mount", "--uts", "--pid", "--kill-child", "sh", "-c",
                                     " && ".join(shlex.join(map(str, step)) for step in steps)],
                                    env={"PATH": PATH, **environment}, stdin=subprocess.DEVNULL, stderr=subprocess.STDOUT, **options)

    def start(self):
        with open(self.directory / "log", "a") as log:
            self.log_start = log.tell()
            self.process = self._spawn(self.container["command"], stdout=log)

    def execute(self, *command):
        """Runs a command beside the container, and returns its output."""
        with self._spawn(command, stdout=subprocess.PIPE, text=True) as process:
            try:
                output = process.communicate(timeout=self.spec["terminationGracePeriodSeconds"])[0]
            finally:
                process.kill()
        assert process.returncode == 0, output
        return output

    def pid(self):
        """That of the container's process 1."""
        return int(wait_until(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text))

    def kill(self):
        """Kills the container. The pod remains."""
        if self.process and self.process.poll() is None:
            os.kill(self.pid(), signal.SIGKILL)
            self.process.wait()

    def delete(self):
        """Stops the container in the orderly way unless it is dead, and removes the pod's address and name."""
        if self.process.poll() is None:
            os.kill(self.pid(), signal.SIGTERM)
            self.process.wait(self.spec["terminationGracePeriodSeconds"])
        self.host.configure("link set eth0 down")
        self.host = None
        self.cluster.publish_names()

    def port(self, name):
        return next(port["containerPort"] for port in self.container["ports"] if port["name"] == name)

    def get(self, port_name, path):
        """Returns the body, or None unless the status is 200."""
        connection = http.client.HTTPConnection(self.host.ip, self.port(port_name), timeout=5)
        with self.cluster.network.router.entered(), contextlib.closing(connection), contextlib.suppress(OSError):
            connection.request("GET", path)
            response = connection.getresponse()
            return response.read().decode() if response.status == 200 else None

    def passes(self, probe):
        assert self.process.poll() is None, self.log()
        request = self.container[probe + "Probe"]["httpGet"]
        return self.get(request["port"], request["path"]) is not None

    def client(self, **options):
        with self.cluster.network.router.entered():
            return Client(self.port("redis"), host=self.host.ip, **options)

    def log(self):
        """Since the container's last start."""
        return (self.directory / "log").read_bytes()[self.log_start:].decode()


class Cluster:
    """`pods` maps the value of the label app.kubernetes.io/component to a list. No pod exists until its create()."""

    def __init__(self, network, directory, manifests):
        self.network, self.directory, self.objects = network, directory, {}
        self.apply(manifests)
        (directory / "etc").mkdir()
        (directory / "etc/nsswitch.conf").write_text("hosts: files\n")
        self.pods = {item["metadata"]["labels"]["app.kubernetes.io/component"]: [Pod(self, item, n) for n in range(item["spec"]["replicas"])]
                     for item in manifests if item["kind"] == "StatefulSet"}

    def apply(self, manifests):
        """Changes objects for the pods that are created afterwards."""
        self.objects.update({(item["kind"], item["metadata"]["name"]): item for item in manifests})

    def all_pods(self):
        return [pod for pods in self.pods.values() for pod in pods]

    def publish_names(self):
        partial = self.directory / "etc/hosts.partial"
        partial.write_text("".join(f"{pod.host.ip} {pod.hostname} {pod.hostname.partition('.')[2]}\n" for pod in self.all_pods() if pod.host))
        partial.rename(partial.with_name("hosts"))

    def close(self):
        for pod in self.all_pods():
            pod.kill()
            if pod.process:
                print(f"==== {pod.name}\n{(pod.directory / 'log').read_text()}")
