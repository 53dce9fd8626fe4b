"""Runs a server as a restricted host would: under a seccomp filter, as an unprivileged user, or in a cgroup.

restrict() makes a Server start through this file, which applies the restrictions and then executes the server.
"""

import ctypes
import errno
import functools
import json
import os
import resource
import shutil
import subprocess
import sys
from pathlib import Path

ALLOW, KILL_PROCESS, ERRNO = 0x7FFF0000, 0x80000000, 0x00050000  # seccomp(2)


@functools.cache
def systemd_group(name):
    """The system calls of a group such as @resources, according to the installed systemd."""
    text = subprocess.check_output(["systemd-analyze", "syscall-filter", name], text=True)
    entries = [line.strip() for line in text.splitlines()[1:] if line.strip() and "#" not in line]
    return {call for entry in entries for call in (systemd_group(entry) if entry[0] == "@" else [entry])}


def debian_unit_filter():
    """The filter of Debian 12's redis-server.service. Without systemd, only the denied calls that a server might make."""
    if not shutil.which("systemd-analyze"):
        return {"deny": ["sched_setaffinity", "sched_setscheduler", "setpriority", "setrlimit", "mbind", "set_mempolicy", "fchown"]}
    return {"allow": sorted(systemd_group("@system-service") - systemd_group("@privileged") - systemd_group("@resources"))}


def restrict(server, **restrictions):
    """Keywords: allow, deny or missing (system call names), uid, threads (RLIMIT_NPROC), locked_bytes (RLIMIT_MEMLOCK), cgroup
    (a directory). Returns the server."""
    if restrictions.get("uid"):
        os.chown(server.data_dir, restrictions["uid"], -1)
    server.command = lambda: [sys.executable, __file__, json.dumps(restrictions), *type(server).command(server)]
    return server


def install_filter(default, actions):
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    context = ctypes.c_void_p(library.seccomp_init(ctypes.c_uint32(default)))
    for name, action in actions.items():
        number = library.seccomp_syscall_resolve_name(name.encode())
        if number >= 0:
            assert library.seccomp_rule_add(context, ctypes.c_uint32(action), number, 0) == 0, name
    assert library.seccomp_load(context) == 0


def execute(command, allow=None, deny=None, missing=None, uid=None, threads=None, locked_bytes=None, cgroup=None):
    program = os.open(command[0], os.O_RDONLY)  # the new user may have no access to its directory
    if cgroup:
        Path(cgroup, "cgroup.procs").write_text(str(os.getpid()))
    if uid:
        os.setuid(uid)
    if threads:
        resource.setrlimit(resource.RLIMIT_NPROC, (threads, threads))
    if locked_bytes:
        resource.setrlimit(resource.RLIMIT_MEMLOCK, (locked_bytes, locked_bytes))
    if allow:  # the unit's RestrictNamespaces also makes clone3 fail
        install_filter(KILL_PROCESS, {**dict.fromkeys(allow, ALLOW), "clone3": ERRNO | errno.ENOSYS})
    if deny:
        install_filter(ALLOW, dict.fromkeys(deny, KILL_PROCESS))
    if missing:
        install_filter(ALLOW, dict.fromkeys(missing, ERRNO | errno.ENOSYS))
    # LeakSanitizer needs a new thread and ptrace at exit.
    os.execve(program, command, {**os.environ, "LSAN_OPTIONS": "detect_leaks=0"})


if __name__ == "__main__":
    execute(sys.argv[2:], **json.loads(sys.argv[1]))
