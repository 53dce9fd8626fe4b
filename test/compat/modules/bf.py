"""The documented differences of the probabilistic types (core/handlers/cmd_sketch.c)."""

ARITY, FLAGS, KEY_SPECS = 0, 1, 7
UNDOCUMENTED = ("bf.debug", "cf.compact", "cf.debug")  # Redis gives them no arity and no syntax
# What does not depend on when a t-digest was compressed.
STABLE_FIELDS = ("Compression", "Capacity", "Observations", "Memory usage")


def tokens(doc):
    return [word for argument in doc.get("arguments", []) for word in (argument.get("token"), *tokens(argument)) if word]


def adjust_metadata(name, info, doc):
    """Of the syntax, only the keywords are compared, because Redis nests them irregularly."""
    doc["arguments"] = [{"token": token} for token in tokens(doc) if token != "CELL_SIZE"]
    if name.startswith("cms.initby"):
        info[ARITY] = abs(info[ARITY])
    for spec in info[KEY_SPECS]:
        del spec["flags"]
    if name in UNDOCUMENTED:
        info[ARITY] = doc["since"] = None
    if name == "cf.compact":
        info[FLAGS] = None
    if name == "cms.merge":
        info[FLAGS] = [flag for flag in info[FLAGS] if flag != "movablekeys"]
        del info[KEY_SPECS][1:]


def digest_info(reply):
    if not isinstance(reply, list):
        return reply
    pairs = reply if isinstance(reply[0], tuple) else zip(reply[::2], reply[1::2])
    return [[name, value if name in STABLE_FIELDS else 0] for name, value in pairs]


MODES = {"digest_info": digest_info}
