/* tier_walk.c: reads a region in chunks. A chunk starts with the first record that the previous one did not hold whole.
 *
 * After padding or damage, the walk goes on at the next page, because every block starts on one. */
#include "shards/storage/flash/tier_walk.h"

void tier_walk__begin(struct tier_walk *walk, struct tier *tier, const struct tier_region *region,
                      size_t chunk_bytes) {
    uint64_t at = tier_file_region_offset(tier->file, region);
    *walk = (struct tier_walk){
        .tier = tier, .chunk_bytes = chunk_bytes, .at = at, .end = at + atomic_load(&region->end_bytes)};
}

void tier_walk__end(struct tier_walk *walk) {
    tier_read__free(walk->chunk);
    walk->chunk = NULL;
}

static void walk_on_chunk(struct tier *tier, [[maybe_unused]] void *ctx) {
    tier->has_progress = true;
}

static enum tier_walk_result walk_read(struct tier_walk *walk, uint64_t bytes_min) {
    uint64_t bytes = MAX_OF(bytes_min, walk->chunk_bytes);
    tier_read__free(walk->chunk);
    walk->chunk = tier_read__new(walk->tier, tier_location(walk->at, MIN_OF(bytes, walk->end - walk->at)));
    walk->chunk->is_range = true;
    tier_read__start(walk->chunk, TIER_QUEUE_LARGE, walk_on_chunk, NULL);
    return TIER_WALK_WAIT;
}

enum tier_walk_result tier_walk__peek(struct tier_walk *walk) {
    const struct tier_file *file = walk->tier->file;
    const struct tier_read *chunk = walk->chunk;
    if (chunk != NULL && !chunk->is_done)
        return TIER_WALK_WAIT;
    uint64_t chunk_at = chunk != NULL ? tier_location_offset(chunk->location) : 0;
    uint64_t chunk_end = chunk != NULL ? chunk_at + tier_location_bytes(chunk->location) : 0;
    for (; walk->at + TIER_RECORD_HEADER_BYTES <= walk->end;
         walk->at = tier_round_up(walk->at + 1, TIER_PAGE_BYTES)) {
        if (chunk == NULL || walk->at + TIER_RECORD_HEADER_BYTES > chunk_end)
            return walk_read(walk, 0);
        if (chunk->result != ERR_OK)
            continue;
        const char *start = chunk->data + (walk->at - chunk_at);
        uint64_t bytes = tier_record_bytes(start);
        if (bytes == 0 || bytes > MIN_OF(file->record_bytes_max, walk->end - walk->at))
            continue;
        if (walk->at + bytes > chunk_end)
            return walk_read(walk, bytes + TIER_PAGE_BYTES + TIER_RECORD_HEADER_BYTES);
        if (tier_record_parse(bytes_of(start, bytes), tier_file_seed(file, walk->at), &walk->record) &&
            walk->record.db < file->db_count) {
            walk->location = tier_location(walk->at, bytes);
            return TIER_WALK_RECORD;
        }
    }
    return TIER_WALK_END;
}

void tier_walk__advance(struct tier_walk *walk) {
    walk->at += walk->record.whole.len;
}
