"""Builds RDB files and DUMP payloads by hand, without checksums. The format is that of core/rdb/rdb_format.h."""

import struct

LETTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"


def crc64(data):
    """The checksum of RDB files, which Basalt's own files also use. Slow."""
    crc = 0
    for bit in (byte >> i & 1 for byte in data for i in range(8)):
        crc = crc >> 1 ^ 0x95AC9329AC4BC9B5 * (crc & 1 ^ bit)
    return crc


def length(n):
    return bytes([n]) if n < 64 else b"\x80" + struct.pack(">I", n) if n < 1 << 32 else b"\x81" + struct.pack(">Q", n)


def string(*texts):
    return b"".join(length(len(text)) + text for text in texts)


def listpack(*items):
    """A string with a listpack of numbers, and of texts below 64 bytes."""
    elements = [b"\xf4" + struct.pack("<q", item) if isinstance(item, int) else bytes([0x80 | len(item)]) + item for item in items]
    body = b"".join(element + bytes([len(element)]) for element in elements)
    return string(struct.pack("<IH", len(body) + 7, len(items)) + body + b"\xff")


def module_fields(*fields):
    """Each field is a string, a double or an unsigned number."""
    return b"".join(b"\5" + string(field) if isinstance(field, bytes) else b"\4" + struct.pack("<d", field) if isinstance(field, float)
                    else b"\2" + length(field) for field in fields)


def module_body(name, version, *fields):
    number = sum(LETTERS.index(letter) << 6 * i for i, letter in enumerate(reversed(name)))
    return length(number << 10 | version) + module_fields(*fields) + b"\0"


def record(key, value):
    """Puts a key between the type byte and the body of a value."""
    return value[:1] + string(key) + value[1:]


def dump(value, version):
    return value + struct.pack("<HQ", version, 0)


def rdb_file(version, *items):
    return b"REDIS%04d" % version + b"".join(items) + b"\xff" + bytes(8)
