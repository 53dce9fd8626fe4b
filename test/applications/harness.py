"""Runs unmodified applications against a server, for test_applications.py and bench/compare/application_costs.py.

An application is a row of APPLICATIONS and a driver.

A driver uses one application through its public interface, and checks every result. It starts in an empty directory,
with the server's port as its argument and its address in REDIS_URL. It reads lines of the form `STEP COUNT`, and prints
`STEP: ok` after each, or exits. Its workers must stay in its process group, and write to its standard error.

    features  tries what the ordinary work leaves out, such as delays and retries; runs first or not at all
    work      repeats the application's ordinary operation COUNT times; the benchmark measures it
    browse    optional: reads COUNT items through the cache, by Zipf, and prints the misses
    postpone  optional: runs COUNT jobs, schedules as many for the next day, and prints how many have not run
    audit     optional: prints how many of those scheduled jobs are missing

An application's package goes into cmake/setup.sh or package.json. Each has its default settings, except that Celery has
two workers, and rspamd loads only the modules that need no Internet.
"""

import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from support.resp import WAIT_SECONDS_MAX

TESTS = Path(__file__).resolve().parents[1]
DRIVERS = TESTS / "applications/drivers"
NODE_MODULES = TESTS / "e2e/node/node_modules"
INTERPRETERS = {".js": "node", ".php": "php", ".py": sys.executable, ".rb": "ruby"}
SHARD_COUNTS = (1, 16, 64)
STEP_SECONDS_MAX = 4 * WAIT_SECONDS_MAX


@dataclass(frozen=True)
class Application:
    driver: str
    package: str  # from npm if the driver is JavaScript, else from Debian
    operation: str  # what the step `work` repeats
    count: int  # operations in one round of the benchmark, which should take up to a second
    is_in_ci: bool = False  # otherwise only `cmake/setup.sh long` installs the package

    def version(self):
        """The upstream version of the package, or None if it is not installed."""
        if self.driver.endswith(".js"):
            manifest = NODE_MODULES / self.package / "package.json"
            return json.loads(manifest.read_bytes())["version"] if manifest.exists() and shutil.which("node") else None
        query = "dpkg-query --show --showformat '${db:Status-Status} ${source:Upstream-Version}' "
        status, _, version = subprocess.getoutput(query + self.package).partition(" ")
        return version.partition("+")[0] if status == "installed" else None


APPLICATIONS = {
    "BullMQ": Application("bullmq_driver.js", "bullmq", "a job", 600, is_in_ci=True),
    "Sidekiq": Application("sidekiq_driver.rb", "ruby-sidekiq", "a job", 600, is_in_ci=True),
    "Celery": Application("celery_driver.py", "python3-celery", "a job", 150, is_in_ci=True),
    "RQ": Application("rq_driver.py", "python3-rq", "a job", 40),
    "Laravel queue": Application("laravel_driver.php", "php-illuminate-queue", "a job", 1000),
    "Symfony Cache": Application("symfony_driver.php", "php-symfony-cache", "10 reads, 1 invalidation", 400),
    "django-cacheops": Application("cacheops_driver.py", "python3-django-cacheops", "5 queries, 1 save", 150),
    "channels_redis": Application("channels_driver.py", "python3-channels-redis", "a message to 8 receivers", 60),
    "Nchan": Application("nchan_driver.py", "libnginx-mod-nchan", "a message to 3 subscribers", 800),
    "Socket.IO": Application("socket_io_driver.js", "socket.io", "an acknowledged broadcast", 600, is_in_ci=True),
    "rspamd": Application("rspamd_driver.py", "rspamd", "a scanned mail", 150),
    "rate-limiter-flexible": Application("rate_limiter_driver.js", "rate-limiter-flexible", "a request", 8000, is_in_ci=True),
    "Redlock": Application("redlock_driver.js", "redlock", "an update under a lock", 2000, is_in_ci=True),
    "Page view, phpredis": Application("page_view_driver.php", "php-redis", "connect, PING, INFO, 10 GETs", 400),
}


class StepFailed(AssertionError):
    """The application gave a wrong result, or none. The message has its output."""


@contextlib.contextmanager
def running(application, port, *arguments, login="", db=0):
    """Starts the driver for the server on `port`, and yields step(name, count), which returns once that step has succeeded.
    Its result is what the step has printed. `login` is USER:PASSWORD; it and `db` reach only the drivers that use REDIS_URL.

    The driver and its workers form a process group. It is killed when the block, the driver or this process ends."""
    driver = DRIVERS / application.driver
    command = ["sh", "-c", '"$@"; kill -s KILL 0', "sh", INTERPRETERS[driver.suffix], driver, str(port), *arguments]
    ours, theirs = socket.socketpair()
    ours.settimeout(STEP_SECONDS_MAX)
    with (ours, ours.makefile(errors="replace") as replies, tempfile.TemporaryDirectory(prefix="basalt-application-") as directory,
          open(f"{directory}/output", "a", buffering=1, encoding="utf-8") as output):

        def step(name, count=0):
            printed = ""
            try:
                ours.sendall(f"{name} {count}\n".encode())
                for line in replies:
                    if line == f"{name}: ok\n":
                        return printed
                    printed += line
                    output.write(line)
            except (TimeoutError, ConnectionError) as error:
                print(error, file=output)
            raise StepFailed(f"step {name} of {driver.name} failed:\n{Path(output.name).read_text(errors='replace')[-8000:]}")

        env = os.environ | {"REDIS_URL": f"redis://{login and login + '@'}127.0.0.1:{port}/{db}", "TMPDIR": directory, "NODE_PATH": str(NODE_MODULES),
                            "PYTHONPATH": f"{DRIVERS}:{TESTS}"}
        with theirs:
            process = subprocess.Popen(command, cwd=directory, env=env, stdin=theirs, stdout=theirs, stderr=output, start_new_session=True)
        try:
            yield step
        finally:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()
