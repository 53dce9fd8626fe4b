"""Edits the effects in the AOF of a stopped server, to stand for files of another version."""

import ctypes

from support.resp import encode, split_line


def replace_in_segment(data, old, new):
    """Replaces bytes of equal length in one frame and corrects its checksum (docs/internals/FORMATS.md)."""
    xxh3 = ctypes.CDLL("libxxhash.so.0").XXH3_64bits_withSeed
    xxh3.argtypes, xxh3.restype = (ctypes.c_char_p, ctypes.c_size_t, ctypes.c_uint64), ctypes.c_uint64
    assert len(old) == len(new)
    start = data.rindex(b"#", 0, data.index(old))
    end = data.index(b"\r\n", start)
    data = data.replace(old, new)
    header = data[start:end - 16]
    seed = xxh3(data[end + 2:], int(header.split()[2], 16), int(data.split()[2], 16))
    return data[:end - 16] + b"%016x" % xxh3(header, len(header), seed) + data[end:]


def replace_effect(server, old, new):
    """Replaces one command line by another of the same encoded length. Returns the segment's path and the offset."""
    old, new = (encode(*split_line(line)) for line in (old, new))
    path, = (path for path in server.data_dir.glob("appendonlydir/*.seg") if old in path.read_bytes())
    data = path.read_bytes()
    path.write_bytes(replace_in_segment(data, old, new))
    return path, data.index(old)
