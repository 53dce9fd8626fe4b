"""Runs Debian's Celery, RQ and Sidekiq against the server with immediate, delayed and retried jobs.

The worker and the client that submits and checks the jobs are separate processes; their code is in jobs/.
"""

import importlib.util
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from support.counts import stop_count

pytestmark = pytest.mark.parametrize("server", [(1, "epoll"), (64, "epoll")], indirect=True,
                                     ids=lambda pair: f"{pair[0]}-{pair[1]}")

JOBS = Path(__file__).parents[1] / "jobs"


def run_jobs(server, worker, client):
    """Runs the client alongside the worker, and shows the output of both on failure. No shard may stop for them."""
    stops = stop_count(server.client())
    options = {"cwd": JOBS, "text": True, "stdout": subprocess.PIPE,
               "env": dict(os.environ, REDIS_URL=f"redis://127.0.0.1:{server.port}/0", PYTHONDONTWRITEBYTECODE="1")}
    with subprocess.Popen(worker, stderr=subprocess.STDOUT, **options) as process:
        try:
            result = subprocess.run(client, timeout=120, check=False, stderr=subprocess.PIPE, **options)
            print(result.stdout, result.stderr)
            worker_was_alive = process.poll() is None
        finally:
            process.terminate()
            try:
                print(process.communicate(timeout=20)[0])
            finally:
                process.kill()
    assert result.returncode == 0
    assert ": ok\n" in result.stdout  # libraries may print warnings at exit, as Celery 5.2 does with hiredis 1.0
    assert worker_was_alive
    assert stop_count(server.client()) == stops


@pytest.mark.slow
@pytest.mark.skipif(not importlib.util.find_spec("celery"), reason="python3-celery is not installed")
def test_celery(server):
    # "mingle" would only spend a second looking for other workers.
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
