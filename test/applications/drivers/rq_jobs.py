"""RQ jobs for rq_driver.py."""

from rq import get_current_job


def double(number):
    return number * 2


def double_result_of_dependency():
    return get_current_job().dependency.result * 2


def succeed_at_second_try():
    if get_current_job().retries_left:
        raise ValueError("not yet")
    return "no tries left"
