"""Edits the notes of keys files, in the formats of docs/internals/FORMATS.md.

A note is valid only in the directory, and without a flash tier only in the very file, in which a server has written it.
"""

import ctypes
import gzip
import struct
import subprocess

XXHASH = ctypes.CDLL("libxxhash.so.0")
XXHASH.XXH3_64bits_withSeed.restype = XXHASH.XXH3_64bits_withSecret.restype = ctypes.c_uint64
MASK = 2**64 - 1
HEADER_BYTES = 4096
TOKEN_VERSION_AT, TOKEN_NOTE_AT = 8, 48
NOTE_BYTES = 48
SECRET_WORDS = 17


def rotate(word, bits):
    return (word << bits | word >> 64 - bits) & MASK


def secret_of(seed):
    """The first words of xoshiro256**, seeded by SplitMix64, as in core/base/rng.c."""
    state, words = [], []
    for _ in range(4):
        seed = seed + 0x9E3779B97F4A7C15 & MASK
        mixed = (seed ^ seed >> 30) * 0xBF58476D1CE4E5B9 & MASK
        mixed = (mixed ^ mixed >> 27) * 0x94D049BB133111EB & MASK
        state.append(mixed ^ mixed >> 31)
    a, b, c, d = state
    for _ in range(SECRET_WORDS):
        words.append(rotate(b * 5 & MASK, 7) * 9 & MASK)
        a, b, c, d = a ^ d ^ b, b ^ c ^ a, c ^ a ^ (b << 17 & MASK), rotate(d ^ b, 45)
    return struct.pack(f"<{SECRET_WORDS}Q", *words)


def xxh3(data, seed):
    return XXHASH.XXH3_64bits_withSeed(data, ctypes.c_size_t(len(data)), ctypes.c_uint64(seed))


def keyhash(data, seed):
    """keyhash_hash of core/base/keyhash.c."""
    if len(data) <= 240:
        return xxh3(data, seed)
    return XXHASH.XXH3_64bits_withSecret(data, ctypes.c_size_t(len(data)), secret_of(seed), ctypes.c_size_t(8 * SECRET_WORDS))


def settings_of(directory):
    """The first field of the note of a standalone server with this `dir`, and without an AOF."""
    return struct.pack("<Q", keyhash(b"dump.rdb", keyhash(b"", keyhash(bytes(directory.resolve()), 0))))


def birth_time(path):
    """As the server stores it; 0 if the file system has none."""
    seconds, nanoseconds = map(int, subprocess.check_output(["stat", "-c", "%.9W", path], env={}).split(b"."))
    return seconds << 30 | nanoseconds


def edit_token(flash_file, offset, field):
    with open(flash_file, "r+b") as file:
        header = bytearray(file.read(HEADER_BYTES))
        header[offset:offset + len(field)] = field
        struct.pack_into("<Q", header, 0, keyhash(bytes(header[8:]), 0))
        file.seek(0)
        file.write(header)


def bind_token(directory):
    """Makes a copy of a flash tier valid in this directory, which is both `dir` and `flash-dir`."""
    edit_token(directory / "basalt.flash", TOKEN_NOTE_AT, settings_of(directory))


def bind_trailer(path, identity):
    """Makes a copy of a keys file valid as the file with this birth time or inode number. Only the note and its checksum change."""
    with open(path, "r+b") as file:
        start = file.seek(-NOTE_BYTES - 8, 2)
        note = settings_of(path.parent) + file.read(NOTE_BYTES)[8:]
        file.seek(start)
        file.write(note + struct.pack("<Q", keyhash(note, identity)))


def pack(paths, directory):
    """Stores compressed copies in a new directory, because most of a flash file is zeros."""
    directory.mkdir()
    for path in paths:
        (directory / f"{path.name}.gz").write_bytes(gzip.compress(path.read_bytes(), mtime=0))


def unpack(directory, destination):
    for path in directory.iterdir():
        (destination / path.stem).write_bytes(gzip.decompress(path.read_bytes()))
