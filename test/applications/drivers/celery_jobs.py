"""Celery tasks for celery_driver.py."""

import os

from celery import Celery

app = Celery("jobs", broker=os.environ["REDIS_URL"], backend=os.environ["REDIS_URL"])


@app.task
def double(number):
    return number * 2


@app.task
def total(numbers):
    return sum(numbers)


@app.task(bind=True)
def succeed_at_second_try(self):
    if self.request.retries == 0:
        raise self.retry(countdown=0.1)
    return f"try {self.request.retries + 1}"


@app.task
def fail():
    raise ValueError("as asked")
