"""Rules for documentation, run by rules.py. Each yields (path, line, message)."""

import posixpath
import re
from pathlib import Path, PurePosixPath

ROOT = Path(__file__).resolve().parents[2]
LINK = re.compile(r"\]\((?!https?://|mailto:)([^)#\s]*)(?:#([^)\s]*))?\)")
FENCED_CODE = re.compile(r"^```.*?^```", re.MULTILINE | re.DOTALL)
# A word that may be a path. Wildcards and placeholders are part of it, so that patterns can be skipped.
WORD = re.compile(r"[\w./*<>{}$:-]+")
ROOTED_PATH = re.compile(r"(?:core|shards|net|persist|cluster|bench|test|cmake|docs)/[\w./-]*")
FILE_NAME = re.compile(r"\w[\w./-]*\.(?:c|h|def|py|sh|cmake|md|pml)")
IDENTIFIER = re.compile(r"`(?:struct |enum )?([a-z][a-z0-9]*(?:_+[a-z0-9]+)+)(?:\(\))?`")
C_STRING = re.compile(r"""/\*.*?\*/ | '(?:\\.|[^'\\])' | "((?:\\.|[^"\\\n])*)" """, re.DOTALL | re.VERBOSE)
TROUBLESHOOTING = "docs/guides/TROUBLESHOOTING.md"
SOURCE_SUFFIXES = (".c", ".h", ".def", ".py", ".sh", ".cmake", ".pml")


def pages(tree):
    return [source for source in tree if source.suffix == ".md"]


def anchors(text):
    """The anchors that GitHub generates for a page's headings."""
    headings = re.findall(r"^#+ +(.*)", FENCED_CODE.sub("", text), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def rule_links(tree):
    """Relative links in Markdown files resolve, including their anchors."""
    texts = {page.path: page.text for page in pages(tree)}
    for page in pages(tree):
        for match in LINK.finditer(page.text):
            path, anchor = match.groups()
            target = posixpath.normpath(PurePosixPath(page.path).parent / path) if path else page.path
            if target not in texts and not (ROOT / target).exists():
                yield page.path, page.line_of(match.start()), f"the link to {path} is broken"
            elif anchor and target in texts and anchor not in anchors(texts[target]):
                yield page.path, page.line_of(match.start()), f"{target} has no heading #{anchor}"


def known_names(tree):
    """Every file, module (a file without its suffix) and directory, with any number of leading directories removed."""
    files = [PurePosixPath(source.path) for source in tree]
    paths = {path for file in files for path in (file, file.with_suffix(""), *file.parents)}
    return {"/".join(path.parts[start:]) for path in paths for start in range(len(path.parts))}


def rule_file_names(tree):
    """Repository paths and source file names in Markdown files exist. Write an external header as <name.h>."""
    known = known_names(tree)
    for page in pages(tree):
        for number, line in enumerate(page.lines, 1):
            for word in WORD.findall(LINK.sub("]", line)):
                name = word.split(":")[0].rstrip("./")
                is_path = ROOTED_PATH.fullmatch(name) or FILE_NAME.fullmatch(name)
                if is_path and name not in known and not (ROOT / name).exists():
                    yield page.path, number, f"{name} is not in the repository"


def rule_identifiers(tree):
    """A name with an underscore in code font, in the internals, READMEs and troubleshooting guide, occurs in a source file or is the name of one."""
    known = {word for source in tree if source.suffix in SOURCE_SUFFIXES + (".txt",) and source.path != "test/rules/rules_selftest.py"
             for word in re.findall(r"\w+", source.text + " " + source.path)}
    for page in pages(tree):
        if page.path.startswith(("docs/internals/", TROUBLESHOOTING)) or (page.stem == "README" and "/" in page.path):
            for match in IDENTIFIER.finditer(page.text):
                if match[1] not in known:
                    yield page.path, page.line_of(match.start()), f"{match[1]} is not in the source"


def rule_messages(tree):
    """What the troubleshooting guide has in quotation marks is in the server's string literals. An ellipsis stands for any text."""
    code = (re.sub(r'"[ \\]*\n\s*"', "", source.text) for source in tree if source.is_c and source.in_layer)  # joins adjacent literals
    literals = [match[1] for text in code for match in C_STRING.finditer(text) if match[1]]
    for page in pages(tree):
        if page.path == TROUBLESHOOTING:
            for match in re.finditer(r'"([^"\n]+)"', page.text):
                pattern = re.compile(".*".join(re.escape(part.strip()) for part in match[1].split("…")))
                if not any(map(pattern.search, literals)):
                    yield page.path, page.line_of(match.start()), f"the server has no message {match[0]}"


RULES = [rule_links, rule_file_names, rule_identifiers, rule_messages]
