"""Submits jobs to a Celery worker and checks the results. Requires REDIS_URL."""

from celery import chord, group

from celery_jobs import app, double, fail, succeed_at_second_try, total


def value(result):
    return result.get(timeout=20, propagate=False)


later = double.apply_async([4], countdown=0.5)
again = succeed_at_second_try.delay()
failed = fail.delay()
many = [double.delay(number) for number in range(30)]
chain = (double.s(1) | double.s() | double.s()).delay()
sum_of_parts = chord(group(double.s(number) for number in range(5)), total.s()).delay()

assert [value(result) for result in many] == [number * 2 for number in range(30)]
assert value(chain) == 8
assert value(sum_of_parts) == 20
assert str(value(failed)) == "as asked" and failed.status == "FAILURE"
assert value(later) == 8
assert value(again) == "try 2"
assert [list(reply.values()) for reply in app.control.ping(limit=1, timeout=20)] == [[{"ok": "pong"}]]
print("celery: ok")
