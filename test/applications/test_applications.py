"""Unmodified applications get the right results. Their drivers check these, and must also pass with Redis 8.8, the control."""

import pytest

from applications.harness import APPLICATIONS, SHARD_COUNTS, running
from support.counts import rollback_count, stop_count

pytestmark = pytest.mark.slow

CONTROL = "redis"


def installed(name):
    application = APPLICATIONS[name]
    if not application.version():
        pytest.skip(f"needs {application.package}: cmake/setup.sh {'test' if application.is_in_ci else 'long'}")
    return application


@pytest.fixture(params=[pytest.param(CONTROL, marks=pytest.mark.long_tools),
                        *(pytest.param(shards, marks=() if shards == max(SHARD_COUNTS) else pytest.mark.long_tools) for shards in SHARD_COUNTS)])
def start_server(request, new_server):
    """start_server(args) starts the control, or Basalt with each number of shards. CI runs only the largest."""
    if request.param == CONTROL:
        options = {"program": request.config.redis_8 or pytest.skip("needs Redis 8.8")}
    else:
        options = {"shards": request.param}
    return lambda args=None: new_server(args=args, **options)


@pytest.mark.parametrize("name", [pytest.param(name, marks=() if row.is_in_ci else pytest.mark.long_tools) for name, row in APPLICATIONS.items()])
def test_application(start_server, name, tiered):
    """Only a script that has been rolled back may stop all shards. It does so after 50 ms, which depends on the
    scheduler, so bench/compare/application_costs.py counts those stops."""
    application, server = installed(name), start_server()
    with running(application, server.port) as step:
        step("features")
        step("work", tiered(20, application.count))
    assert server.shards == 1 or stop_count(client := server.client()) <= rollback_count(client)


@pytest.mark.long_tools
@pytest.mark.parametrize("ids", [350_000, 700_000])
def test_laravel_delivers_a_large_job(start_server, ids):
    """Redis 8.8.0 delivers these jobs of 6 and 12 MB. Laravel 8.83 pops and decodes a job in one script, so a refusal loses it."""
    with running(installed("Laravel queue"), start_server({"maxmemory": "512mb"}).port) as step:
        step("large_job", ids)
