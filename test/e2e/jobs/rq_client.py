"""Submits jobs to an RQ worker and checks the results. Requires REDIS_URL."""

import os
import time
from datetime import timedelta

from redis import Redis
from rq import Queue, Retry

import rq_jobs

queue = Queue(connection=Redis.from_url(os.environ["REDIS_URL"]))


def value(job):
    """Polls for the result of a job."""
    deadline = time.monotonic() + 20
    while not job.is_finished:
        assert time.monotonic() < deadline, job.get_status()
        time.sleep(0.02)
    return job.result


later = queue.enqueue_in(timedelta(seconds=1), rq_jobs.double, 4)
again = queue.enqueue(rq_jobs.succeed_at_second_try, retry=Retry(max=1))
many = [queue.enqueue(rq_jobs.double, number) for number in range(5)]
after = queue.enqueue(rq_jobs.double_result_of_dependency, depends_on=many[-1])

assert [value(job) for job in many] == [number * 2 for number in range(5)]
assert value(after) == 16
assert value(again) == "no tries left"
assert value(later) == 8
print("rq: ok")
