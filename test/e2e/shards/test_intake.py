"""Input that has reached one shard's socket is not overtaken by a later command on another shard.

The shard of the first client is stalled, so its input stays unread for as long as the test wants.
"""

import select
import socket

import pytest
from support import stall
from support.matrix import BACKENDS
from support.placement import client_on, keys_of
from support.resp import encode, split_line
from support.wait import let_time_pass, wait_for_blocked, wait_until

SHARDS = 3
LATE, PROMPT = 1, 2  # the shards of the first client and of the second
KEY, OTHER = keys_of(PROMPT, SHARDS, 2)
SO_TIMESTAMPNS = 35


@pytest.fixture(params=BACKENDS)
def backend(request):
    return request.param


def send(client, commands):
    client.send_raw(b"".join(encode(*split_line(command)) for command in commands))


class Race:
    def __init__(self, server):
        self.server = server
        self.first, self.second = client_on(server, LATE), client_on(server, PROMPT)
        self.observer = client_on(server, PROMPT)

    def run(self, first, *second):
        """Calls `first`, then sends the pipeline `second`, and returns its replies."""
        with stall.stalled(self.server, LATE):
            first()
            send(self.second, second)
            stall.settle(self.observer)
            assert self.second.is_silent(0.001)
        return [self.second.reply() for _ in second]

    def sends(self, *commands):
        return lambda: send(self.first, commands)

    def abandons(self, command):
        return lambda: (send(self.first, [command]), self.first.close())

    def stamp_arrivals(self):
        """A client's arrivals are stamped once it has used a blocking command. The kernel begins a little later."""
        for client in self.first, self.second:
            client("BLPOP", "nothing", 0.001)
        with (socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname()) as sender,
              listener.accept()[0] as receiver):
            receiver.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
            wait_until(lambda: sender.send(b"x") and receiver.recvmsg(1, 64)[1])

    def run_both_waiting(self, first, *second):
        """Like `run`, but the first client is read after the second, and then both wait for shard 0."""
        third = client_on(self.server, 0)
        self.stamp_arrivals()
        with stall.stalled(self.server, 0):
            third.send("PING")
            with stall.stalled(self.server, LATE):
                first()
                send(self.second, second)
                stall.settle(self.observer)
            stall.wait_until_idle(self.server)
        return [self.second.reply() for _ in second]


@pytest.fixture
def race(new_server, backend):
    return Race(new_server(shards=SHARDS, backend=backend))


PUSHES = {
    "push": (f"LPUSH {KEY} job",),
    "transaction": ("MULTI", f"LPUSH {KEY} job", "EXEC"),
    "script": (f"EVAL \"return redis.call('LPUSH', KEYS[1], 'job')\" 1 {KEY}",),
    "rename": (f"RENAME {OTHER} {KEY}",),
    "blocking move": (f"BLMOVE {OTHER} {KEY} LEFT LEFT 0",),
}


@pytest.mark.parametrize("push", PUSHES)
def test_a_job_does_not_go_to_a_worker_that_has_disconnected(race, push):
    race.second("LPUSH", OTHER, "job")
    race.first.send("BRPOP", KEY, 0)
    wait_for_blocked(race.server, 1)
    race.run(race.first.close, *PUSHES[push])
    assert race.observer("LRANGE", KEY, 0, -1) == [b"job"]


@pytest.mark.parametrize("before", [(), (f"SET {KEY} v",), ("SUBSCRIBE a", "SUBSCRIBE b"), ("PUBLISH a x",)], ids=repr)
def test_a_message_reaches_a_subscription_that_is_not_confirmed_yet(race, before):
    assert race.run(race.sends(*before, "SUBSCRIBE news"), "PUBLISH news hello") == [1]


@pytest.mark.parametrize("call", ["EVAL", "EVALSHA", "FCALL", "EXEC"])
def test_the_message_of_a_script_reaches_the_first_subscription_of_a_server(race, call):
    body = "return redis.call('Publish', 'news', 'hello')"
    lines = [f'EVAL "{body}" 0']
    if call == "EVALSHA":
        lines = [f"EVALSHA {race.observer('SCRIPT', 'LOAD', body).decode()} 0"]
    elif call == "FCALL":
        race.observer("FUNCTION", "LOAD", f"#!lua name=news\nredis.register_function('announce', function() {body} end)")
        lines = ["FCALL announce 0"]
    elif call == "EXEC":
        lines = ["MULTI", *lines, "EXEC"]
    assert race.run(race.sends("SUBSCRIBE news"), *lines)[-1] == ([1] if call == "EXEC" else 1)


def test_a_message_reaches_the_last_of_many_subscriptions(race):
    assert race.run(race.sends(*(f"SUBSCRIBE {i}" for i in range(500))), "PUBLISH 499 hello") == [1]


LONG_PREFIXES = {
    "many waits": [f"WATCH {OTHER}", f"GET {KEY}"] * 100,
    "another subscription": ["SUBSCRIBE a", *["PING"] * 100],
    "a message": ["PUBLISH a x", *[f"GET {KEY}", f"WATCH {OTHER}"] * 50],
    "pops that do not block": [f"RPUSH {OTHER} x", f"BLPOP {OTHER} 0"] * 20,
}


@pytest.mark.parametrize("before", LONG_PREFIXES)
def test_a_message_reaches_a_subscription_at_the_end_of_a_short_pipeline(race, before):
    assert race.run(race.sends(*LONG_PREFIXES[before], "SUBSCRIBE news"), "PUBLISH news hello") == [1]


def test_a_message_reaches_the_last_of_16_kib_of_inline_subscriptions(race):
    commands = b"".join(b"SUBSCRIBE %d\n" % i for i in range(1100))
    assert race.run(lambda: race.first.send_raw(commands), "PUBLISH 1099 hello") == [1]


def test_a_message_reaches_a_subscription_behind_a_slow_command_on_a_shard_without_clients(new_server, backend):
    server = new_server(shards=SHARDS + 1, backend=backend, args=stall.ARGS)
    race, slow = Race(server), SHARDS
    wait_until(lambda: len(race.observer("CLIENT", "LIST").splitlines()) == 3)
    with stall.stalled(server, slow):
        send(race.first, [f"GET {keys_of(slow, server.shards, 1)[0]}", "SUBSCRIBE news"])
        race.second.send("PUBLISH", "news", "hello")
        let_time_pass(0.05, "the command is slow")
    assert race.second.reply() == 1


def test_a_subscription_that_arrives_while_its_client_waits_to_publish_does_not_hang(race):
    with stall.stalled(race.server, LATE):
        race.first.send("PING")
        race.second.send("PUBLISH", "news", "first")
        stall.settle(race.observer)
        send(race.second, ["PUBLISH news second", *["PING"] * 40, "SUBSCRIBE news"])
        stall.settle(race.observer)
    assert race.observer("PUBLISH", "news", "third") == 1


def test_a_message_does_not_count_a_subscriber_that_has_disconnected(race):
    race.first.send("SUBSCRIBE", "news")
    race.first.read()
    assert race.run(race.first.close, "PUBSUB NUMSUB news", "PUBLISH news hello") == [[b"news", 0], 0]


def test_a_keyspace_event_reaches_a_subscription_that_is_not_confirmed_yet(race):
    race.observer("CONFIG", "SET", "notify-keyspace-events", "K$")
    race.run(race.sends(f"SUBSCRIBE __keyspace@0__:{KEY}"), f"SET {KEY} v")
    assert [race.first.read()[2] for _ in range(2)] == [1, b"set"]


def test_a_reader_of_new_entries_gets_the_one_that_was_added_after_it_asked(race):
    entry, = race.run(race.sends(f"XREAD BLOCK 0 STREAMS {KEY} $"), f"XADD {KEY} * f v")
    assert race.first.reply() == [[KEY.encode(), [[entry, [b"f", b"v"]]]]]


def test_a_later_pop_does_not_take_the_job_of_a_worker(race):
    race.observer("BLPOP", OTHER, 0.001)
    assert race.run(race.sends(f"BLPOP {KEY} 0"), f"LPUSH {KEY} job", f"LPOP {KEY}") == [1, None]
    assert race.first.reply() == [KEY.encode(), b"job"]


def test_a_later_pop_does_not_take_the_job_that_a_worker_has_come_for(race):
    race.observer.pipeline(f"BLPOP {OTHER} 0.001", f"LPUSH {KEY} job")
    assert race.run(race.sends(f"BLPOP {KEY} 0"), f"LPOP {KEY}") == [None]
    assert race.first.reply() == [KEY.encode(), b"job"]


AFTER_A_MOVE = {
    f"LRANGE {OTHER} 0 -1": [b"job"],
    "KEYS *": [OTHER.encode()],
    f"EXISTS {KEY}": 0,
    f"DEL {OTHER}": 1,
    f"EVAL_RO \"return redis.call('LLEN', KEYS[1])\" 1 {KEY}": 0,
    f"BLPOP {KEY} {OTHER} 0": [OTHER.encode(), b"job"],
}


@pytest.mark.parametrize("command", AFTER_A_MOVE)
def test_a_command_sees_what_a_worker_has_done_before_it_left(race, command):
    race.observer.pipeline(f"BLMOVE {KEY} {OTHER} LEFT LEFT 0.001", f"LPUSH {KEY} job")
    assert race.run_both_waiting(race.abandons(f"BLMOVE {KEY} {OTHER} LEFT LEFT 0"), command) == [AFTER_A_MOVE[command]]


def test_a_subscription_gets_no_event_of_a_worker_that_has_left(race):
    race.observer.pipeline(f"LPUSH {KEY} job", "CONFIG SET notify-keyspace-events Kl")
    race.run_both_waiting(race.abandons(f"BLPOP {KEY} 0"), f"SUBSCRIBE __keyspace@0__:{KEY}")
    assert race.observer("LLEN", KEY) == 0
    assert race.second("PING") == [b"pong", b""]


def test_a_pipeline_that_subscribes_does_not_overtake_another(race):
    assert race.run_both_waiting(race.sends("PUBLISH a x", "SUBSCRIBE news"), "PUBLISH news hello", "SUBSCRIBE b")[0] == 1


def test_a_job_does_not_go_to_a_worker_that_has_come_and_gone(race):
    race.stamp_arrivals()
    race.run(race.abandons(f"BRPOP {KEY} 0"), f"LPUSH {KEY} job")
    assert race.observer("LRANGE", KEY, 0, -1) == [b"job"]


@pytest.mark.parametrize("is_stamped", [True, False], ids=["stamped", "estimated"])
@pytest.mark.parametrize("order", [1, -1], ids=["late first", "late second"])
def test_workers_are_served_in_the_order_of_their_arrival(race, order, is_stamped):
    workers = [race.first, race.second][::order]
    if is_stamped:
        race.stamp_arrivals()
    with stall.stalled(race.server, LATE):
        for worker in workers:
            worker.send("BLPOP", KEY, 0)
            stall.settle(race.observer)
            if not is_stamped:
                let_time_pass(0.03, "the kernel's clock of arrivals is coarse")
    race.observer("RPUSH", KEY, "first", "second")
    assert [worker.reply()[1] for worker in workers] == [b"first", b"second"]


def test_a_subscriber_that_has_left_is_not_counted_while_its_messages_are_unsent(race):
    race.first.send("SUBSCRIBE", "news")
    race.first.read()
    race.second("PUBLISH", "news", b"x" * (20 << 20))
    race.first.sock.shutdown(socket.SHUT_WR)
    assert race.second("PUBLISH", "news", "hello") == 0


def test_input_that_arrives_during_a_wait_waits_for_what_came_before_it(race):
    """The first PUBLISH waits only for shard LATE. The subscription comes later, on a shard that was idle."""
    subscriber = client_on(race.server, 0)
    with stall.stalled(race.server, LATE):
        race.first.send("PING")
        race.second.send("PUBLISH", "other", "x")
        stall.settle(race.observer)
        subscriber.send("SUBSCRIBE", "news")
        race.second.send("PUBLISH", "news", "hello")
        stall.settle(race.observer)
    assert [race.second.reply(), race.second.reply()] == [0, 1]


def test_commands_without_an_audience_do_not_wait_for_another_shard(race):
    with stall.stalled(race.server, LATE):
        race.first.send("PING")
        assert race.second.pipeline(f"SET {KEY} v", f"GET {KEY}", f"LPUSH {OTHER} x")[1:] == [b"v", 1]
        assert race.second("EVAL", "return redis.call('GET', KEYS[1])", 1, KEY) == b"v"


def test_a_cache_beside_a_job_queue_does_not_wait_for_another_shard(race):
    race.observer("BLPOP", "jobs", 0.001)
    cache = [f"SET {KEY} v", f"EXPIRE {KEY} 100", f"EXISTS {KEY} {OTHER}", f"DEL {KEY}"]
    with stall.stalled(race.server, LATE):
        race.first.send("PING")
        assert race.second.pipeline(*cache * 10) == ["OK", 1, 1, 1] * 10
        assert race.second.pipeline(f"WATCH {KEY}", "MULTI", *cache)[-1] == "QUEUED"
        assert race.second("EXEC") == ["OK", 1, 1, 1]


@pytest.mark.parametrize("form", ["alone", "later window", "queued", "watched"])
def test_a_command_on_keys_of_any_type_follows_a_pop_of_its_key(race, form):
    race.observer.pipeline(f"BLPOP {KEY} 0.001", f"LPUSH {KEY} job")
    exists = f"EXISTS {OTHER} {KEY}"
    if form == "queued":
        race.second.pipeline("MULTI", exists)
    lines = {"alone": [exists], "later window": [*[f"GET {OTHER}"] * 40, exists], "queued": ["EXEC"], "watched": [f"WATCH {KEY}"]}[form]
    assert race.run(race.abandons(f"BLPOP {KEY} 0"), *lines)[-1] == {"queued": [0], "watched": "OK"}.get(form, 0)


def test_descriptors_that_a_blocking_client_sends_are_not_kept(new_server, backend):
    client = new_server(shards=SHARDS, backend=backend, unix=True).client(unix=True)
    for _ in range(2):
        client("BLPOP", KEY, 0.001)
    kept, sent = socket.socketpair()
    with kept, sent:
        socket.send_fds(client.sock, [encode("PING")], [sent.fileno()])
        assert client.reply() == "PONG"
        sent.close()
        wait_until(lambda: select.select([kept], [], [], 0)[0])


def test_a_shard_without_input_is_not_waited_for(race):
    stall.spare_publishers(race.server, race.second)
    with stall.stalled(race.server, LATE):
        assert race.second("PUBLISH", "news", "hello") == 0


def test_a_shard_whose_worker_has_blocked_late_is_not_waited_for(race):
    """BLPOP waits for the reply to WATCH. Stalling the sleeping shard keeps its next tick from ending a wait."""
    send(race.first, [f"WATCH {OTHER}", f"BLPOP {KEY} 0"])
    race.first.reply()
    stall.wait_until_idle(race.server)
    race.second.send("PUBLISH", "news", "hello")
    stall.settle(race.observer)
    stall.wait_until_idle(race.server)
    with stall.stalled(race.server, LATE):
        assert race.second.reply() == 0


def test_a_subscription_behind_a_command_that_never_ends_does_not_stop_publishers(race):
    assert race.run(race.sends("SET k v", "WAIT 1 0", "SUBSCRIBE news"), "PUBLISH news hello") == [0]


def test_a_subscription_behind_a_write_that_no_replica_acknowledges_does_not_stop_publishers(race, new_server):
    replica = new_server(shards=1, args={"replicaof": f"127.0.0.1 {race.server.port}"})
    race.observer("CONFIG", "SET", "min-replicas-to-ack", 1)
    wait_until(lambda: race.observer("SET", OTHER, "v") == "OK")
    with stall.stalled(replica, 0):
        send(race.first, [f"SET {KEY} v", "SUBSCRIBE news"])
        assert race.second("PUBLISH", "news", "hello") == 0
        assert race.first.is_silent(0.001)
