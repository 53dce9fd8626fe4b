"""RQ with one worker, which forks for each job."""

import os
import sys
from datetime import timedelta

from redis import Redis
from rq import Queue, Retry

import rq_jobs
from steps import expect, serve, spawn
from support.wait import wait_until

queue = Queue(connection=Redis.from_url(os.environ["REDIS_URL"]))


def value(job):
    wait_until(lambda: job.is_finished)
    return job.result


def features(_):
    later = queue.enqueue_in(timedelta(seconds=1), rq_jobs.double, 4)
    again = queue.enqueue(rq_jobs.succeed_at_second_try, retry=Retry(max=1))
    after = queue.enqueue(rq_jobs.double_result_of_dependency, depends_on=later)
    expect([8, "no tries left", 16], [value(job) for job in (later, again, after)])


def work(count):
    jobs = [queue.enqueue(rq_jobs.double, number) for number in range(count)]
    value(jobs[-1])  # one long wait polls less often than many short ones
    expect([number * 2 for number in range(count)], [value(job) for job in jobs])


spawn(sys.executable, "-m", "rq.cli", "worker", "--url", os.environ["REDIS_URL"], "--with-scheduler")
serve(features=features, work=work)
