"""Celery, with the server as its broker and its result backend."""

import sys

from celery import chord, group

from celery_jobs import app, double, fail, succeed_at_second_try, total
from steps import expect, serve, spawn


def features(_):
    later = double.apply_async([4], countdown=0.5)
    again = succeed_at_second_try.delay()
    failed = fail.delay()
    chain = (double.s(1) | double.s() | double.s()).delay()
    sum_of_parts = chord(group(double.s(number) for number in range(5)), total.s()).delay()

    expect(8, chain.get())
    expect(20, sum_of_parts.get())
    expect(("as asked", "FAILURE"), (str(failed.get(propagate=False)), failed.status))
    expect(8, later.get())
    expect("try 2", again.get())
    expect([[{"ok": "pong"}]], [list(reply.values()) for reply in app.control.ping(limit=1, timeout=20)])


def work(count):
    results = [double.delay(number) for number in range(count)]
    expect([number * 2 for number in range(count)], [result.get() for result in results])


spawn(sys.executable, "-m", "celery", "--app", "celery_jobs", "worker", "--concurrency", "2")
serve(features=features, work=work)
