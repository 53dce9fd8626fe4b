"""Rules that keep the code uniform: the shared basics are used, comments make sense on their own, and terms are standard."""

import re

OPERAND = r"[\w.>*\[\]()+ -]+?"
# `a < b ? a : b` and its mirror images. Enumerators and macros need constant expressions, which MIN_OF is not.
CONDITIONAL = re.compile(rf"(?:^|[=(,?:]|\breturn) *({OPERAND}) [<>]=? ({OPERAND})\s+\? (?:\1\s+: \2|\2\s+: \1) *[;,)}}]", re.MULTILINE)
CONSTANT_CONTEXT = re.compile(r"\s*(?:#|enum\b|static_assert|[A-Z][A-Z0-9_]* =)")


def conditionals(code):
    """The matches of CONDITIONAL. That pattern is slow, so it is tried only on statements that have a `?`."""
    start = 0
    for statement in code.split(";"):
        end = start + len(statement) + 1
        if "?" in statement:
            yield from CONDITIONAL.finditer(code, start, end)
        start = end


def rule_basics(tree):
    """Minimum and maximum are written with the macros of core/base."""
    for source in tree:
        if not (source.is_c and source.in_layer) or source.path == "core/base/min_max.h":
            continue
        for match in conditionals(source.code):
            line = source.line_of(match.start(1))
            if not CONSTANT_CONTEXT.match(source.lines[line - 1]):
                yield source.path, line, "use MIN_OF or MAX_OF (core/base/min_max.h)"


# Openings that point to the previous comment or declaration, which a reader who arrives by a search has not seen.
BACK_REFERENCE = re.compile(r"/\* (the same\b(?! \w+ (?:as|is|can|may|must|has)\b)|likewise|ditto|(?:as|see|like) (?:above|below)|"
                            r"(?:of|for|in|to|with|from|by|among) (?:those|these|them|it|that)\b(?! \w)|they\b|their\b|its\b)", re.IGNORECASE)


def rule_comments_stand_alone(tree):
    """A comment names its subject, instead of beginning with words such as "the same" or "for them"."""
    for source in tree:
        if source.is_c and source.in_layer:
            for match in BACK_REFERENCE.finditer(source.text):
                yield source.path, source.line_of(match.start()), f'a comment that begins with "{match[1]}": name the subject'


# The start of a word, the paths in which to avoid it (elsewhere it has its usual meaning), and what to write instead.
NONSTANDARD_TERMS = (
    ("asker", "", "caller"),
    ("candidacy", "cluster/acceptor/", "re-election"),
    ("displaced", ("persist/aof/", "shards/storage/persistence/"), "orphaned"),
    ("excerpt", "core/types/", "range copy"),
    ("horizon", "shards/runtime/", "watermark"),
    ("inquir", "", "subquery"),
    ("installment", "", "write step"),
    ("link note", "", "link frame"),
    ("referral", "", "redirect"),
    ("round note", "", "round frame"),
    ("sighting", "", "scanned term"),
    ("sketch", ("core/search/", "core/vector/"), "quantized copy"),
    ("stand_in", "shards/", "fallback server"),
    ("veto", "", "why a replica is ineligible"),
    ("witness", "core/", "matched term"),
)


def rule_standard_terms(tree):
    """Names, comments and documents use the field's term where there is one."""
    for source in tree:
        if (source.is_c or source.suffix in (".md", ".py")) and not source.path.startswith("test/rules/"):
            text = source.text.lower()
            for word, paths, replacement in NONSTANDARD_TERMS:
                if source.path.startswith(paths) and word in text:
                    for match in re.finditer(rf"(?<![a-z]){word}[a-z]*", text):
                        yield source.path, source.line_of(match.start()), f'"{match[0]}": write "{replacement}"'


# Words with one meaning (docs/internals/ARCHITECTURE.md), and the paths of the code that implements it.
RESERVED_WORDS = {
    "barrier": "shards/runtime/barrier.",
    "journal": ("persist/aof/", "shards/storage/persistence/"),
    "round": ("cluster/replication/", "shards/replication/"),
}
TYPE_DEFINITION = re.compile(r"\n(?:struct|enum) (\w+) (?:\{|DYNARRAY)")


def rule_reserved_words(tree):
    """No other file or type of the server is named after a reserved word."""
    for source in tree:
        if source.is_c and source.in_layer:
            types = [(match[1], match.start(1)) for match in TYPE_DEFINITION.finditer(source.text)]
            for name, offset in [(source.stem, 0), *types]:
                for word in (part.removesuffix("s") for part in name.replace("round_trip", "").split("_")):
                    if word in RESERVED_WORDS and not source.path.startswith(RESERVED_WORDS[word]):
                        yield source.path, source.line_of(offset), f'{name}: "{word}" has another meaning in the glossary'


RULES = [rule_basics, rule_comments_stand_alone, rule_standard_terms, rule_reserved_words]
