/* entry_digest.h: the digest of a key's value, for DEBUG DIGEST. */
#pragma once

struct digest;
struct entry;

/* Adds to `digest` the entry's type, its value, and whether it has an expiry. The key is not included. */
void entry_digest(struct digest *digest, const struct entry *e);
