"""Builds the container image from its Dockerfile with buildah, without a registry.

The base is this machine's Debian release from debootstrap, kept in build/roots, and the packages are made from the server under
test. With BASALT_IMAGE_SUITE=trixie, the base is that release and the Dockerfile compiles the server itself. The official
gcc image is then replaced by the base with the GCC of cmake/toolchain.sh, which needs micromamba.
"""

import contextlib
import os
import platform
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from support.server import ROOT, program_under_test

sys.path.append(str(ROOT / "test/ci"))
import portability  # noqa: E402


def can_build():
    return os.geteuid() == 0 and all(map(shutil.which, ("buildah", "podman", "runc", "debootstrap")))


def run(*words, code=0, **options):
    done = subprocess.run(list(map(str, words)), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          timeout=portability.BUILD_SECONDS_MAX, **options)
    assert code is None or done.returncode == code, done.stdout
    return done.stdout.strip()


class Engine:
    """podman with a store of its own. A container's cgroups are below those of this process."""

    def __init__(self, directory):
        self.directory = directory
        self.store = ["--root", directory / "store", "--runroot", directory / "run", "--cgroup-manager", "cgroupfs"]

    def __call__(self, *words, **options):
        return run("podman", *self.store, "--tmpdir", self.directory / "tmp", "--runtime", "runc", "--events-backend", "none", *words,
                   env={**os.environ, "DISABLE_HC_SYSTEMD": "true"}, **options)

    def import_base(self, suite):
        root = ROOT / "build/roots" / f"image-{suite}"
        root.parent.mkdir(exist_ok=True)
        portability.prepare(root, suite)
        # As in Debian's slim images.
        (root / "etc/dpkg/dpkg.cfg.d/slim").write_text(
            "path-exclude /usr/share/man/*\npath-exclude /usr/share/doc/*\npath-include /usr/share/doc/*/copyright\n")
        shutil.rmtree(root / portability.TOOLCHAIN, ignore_errors=True)
        self.import_root(root, "localhost/base")
        return root

    def import_builder(self, root):
        """Only the compiler is added, so that the Dockerfile must install CMake."""
        portability.add_toolchain(root)
        shutil.rmtree(root / portability.TOOLCHAIN / "tools")
        self.import_root(root, "localhost/builder", "--change", f"ENV PATH={portability.ENVIRONMENT['PATH']}")

    def import_root(self, root, name, *options):
        run("tar", "-C", root, "--exclude=./src", "-cf", self.directory / "root.tar", ".")
        self("import", *options, self.directory / "root.tar", name)

    def build(self):
        suite = os.environ.get("BASALT_IMAGE_SUITE")
        root = self.import_base(suite or platform.freedesktop_os_release()["VERSION_CODENAME"])
        if suite:
            self.import_builder(root)
            options = ["--build-arg", "BUILDER=localhost/builder"]
        else:
            packages = self.directory / "packages"
            run("cpack", "-B", packages, cwd=Path(program_under_test()).parent, umask=0o022)
            options = ["--build-context", f"packages={packages}"]
        # Only Docker's format has HEALTHCHECK.
        run("buildah", *self.store, "build", "--format", "docker", "--isolation", "chroot", "--build-arg", "BASE=localhost/base", *options,
            "-f", "cmake/package/image/Dockerfile", "-t", "basalt", ".", cwd=ROOT)


@contextlib.contextmanager
def built():
    """Yields an Engine that has the image localhost/basalt."""
    with tempfile.TemporaryDirectory(prefix="basalt-", dir="/var/tmp") as directory:  # podman limits the path's length
        engine = Engine(Path(directory))
        try:
            engine.build()
            yield engine
        finally:
            engine("rm", "--all", "--force", "--time", 0, code=None)
            run("umount", f"{directory}/store/overlay", code=None)


def archive():
    """Returns a file with the image, and with localhost/pause, which only sleeps. The file is kept until its sources change."""
    path = ROOT / "build/roots/images.tar"
    sources = [Path(program_under_test()), *ROOT.glob("cmake/package/image/*")]
    stamp = repr([os.environ.get("BASALT_IMAGE_SUITE"), *((str(source), source.stat().st_mtime_ns) for source in sorted(sources))])
    stamp_path = path.with_suffix(".stamp")
    if not (path.exists() and stamp_path.exists() and stamp_path.read_text() == stamp):
        stamp_path.unlink(missing_ok=True)
        path.unlink(missing_ok=True)
        with built() as engine:
            run("buildah", *engine.store, "build", "--format", "docker", "-t", "pause", "-f", "-", "cmake/package/image", cwd=ROOT,
                input='FROM localhost/basalt\nENTRYPOINT ["sleep", "infinity"]\n')
            engine("save", "--multi-image-archive", "--output", path, "localhost/basalt", "localhost/pause")
        stamp_path.write_text(stamp)
    return path
