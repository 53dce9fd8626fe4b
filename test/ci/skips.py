"""The skips that a test tier accepts. Any other skip is a failure, so a missing library cannot hide tests.

C tests and the stages tools and applications may never skip. Plain pytest accepts any skip.
"""

import functools
import re
import subprocess

ALWAYS = "false"
MOUNT = "unshare --mount sh -ec 'mount -t tmpfs none /tmp; {}'".format
LOOP = "mkfs.ext4 -q /tmp/image 4M; mkdir /tmp/volume; mount -o loop /tmp/image /tmp/volume"

# A pattern of the skip's reason, and a shell command. The skip is accepted only where that command fails.
ALLOWED = (
    (r"needs a server with injected bugs", '[ -n "${BASALT_INJECTED_SERVER:-}" ]'),
    (r"^known fault: ", ALWAYS),  # a strict xfail, which fails once the fault is fixed
    (r"runs in the long tier", '[ "${BASALT_LONG:-1}" != 1 ]'),
    (r"^not a release build|^sanitizers ", 'case $BASALT_SERVER in */release/*) ;; *) false ;; esac'),
    (r"^needs Redis 8\.8|^no other servers are installed|^got empty parameter set .{1,6}peer\b", "command -v micromamba"),
    (r"^needs a module in BASALT_PEER_MODULES", '[ -n "$BASALT_PEER_MODULES" ]'),  # no distribution packages them
    (r"^memtier_benchmark ", ALWAYS),  # Debian has no such package
    (r"needs? root|^needs a user without other processes", '[ "$(id -u)" = 0 ]'),
    (r"^mount: |^mount(s|ing) needs? root|mount namespace", MOUNT("true")),
    (r"^mount -o loop |^cannot mount a volume", MOUNT(LOOP)),
    (r"/sys is not writable", "[ -w /sys/fs/ext4 ]"),
    (r"network namespace", "unshare --net sh -ec 'ip link add type veth; ip rule add to 10.0.0.1 blackhole; "
                           "echo 1 >/proc/sys/net/ipv4/ip_forward'"),
    # Properties of the machine, which the tests read themselves.
    (r"^needs (\w+ CPUs|CPUs 0|a .*cgroup|Linux \d)|loopback address|^the kernel does not |^ptrace is not permitted"
     r"|^the ext4 shutdown ioctl|^this user's groups", ALWAYS),
)


@functools.cache
def succeeds(command, env):
    return subprocess.run(command, shell=True, env=dict(env), capture_output=True, check=False).returncode == 0


def is_allowed(reason, env):
    """Whether tests that run in the environment `env` may skip for this reason."""
    return any(re.search(pattern, reason) and not succeeds(command, frozenset(env.items())) for pattern, command in ALLOWED)
