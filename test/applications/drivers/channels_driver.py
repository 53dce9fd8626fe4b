"""channels_redis, the channel layer of Django Channels. Each receiver has a layer of its own, as a server process has."""

import asyncio
import os

from channels.exceptions import ChannelFull
from channels_redis.core import RedisChannelLayer

from steps import expect, serve

run = asyncio.new_event_loop().run_until_complete
sender, *layers = (RedisChannelLayer(hosts=[os.environ["REDIS_URL"]]) for _ in range(9))
receivers = {run(layer.new_channel()): layer for layer in layers}


def message(number):
    return {"type": "chat.message", "number": number, "text": "ü" * (number % 100), "bytes": b"\0\xff"}


def features(_):
    for number in range(sender.capacity):
        run(sender.send("tasks", message(number)))
    try:
        run(sender.send("tasks", message(0)))
        raise AssertionError("a full channel accepted a message")
    except ChannelFull:
        pass
    for number in range(sender.capacity):
        expect(message(number), run(layers[0].receive("tasks")))

    run(sender.group_add("staff", "tasks"))
    run(sender.group_discard("staff", "tasks"))
    run(sender.group_send("staff", message(1)))
    run(sender.send("tasks", message(2)))
    expect(message(2), run(layers[0].receive("tasks")))


async def broadcast(sent):
    received = asyncio.gather(*(layer.receive(channel) for channel, layer in receivers.items()))
    await sender.group_send("room", sent)
    expect([sent] * len(receivers), await received)


def work(count):
    for number in range(count):
        run(broadcast(message(number)))


for name in receivers:
    run(sender.group_add("room", name))
serve(features=features, work=work)
