/* entry_digest.h: the digest of a key's value, for DEBUG DIGEST. */
#pragma once

struct digest;
struct entry;

/* Adds the type, the value, and whether it expires. */
void entry_digest(struct digest *digest, const struct entry *e);
