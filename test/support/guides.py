"""The code in docs/guides, for the tests that run it. A block that a test runs is fenced and names its language."""

import re
from pathlib import Path

GUIDES = Path(__file__).resolve().parents[2] / "docs/guides"
# A fenced block is consumed whole, so a comment in it is not taken for a heading.
BLOCK_OR_HEADING = re.compile(r"^```(\w*)\n(.*?)^```$|^#+ ([^\n]*)", re.MULTILINE | re.DOTALL)


def code_blocks(page, heading=None, language="sh"):
    """The texts of the page's blocks in that language, in order; with `heading`, those between it and the next heading of any level.

    Raises LookupError if there are none, so that a test cannot pass by running nothing."""
    blocks, current = [], None
    for block_language, code, title in BLOCK_OR_HEADING.findall((GUIDES / page).read_text()):
        current = title or current
        if block_language == language and heading in (None, current):
            blocks.append(code)
    if not blocks:
        raise LookupError(f"{page} has no {language} block" + (f" under '{heading}'" if heading else ""))
    return blocks
