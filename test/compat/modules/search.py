"""Removes the documented differences of search. The recordings are of RediSearch 8.0; keys begin with "d:"."""

import re

from support.resp import Error, Map


def error(reply):
    """Redis 8.8 puts a code before the text of 8.0."""
    return re.sub(r"^SEARCH_[A-Z_]+ ", "", reply) if isinstance(reply, Error) else repr(reply)


def properties(element):
    """Sorts the properties of a row, and the items of their lists."""
    if not isinstance(element, list):
        return element
    pairs = element if isinstance(element, Map) else zip(element[::2], element[1::2])
    return sorted([name, sorted(value, key=repr) if isinstance(value, list) else value] for name, value in pairs)


def table(reply):
    """Returns [total, rows] for a reply of FT.SEARCH or FT.AGGREGATE."""
    if isinstance(reply, Error):
        return [None, [error(reply)]]
    if isinstance(reply, Map):
        fields = reply.as_dict()
        return [fields["total_results"], [[properties(element) for _, element in row] for row in fields["results"]]]
    rows = []
    for element in reply[1:]:
        if not rows or isinstance(rows[-1][-1], list) or (isinstance(element, bytes) and element.startswith(b"d:")):
            rows.append([])
        rows[-1].append(properties(element))
    return [reply[0], rows]


def hits(reply):
    """Redis orders ties by the time of indexing, and groups by their hash."""
    total, rows = table(reply)
    return [total, sorted(rows, key=repr)]


MODES = {
    "error": error,
    "hits": lambda reply: repr(hits(reply)),
    "scores": hits,
    "rows": lambda reply: repr(table(reply)[1]),  # Redis's total counts the rows that it has read so far
}
