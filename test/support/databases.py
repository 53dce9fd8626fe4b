"""Clients and figures of single databases, for the tests of db-maxmemory."""

from support.resp import Error, info_dict
from support.wait import wait_until

MIB = 1 << 20
VALUE = bytes(4000)
KEYS_PER_MIB = 250  # of VALUE, about


def client_of(server, db):
    client = server.client()
    assert client("SELECT", db) == "OK"
    return client


def dbstats(client):
    """Returns INFO dbstats as {database number: {field: value}}."""
    return {int(name.removeprefix("dbstat_db")): {field: int(value) if value.isdigit() else value
                                                  for field, value in (pair.split("=") for pair in text.split(","))}
            for name, text in info_dict(client("INFO", "dbstats")).items()}


def used(client, db):
    return dbstats(client).get(db, {}).get("used_memory", 0)


def is_oom(reply):
    return isinstance(reply, Error) and reply.code == "OOM"


def write(client, mib, prefix="k", *options):
    """Sends SETs of about `mib` MiB in all, and returns how many have got the OOM error."""
    count = int(mib * KEYS_PER_MIB)
    replies = [reply for at in range(0, count, 50)
               for reply in client.pipeline(*(("SET", f"{prefix}{i}", VALUE, *options) for i in range(at, min(at + 50, count))))]
    assert all(reply == "OK" or is_oom(reply) for reply in replies), replies
    return sum(map(is_oom, replies))


def wait_until_within(client, db):
    """Waits until the database has no more than its limit, and returns its figures."""
    wait_until(lambda: (stats := dbstats(client)[db])["used_memory"] <= stats["maxmemory"])
    return dbstats(client)[db]
