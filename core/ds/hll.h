/* hll.h: HyperLogLog cardinality estimation in at most 12 KiB.
 *
 * An element's hash selects one of 16384 registers and a small value; each register keeps its maximum. The standard
 * error is 0.81%. The format and hash function are Redis's, so values can be merged with those from Redis:
 *
 *   offset  bytes  field
 *        0      4  "HYLL"
 *        4      1  encoding: 0 dense, 1 sparse
 *        5      3  zero
 *        8      8  cached cardinality, little endian; stale if the top bit is set
 *       16         dense: 16384 registers of 6 bits, least significant bits first
 *                  sparse: run-length encoded registers
 *
 *   00LLLLLL            1..64 registers that are 0                                 (length minus 1)
 *   01LLLLLL LLLLLLLL   1..16384 registers that are 0, high bits first             (length minus 1)
 *   1VVVVVLL            1..4 registers with the same value 1..32                   (value minus 1, length minus 1)
 *
 * Functions borrow these bytes and require hll_has_valid_header. Untrusted input may still have runs that do not add up
 * to 16384 registers, which is reported as corruption. */
#pragma once

#include "core/base/buf.h"

enum {
    HLL_REGISTERS = 16384,
    HLL_HEADER_BYTES = 16,
    HLL_DENSE_BYTES = HLL_HEADER_BYTES + HLL_REGISTERS * 6 / 8,
};

enum hll_added {
    HLL_CHANGED,
    HLL_SAME, /* no register changed */
    HLL_CORRUPT,
};

/* True if the magic and encoding are valid and, for the dense encoding, the length is right. */
bool hll_has_valid_header(struct bytes hll);

bool hll_is_dense(struct bytes hll);

/* Appends an empty sparse HyperLogLog to an empty buffer. */
void hll_put_empty(struct buf *hll);

/* Adds an element. Converts sparse to dense if it would exceed `sparse_max` bytes or cannot hold the register value.
 * Any change invalidates the cached cardinality. */
enum hll_added hll_add(struct buf *hll, struct bytes element, size_t sparse_max);

/* hll_add in place, for the dense encoding. */
enum hll_added hll_add_dense(char *hll, struct bytes element);

/* Raises a register to at least `value`, as hll_add does. */
enum hll_added hll_raise(struct buf *hll, unsigned index, unsigned value, size_t sparse_max);

/* Converts to the dense encoding. Returns false, changing nothing, if it is corrupt. */
bool hll_make_dense(struct buf *hll);

/* Merges `hll` into an array of HLL_REGISTERS one-byte registers. Returns false if it is corrupt. */
bool hll_merge(uint8_t *registers, struct bytes hll);

/* Sets the registers of `hll` from an array of HLL_REGISTERS one-byte registers, into which `hll` must have been merged
 * before. The resulting bytes are those that hll_raise of each register in turn would leave, and the cached cardinality
 * is marked stale. Returns false if `hll` is corrupt. */
bool hll_set(struct buf *hll, const uint8_t *registers, size_t sparse_max);

/* hll_set in place, for the dense encoding. */
void hll_set_dense(char *hll, const uint8_t *registers);

/* Estimates the cardinality. Returns false if `hll` is corrupt. */
bool hll_count(struct bytes hll, uint64_t *count_out);

/* Reads the cached cardinality. Returns false if it is stale. */
bool hll_cached_count(struct bytes hll, uint64_t *count_out);
void hll_set_cached_count(char *hll, uint64_t count);
void hll_drop_cached_count(char *hll);

/* Add and count on a raw array of HLL_REGISTERS one-byte registers. */
void hll_registers_add(uint8_t *registers, struct bytes element);
uint64_t hll_registers_count(const uint8_t *registers);

/* Asserts that the registers and cached cardinality are consistent. For tests only: clients can store any bytes in a
 * HyperLogLog key. */
void hll_check(struct bytes hll);

/* Appends the sparse opcodes as text: "z:LEN" (ZERO), "Z:LEN" (XZERO), "v:VALUE,LEN" (VAL). */
void hll_put_runs(struct bytes hll, struct buf *out);
