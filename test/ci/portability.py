#!/usr/bin/python3
"""Checks that the README's two commands and the release work on bare Debian systems, and that the server cross-compiles.

Each system is a minimal root made by debootstrap, with a checkout of HEAD in /src (uncommitted changes are not tested).
The roots that build also get the tools of cmake/toolchain.sh. Those that only install the result do not.
Commands run in private mount and PID namespaces, so no mount or process outlives them. Needs root, git, debootstrap and micromamba;
the package and guides targets also need systemd-nspawn (systemd-container).

The targets, each also a stage of the long tier:

    debian12, debian13, testing  cmake/run.sh starts a server on io_uring that passes a smoke test
    aarch64                      under QEMU, the NEON kernels and the cross-compiled server; not Arm's memory ordering
    NAME-package                 lintian, coexistence with Debian's Redis, and the services under systemd
    NAME-guides                  a user with sudo runs the commands of the guides, also after mistakes
    NAME-tarball                 the tarball, built on Debian 12, runs in a bare root
    NAME-test                    cmake/test.sh passes

Each target first checks that cmake/run.sh stops with a clear error in the bare root. The tools that the root then gets are kept
in build/roots. aarch64 is built on Debian testing, which has GCC 16's cross compiler, and runs on epoll.
"""

import argparse
import contextlib
import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "test"))

from support import tls  # noqa: E402
from support.guides import code_blocks  # noqa: E402
from support.resp import Client, Closed  # noqa: E402
from support.server import free_port  # noqa: E402

NAMESPACES = ["unshare", "--mount", "--propagation=private", "--pid", "--kill-child", "--mount-proc"]
PRIVATE_NETWORK = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
# The root is moved onto /, so that tests can create namespaces in it. The inner shell stays as PID 1 to reap orphans.
ENTER = """set -e
mount --bind "$1" "$1"
cd "$1"
for directory in dev proc sys; do mount --rbind /$directory $directory; done
mount --move . /
exec chroot . sh -c "cd /src && $2; exit"
"""
CHECK_UNIT = """[Unit]
SuccessAction=poweroff
FailureAction=poweroff
[Service]
Type=oneshot
ExecStart=/src/{command}
StandardOutput=append:/check.log
"""
BOOT_LOCK = "/run/basalt-portability.lock"  # two containers would share their cgroups, and remove each other's
HOST_CERTIFICATES = Path("/etc/ssl/certs/ca-certificates.crt")
HOST_APT_OPTIONS = ("Acquire::http", "Acquire::https", "Acquire::Check-Date", "Acquire::Check-Valid-Until")
TOOLCHAIN = "opt/toolchain"  # in a root
ENVIRONMENT = {"PATH": f"/{TOOLCHAIN}/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "LC_ALL": "C.UTF-8",
               "NODE_EXTRA_CA_CERTS": "/etc/host-certificates.crt",
               **{name: value for name, value in os.environ.items() if name.lower().endswith("_proxy")}}
SERVER_ARGUMENTS = "--port 0 --unixsocket /basalt.sock --shards 2 --appendonly yes"
BUILD_SECONDS_MAX = 3600

# Commands and their replies. Together they use every external library and both shards.
SMOKE_TEST = [
    (("MSET", "a", "1", "b", "x" * 1000), "OK"),
    (("EVAL", "return cjson.encode({redis.call('INCR', KEYS[1])}) .. 6 / 2", 1, "a"), b"[2]3"),
    (("SCRIPT", "LOAD", "return 1"), b"e0e1f9fabfc9d4800c877a703b823ac0578ff8db"),
    (("FT.CREATE", "index", "ON", "JSON", "SCHEMA", "$.title", "AS", "title", "TEXT"), "OK"),
    (("JSON.SET", "c", "$", '{"title": "CAFÉ tables"}'), "OK"),
    (("FT.SEARCH", "index", "café table", "NOCONTENT"), [1, b"c"]),
    (("JSON.GET", "c", '$[?(@ =~ "tab.es")]'), '["CAFÉ tables"]'.encode()),
    (("SAVE",), "OK"),
    (("MGET", "a", "b"), [b"2", b"x" * 1000]),
]


class TargetFailed(Exception):
    """The message says what went wrong."""


def output(*command):
    return subprocess.run(command, check=True, text=True, stdout=subprocess.PIPE).stdout


def mirror(label="Debian", variable="BASALT_MIRROR"):
    """The environment variable, or else the mirror with this label that the host's apt uses."""
    found = os.environ.get(variable) or output("apt-get", "indextargets", "--format", "$(REPO_URI)", f"Label: {label}")
    if not found.split():
        raise TargetFailed(f"apt knows no {label} mirror: run apt-get update or set {variable}")
    return found.split()[0]


def prepare(root, suite):
    """Creates the root unless it exists, gives it the host's network settings and checks out HEAD."""
    bare, partial = root.parent / f"{suite}.bare", root.parent / "partial"
    shutil.rmtree(partial, ignore_errors=True)
    if not bare.exists():
        no_fsync = ["eatmydata"] if shutil.which("eatmydata") else []
        output(*NAMESPACES, *no_fsync, "debootstrap", "--variant=minbase", suite, partial, mirror())
        partial.rename(bare)
    if not root.exists():
        output("cp", "-a", bare, partial)
        partial.rename(root)
    (root / "etc/dpkg/dpkg.cfg.d/unsafe-io").write_text("force-unsafe-io\n")
    (root / "etc/apt/apt.conf.d/99host").write_text(output("apt-config", "dump", "--no-empty", *HOST_APT_OPTIONS))
    # Debian's installer and images enable the security updates, but debootstrap does not. Debian 12 has clang-22 only there.
    (root / "etc/apt/sources.list.d/security.list").write_text(f"deb {mirror('Debian-Security', 'BASALT_SECURITY_MIRROR')} {suite}-security main\n")
    for name in ("hosts", "resolv.conf"):
        shutil.copyfile(f"/etc/{name}", root / "etc" / name)
    if HOST_CERTIFICATES.exists():
        shutil.copyfile(HOST_CERTIFICATES, root / "etc/host-certificates.crt")
    output("git", "init", "-q", root / "src")
    output("git", "-C", root / "src", "fetch", "-q", ROOT, "HEAD")
    output("git", "-C", root / "src", "checkout", "-qf", "FETCH_HEAD")


def add_toolchain(root):
    """Links or copies the toolchain into the root. The host installs it once for each version of the script."""
    script = ROOT / "cmake/toolchain.sh"
    installed = ROOT / "build/roots" / f"toolchain-{hashlib.sha256(script.read_bytes()).hexdigest()[:8]}"
    if not installed.exists():
        partial = installed.with_suffix(".partial")
        shutil.rmtree(partial, ignore_errors=True)
        output(script, partial)
        partial.rename(installed)
    shutil.rmtree(root / TOOLCHAIN, ignore_errors=True)
    can_link = installed.stat().st_dev == root.stat().st_dev
    output("cp", "-al" if can_link else "-a", installed, root / TOOLCHAIN)


@contextlib.contextmanager
def running(root, command, wrapper=()):
    """Starts a shell command in the root's checkout; kills it and its children on leaving the block."""
    with subprocess.Popen([*wrapper, *NAMESPACES, "sh", "-c", ENTER, "sh", root, command], env=ENVIRONMENT,
                          stdin=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


def wait_until_ready(process, socket_path):
    deadline = time.monotonic() + BUILD_SECONDS_MAX
    while process.poll() is None and time.monotonic() < deadline:
        with contextlib.suppress(OSError, Closed), Client(None, path=socket_path) as client:
            if client("DBSIZE") == 0:
                return
        time.sleep(0.5)
    raise TargetFailed(f"the server did not start (exit status {process.poll()})")


def check_server(root, command, also=lambda: None):
    """The command must start a server that passes the smoke test and `also`, and shuts down cleanly."""
    socket_path = str(root / "basalt.sock")
    with running(root, f"rm -rf data && {command} {SERVER_ARGUMENTS}") as process:
        wait_until_ready(process, socket_path)
        with Client(None, path=socket_path, timeout=60) as client:
            for request, expected in SMOKE_TEST:
                if (reply := client(*request)) != expected:
                    raise TargetFailed(f"{request[0]} replied {reply!r}, expected {expected!r}")
            also()
            with contextlib.suppress(Closed, ConnectionError):
                client("SHUTDOWN")
        if process.wait(60) != 0:
            raise TargetFailed(f"the server exited with status {process.returncode}")


def check_status(root, command, wrapper=()):
    """The command must exit with status 0."""
    with running(root, command, wrapper) as process:
        if process.wait() != 0:
            raise TargetFailed(f"{command} exited with status {process.returncode}")


def new_machine(root, suite, files):
    """Returns a bare root beside the given one, with the files in /."""
    machine = root.with_suffix(".installed")
    shutil.rmtree(machine, ignore_errors=True)
    prepare(machine, suite)
    for path in files:
        shutil.copy(path, machine)
    return machine


def check_booted(machine, command):
    """Boots the machine without a network and runs a command of its checkout as a service. Its last line must be "passed"."""
    (machine / "etc/systemd/system/basalt-check.service").write_text(CHECK_UNIT.format(command=command))
    with open(BOOT_LOCK, "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        subprocess.run(["systemd-nspawn", "--quiet", "--register=no", "--keep-unit", "--private-network", "--console=pipe",
                        "--directory", machine, "--boot", "systemd.unit=basalt-check.service"],
                       stdin=subprocess.DEVNULL, timeout=BUILD_SECONDS_MAX, check=False)
    log = (machine / "check.log").read_text()
    print(log, flush=True)
    if not log.endswith("passed\n"):
        raise TargetFailed(f"{command} failed under systemd")


def check_package(root, suite):
    """Builds two revisions of the package in the root, and tests them in a new one: first bare, then under systemd."""
    check_status(root, "cmake/package.sh && cmake/package/check.sh lint && cd build/release && rm -rf next && umask 022 && "
                       "cpack -B next -D CPACK_DEBIAN_PACKAGE_RELEASE=2")
    release = root / "src/build/release"
    machine = new_machine(root, suite, [*release.glob("*.deb"), *release.glob("next/*.deb")])
    check_status(machine, "cmake/package/check.sh bare")
    check_booted(machine, "cmake/package/check.sh booted")


def check_guides(root, suite):
    """Builds the packages in the root, and follows the guides in a new one."""
    check_status(root, "cmake/package.sh")
    machine = new_machine(root, suite, root.glob("src/build/release/*.deb"))
    check_status(machine, "cmake/package/check.sh tools && cmake/package/check_guides.py prepare")
    check_booted(machine, "cmake/package/check_guides.py booted")


def check_tarball(root, suite):
    """Builds the tarball in the root and runs it in a bare one: by the guide's three commands, and then moved and with TLS."""
    check_status(root, "cmake/package.sh")
    machine = new_machine(root, suite, root.glob("src/build/release/*.tar.gz"))
    (machine / "first.sh").write_text(*code_blocks("INSTALLING.md", "From the tarball"))
    check_status(machine, "cd / && bash -e first.sh | grep +PONG && mv basalt-*/ '/opt/other place'", PRIVATE_NETWORK)

    tls_port, metrics_port = free_port(), free_port()
    options = f"--io-backend io_uring --bind localhost --tls-port {tls_port} --metrics-port {metrics_port}"
    for name, path in tls.server_args().items():
        shutil.copy(path, machine / name)
        options += f" --{name} /{name}"

    def uses_the_other_libraries():
        with Client(tls_port, tls=tls.context()) as client, urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
                f"http://127.0.0.1:{metrics_port}/metrics") as page:
            if client("PING") != "PONG" or b"\nbasalt_ready 1" not in page.read():
                raise TargetFailed("TLS or the metrics port does not work")

    check_server(machine, f"mkdir data && '/opt/other place/bin/redis-server' --dir data {options}", uses_the_other_libraries)


# Naming the backend turns a fallback to epoll into a failure. QEMU does not emulate io_uring.
RUN = "cmake/run.sh --io-backend io_uring"
REFUSES_TO_BUILD = "timeout 20 cmake/run.sh 2>&1 | grep -q 'Basalt needs CMake .* or later'"
NEON_TEST = ("aarch64-linux-gnu-gcc -O2 -ffp-contract=off -static -I. -o /tmp/simd test/stress/simd_stress.c core/base/simd/simd*.c "
             "core/base/rng.c core/base/attr.c && qemu-aarch64 /tmp/simd")
CROSS_COMPILE = (f"cmake/setup.sh aarch64 && {NEON_TEST} && "
                 "cmake --preset aarch64 && cmake --build build/aarch64 --target basalt-server && "
                 "mkdir data && qemu-aarch64 build/aarch64/basalt-server --dir data")

# target: root, Debian suite, check, its argument. The test targets come last, because they install more packages.
TARGETS = {
    "debian12": ("debian12", "bookworm", check_server, RUN),
    "debian13": ("debian13", "trixie", check_server, RUN),
    "testing": ("testing", "testing", check_server, RUN),
    "aarch64": ("aarch64", "testing", check_server, CROSS_COMPILE),  # no release has a cross compiler of GCC 16
    "debian12-package": ("debian12", "bookworm", check_package, "bookworm"),
    "debian13-package": ("debian13", "trixie", check_package, "trixie"),
    "debian12-guides": ("debian12", "bookworm", check_guides, "bookworm"),
    "debian13-guides": ("debian13", "trixie", check_guides, "trixie"),
    "debian12-tarball": ("debian12", "bookworm", check_tarball, "bookworm"),
    "debian13-tarball": ("debian12", "bookworm", check_tarball, "trixie"),
    "testing-tarball": ("debian12", "bookworm", check_tarball, "testing"),
    "debian12-test": ("debian12", "bookworm", check_status, "cmake/test.sh {test_args}"),
    "debian13-test": ("debian13", "trixie", check_status, "mount -t tmpfs tmpfs /tmp && cmake/test.sh {test_args}"),  # as when it boots
}


def run_target(target, roots, test_args):
    """Returns "ok" or the reason for the failure."""
    name, suite, check, command = TARGETS[target]
    print(f"======== {target}", flush=True)
    try:
        prepare(roots / name, suite)
        shutil.rmtree(roots / name / TOOLCHAIN, ignore_errors=True)
        check_status(roots / name, REFUSES_TO_BUILD)
        add_toolchain(roots / name)
        check(roots / name, command.format(test_args=test_args))
    except (TargetFailed, subprocess.SubprocessError, OSError, Closed) as failure:
        return f"FAILED: {failure}"
    return "ok"


def main():
    parser = argparse.ArgumentParser(description=__doc__, epilog="BASALT_MIRROR and BASALT_SECURITY_MIRROR override the host's Debian mirrors.")
    parser.add_argument("targets", nargs="*", default=list(TARGETS), help=f"default: {' '.join(TARGETS)}")
    parser.add_argument("--roots", help="keep the roots in this directory and reuse them, with their packages and builds")
    parser.add_argument("--test-args", default="", help="arguments for cmake/test.sh")
    arguments = parser.parse_args()
    if unknown := set(arguments.targets) - set(TARGETS):
        parser.error(f"no such target: {', '.join(sorted(unknown))}")
    if os.geteuid() != 0 or not shutil.which("debootstrap"):
        parser.error("run this as root, after: apt-get install debootstrap")
    with tempfile.TemporaryDirectory(prefix="basalt-roots-", dir="/var/tmp") as temporary:
        roots = Path(arguments.roots or temporary).resolve()
        roots.mkdir(mode=0o700, parents=True, exist_ok=True)
        results = {target: run_target(target, roots, arguments.test_args) for target in TARGETS if target in arguments.targets}
    for target, result in results.items():
        print(f"{target:17} {result}")
    return 0 if set(results.values()) == {"ok"} else 1


if __name__ == "__main__":
    sys.exit(main())
