"""JSON: random documents and paths, and the differences that core/types/json/cmd_json.c lists."""

import json
import re

from support.resp import Error, Map

NAMES = ["a", "b", "c", "d"]
SCALARS = [None, True, False, 0, 1, 2, -3, 64, 70000, 2**40, 0.1, -2.5, 1.0, 1e20, "", "a", "x\"\n\\é", "s" * 200]


def array(items):
    """Redis stores an array of only numbers in another way, with differences of its own."""
    return [None, *items] if items and all(type(item) in (int, float) for item in items) else items


def value(rng, depth):
    kind = rng.random()
    if depth == 0 or kind < 0.25:
        return "l" * 1100 if kind < 0.01 else rng.choice(SCALARS)
    if kind < 0.27:
        return array(range(130))
    if kind < 0.6:
        return array([value(rng, depth - 1) for _ in range(rng.randrange(4))])
    return {name: value(rng, depth - 1) for name in rng.sample(NAMES, rng.randrange(5))}


def text(depth):
    return lambda g: json.dumps(value(g.random, depth), ensure_ascii=g.random.random() < 0.5).encode()


def condition(rng):
    literal = rng.choice(["0", "1", "2.5", '"a"', "'s'"])
    operand = rng.choice(["@", "@.a", "@.b", "@[0]", "@.*", "$.a"])
    return rng.choice([operand, f"{operand}{rng.choice(['==', '!=', '<', '<=', '>', '>='])}{literal}", f"{operand} == true",
                       f"{operand}!=null", f'{operand}=~"^(?i)[AS]"'])


def path(rng, kinds):
    """`kinds` is how many of the kinds of segments it may use."""
    def segment():
        name = rng.choice(NAMES)
        return rng.choice([f".{name}", f".{name}", f'["{name}"]', f"[{rng.randrange(3)}]", ".*", "[*]", "[-1]", "[0,2]", "[1:]", "[:-1:2]",
                           "['b','a']", f"[?({condition(rng)})]", f"[?({condition(rng)}{rng.choice(['&&', ' || '])}{condition(rng)})]",
                           f"..{name}", "..*", "..[0]"][:kinds])

    steps = "".join(segment() for _ in range(rng.choice([0, 1, 1, 1, 2, 2, 3])))
    while steps.count("..") > 1:  # Redis deletes a repeated match again
        steps = steps.replace("..", ".", 1)
    return ("$" + steps if rng.random() < 0.7 else steps or ".").encode()


COMPUTED = {b"<doc>": text(3), b"<json>": text(1), b"<path>": lambda g: path(g.random, 16), b"<flat_path>": lambda g: path(g.random, 13),
            b"<one_path>": lambda g: path(g.random, 4)}


def same_syntax_errors(reply):
    is_syntax = isinstance(reply, Error) and re.search(r"at line \d+ column|at position \d", reply)
    return "a syntax error" if is_syntax else reply


def unordered(reply):
    """Redis orders several paths, and the members in FORMAT EXPAND, at random."""
    if isinstance(reply, Map):
        return sorted([name, unordered(item)] for name, item in reply)
    if isinstance(reply, list):
        return [unordered(item) for item in reply]
    if isinstance(reply, bytes) and reply.startswith(b"{"):
        return json.dumps(json.loads(reply), sort_keys=True)
    return same_syntax_errors(reply)


MODES = {"json": same_syntax_errors, "paths": unordered}


def adjust_metadata(name, info, doc):
    """Basalt declares all keys of JSON.MGET, and the access that each key needs. It names keywords in lower case."""
    for argument in doc.get("arguments", []):
        adjust_metadata(None, None, argument)
        argument |= {field: argument[field].lower() for field in ("name", "display_text") if field in argument}
    if name is None:
        return
    for spec in info[7]:
        spec["flags"] = spec["flags"][:1]
    if name == "json.mget":
        info[3] = info[7][0]["find_keys"]["spec"]["lastkey"] = None
