"""Queues of jobs as Debian has them: Celery, RQ and Sidekiq. A worker process of each does jobs that are due at once, later,
and again because they failed; a client, a process of its own too, gives them and checks what comes back. Both are in `jobs`."""

import importlib.util
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.parametrize("server", [(1, "epoll"), (3, "io_uring")], indirect=True,
                                     ids=lambda pair: f"{pair[0]}-{pair[1]}")

JOBS = Path(__file__).parent / "jobs"


def run_jobs(server, worker, client):
    """Runs the client while the worker does its jobs. What either wrote is shown if the test fails."""
    options = {"cwd": JOBS, "text": True, "stdout": subprocess.PIPE,
               "env": dict(os.environ, REDIS_URL=f"redis://127.0.0.1:{server.port}/0", PYTHONDONTWRITEBYTECODE="1")}
    with subprocess.Popen(worker, stderr=subprocess.STDOUT, **options) as process:
        try:
            result = subprocess.run(client, timeout=120, check=False, stderr=subprocess.PIPE, **options)
            print(result.stdout, result.stderr)
            worker_lived = process.poll() is None
        finally:
            process.terminate()
            try:
                print(process.communicate(timeout=20)[0])
            finally:
                process.kill()
    assert result.returncode == 0
    assert ": ok\n" in result.stdout  # libraries may print warnings at exit, as Celery 5.2 does with hiredis 1.0
    assert worker_lived


@pytest.mark.slow
@pytest.mark.skipif(not importlib.util.find_spec("celery"), reason="python3-celery is not installed")
def test_celery(server):
    # Without "mingle", which only waits for a second to hear of other workers.
    run_jobs(server, [sys.executable, "-m", "celery", "--app", "celery_jobs", "worker", "--concurrency", "2", "--without-mingle"],
             [sys.executable, "celery_client.py"])


@pytest.mark.slow
@pytest.mark.skipif(not importlib.util.find_spec("rq"), reason="python3-rq is not installed")
def test_rq(server):
    run_jobs(server, [sys.executable, "-m", "rq.cli", "worker", "--url", f"redis://127.0.0.1:{server.port}/0", "--with-scheduler"],
             [sys.executable, "rq_client.py"])


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("sidekiq"), reason="ruby-sidekiq is not installed")
def test_sidekiq(server):
    run_jobs(server, ["sidekiq", "--require", "./sidekiq_jobs.rb", "--concurrency", "3", "--timeout", "1"],
             ["ruby", "sidekiq_client.rb"])
