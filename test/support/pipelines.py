"""Runs commands of which none may fail."""

from support.resp import Error


def run_all(client, commands, depth=None):
    """Sends pipelines of `depth` commands, by default a single one, and returns the replies."""
    commands = list(commands)
    batches = [commands[at:at + depth] for at in range(0, len(commands), depth)] if depth else [commands]
    replies = [reply for batch in batches for reply in client.pipeline(*batch)]
    errors = [(command, reply) for command, reply in zip(commands, replies, strict=True) if isinstance(reply, Error)]
    assert not errors, errors[0]
    return replies


def run(client, *commands):
    return run_all(client, commands)
