"""Reduces what a connection received during a pipeline to what must equal Redis's.

Replies cannot be matched with commands, because CLIENT REPLY drops some and SUBSCRIBE has several. They are recognised by their
content instead. Apart from IDs, times and unspecified orders, only documented differences are removed.
"""

import itertools
import re

from pipeline_generator import KEYS, VARIABLES
from support.resp import Map, info_dict

CLOSED = "the connection is closed"
NAMES = KEYS | {*VARIABLES[b"<channel>"][0], b"__redis__:invalidate", b""}  # a list of these has no specified order
MESSAGES = (b"message", b"pmessage", b"smessage")
UNSUBSCRIBED = (b"unsubscribe", b"punsubscribe", b"sunsubscribe")
VARYING_FIELDS = (b"id", b"modules", b"redirect", b"tracking-redir-broken", b"age-seconds", b"client-info", b"entry-id",
                  b"count", b"timestamp-created", b"timestamp-last-updated")
CLIENT_FIELDS = re.compile(rb" ((?:name|db|sub|psub|ssub|user|resp|lib-name)=\S*)")
# The runner itself sends CLIENT LIST, CLIENT KILL and EVAL_RO, and a replica REPLCONF.
INFO_FIELDS = re.compile(r"db\d+|cmdstat_(?!client\|(list|kill)|eval_ro|replconf).*|errorstat_.*|(blocked|tracking|pubsub)_clients"
                         r"|pubsub(shard)?_(channels|patterns)|total_error_replies")
INFO_TIMES = re.compile(r",(avg_ttl|usec|usec_per_call|slowlog_\w+)=[\d.]+")


def head(reply):
    return reply[0] if isinstance(reply, list) and reply and isinstance(reply[0], bytes) else None


def reduce_text(text):
    if text.startswith(b"# "):
        return sorted(f"{name}:{INFO_TIMES.sub('', value)}" for name, value in info_dict(text).items() if INFO_FIELDS.fullmatch(name))
    return CLIENT_FIELDS.findall(text) if text.startswith(b"id=") else bytes(text)


def sort_unsubscribed(replies):
    """UNSUBSCRIBE without arguments confirms the channels in any order, with a falling count."""
    result = []
    for kind, run in itertools.groupby(replies, head):
        run = list(run)
        if kind in UNSUBSCRIBED:
            run = [type(reply)([kind, name, reply[2]]) for reply, name in zip(run, sorted((reply[1] for reply in run), key=repr))]
        result += run
    return result


def reduce_reply(reply):
    """Returns a text that also shows the reply's types."""
    if isinstance(reply, bytes):
        return f"{type(reply).__name__.removeprefix('bytes')}{reduce_text(reply)!r}"
    if not isinstance(reply, list):
        return repr(reply)
    items = [item for pair in reply for item in pair] if isinstance(reply, Map) else sort_unsubscribed(reply)
    items = [item for item in items if item != b"broken_redirect"]  # set when an invalidation has come back
    if all(isinstance(item, bytes) and item in NAMES for item in items):
        items = sorted(items)
    texts = ["_" if isinstance(name, bytes) and name in VARYING_FIELDS else reduce_reply(item) for name, item in zip([None, *items], items)]
    return f"{type(reply).__name__.removeprefix('list')}[{', '.join(texts)}]"


def is_invalidation(reply):
    return head(reply) in (b"invalidate", b"tracking-redir-broken") or (head(reply) == b"message" and reply[1] == b"__redis__:invalidate")


def order_class(reply):
    """Messages of one class keep their order. Returns None for a reply to a command."""
    if is_invalidation(reply):
        return "invalidation", reduce_reply(reply)
    if head(reply) not in MESSAGES:
        return None
    channel, payload = reply[-2:]
    if channel.startswith(b"__key"):
        return "notification", payload if channel.startswith(b"__keyevent") else channel.partition(b":")[2]
    return "message", ""


def invalidated_keys(replies):
    return sorted({repr(key) for reply in replies if is_invalidation(reply)
                   for key in (reply[-1] if isinstance(reply[-1], list) else ["broken" if reply[-1] else None])})


def reduce_replies(replies, is_sender):
    """Returns texts. Messages to the pipeline's sender keep their position among its replies; for others there is none."""
    replies = sort_unsubscribed(replies)
    if CLOSED in replies and "QUEUED" in replies:  # Redis truncates the reply to an EXEC that closes its own connection
        del replies[len(replies) - replies[::-1].index("QUEUED"):-1]
    runs = [list(run) for _, run in itertools.groupby(replies, lambda reply: not order_class(reply))] if is_sender else [replies]
    return [reduce_reply(reply) for run in runs for reply in sorted(run, key=lambda reply: order_class(reply) or ())]
