/* aof_copy.h: recognizes a copy of the live files during which a rewrite has begun.
 *
 * The rewrite closes generation 1 in the manifest, and adds generation 2. A program that reads the manifest after that
 * may have read a segment of generation 1 before its end, or listed the directory before generation 2 was there. Either
 * way the copying began while generation 1 was open, so it is cut like an open one, and is then the last. If the
 * rewrite has also ended during the copying, files are missing, and the copy does not load. Thread: any. */
#pragma once

#include "persist/aof/manifest.h"
#include "persist/aof/segment_scan.h"

/* True if generation `g` was still open when the copying began. It must not be the last of its manifest. `scans` has
 * one element per segment. */
bool aof_copy_was_open(const struct manifest_location *location, const struct manifest_generation *g,
                       const struct segment_scan *scans);
