/* command_hash.h: the hash function for command names, shared by the lookup (command.c) and the build-time index
 * generator (command_index_gen.c).
 *
 * It loads the first and last eight bytes of the name, folds case by setting bit 5 of each byte, and mixes in the
 * length. Names that differ only in bit 5 or in the middle collide, which is harmless because the lookup compares
 * the full name. */
#pragma once

#include "core/base/bytes.h"

#define COMMAND_HASH_FOLD UINT64_C(0x2020202020202020)

/* The head and tail of a name as machine words. They cover any name of up to COMMAND_WORDS_MAX bytes. */
struct command_words {
    uint64_t head;
    uint64_t tail;
};

enum { COMMAND_WORDS_MAX = 16 };

static inline struct command_words command_words(struct bytes name) {
    struct command_words words = {0, 0};
    if (name.len >= 8) {
        memcpy(&words.head, name.ptr, 8);
        memcpy(&words.tail, name.ptr + name.len - 8, 8);
    } else if (name.len >= 4) {
        memcpy(&words.head, name.ptr, 4);
        memcpy(&words.tail, name.ptr + name.len - 4, 4);
    } else if (name.len >= 2) {
        memcpy(&words.head, name.ptr, 2);
        memcpy(&words.tail, name.ptr + name.len - 2, 2);
    } else if (name.len == 1) {
        words.head = (unsigned char)name.ptr[0];
    }
    return words;
}

static inline uint64_t command_hash(struct command_words words, size_t len) {
    uint64_t h = ((words.head | COMMAND_HASH_FOLD) ^ len) * UINT64_C(0x9e3779b97f4a7c15);
    h ^= words.tail | COMMAND_HASH_FOLD;
    h *= UINT64_C(0xd6e8feb86659fd93);
    return h >> 32;
}
