/* aof_listing.c: runs one job at a time as background I/O, in order with the steps of a rewrite.
 *
 * The tail table gets the block that was durable one check earlier. A quick copy of the live files thus never has a
 * journal that looks outdated, even if it is restored over the originals, where it is not recognized as a copy.
 *   I1  No job that writes the manifest starts during a rewrite, which holds a copy of it.
 *   I2  A job changes only the generation that it was started for, in the locked directory, and not if the AOF is
 *       orphaned: the files could then be a backup that needs its journal. */
#include "shards/storage/persistence/aof_listing.h"

#include "core/base/time_units.h"
#include "core/config/sections/aof.h"
#include "core/io/io_fs.h"
#include "persist/aof/aof_dir.h"
#include "persist/aof/journal_file.h"
#include "persist/aof/tail_table.h"
#include "shards/runtime/server.h"
#include "shards/storage/persistence/aof_internal.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/aof_state.h"

enum { LISTING_PERIOD_NS = NS_PER_S, LISTING_WHY_MAX = 512 };

/* Returns ERR_CANCELED if the manifest is no longer the job's (I2). */
static enum err listing_change(struct aof_listing *listing, const struct manifest_location *location,
                               struct manifest *manifest) {
    const struct manifest_generation *g = &manifest->generations[manifest->count - 1];
    if (g->segments[0].id != listing->subject.generation_id)
        return ERR_CANCELED;
    enum err e = ERR_OK;
    switch (listing->job) {
    case AOF_LISTING_NONE: break;
    case AOF_LISTING_LIST:
        e = journal_file_list(location, manifest, aof_journal_bytes(listing->server));
        listing->subject.id = g->journal.id;
        break;
    case AOF_LISTING_RECORD: e = tail_table_store_journal(location, g, listing->subject.block); break;
    case AOF_LISTING_UNLIST: e = journal_file_unlist(location, manifest); break;
    }
    return e;
}

/* appenddirname and appendfilename never change, so any thread may read them. */
static void listing_work(struct background_io *bg_io) {
    struct aof_listing *listing = CONTAINER_OF(bg_io, struct aof_listing, bg_io);
    const struct server *server = listing->server;
    char why[LISTING_WHY_MAX];
    int lock = server->aof->lock;
    struct io_fs *dir_fs = lock >= 0 ? io_fs_at_new(server->fs, lock) : NULL;
    struct manifest_location location = {dir_fs ? dir_fs : server->fs,
                                         dir_fs ? "." : config_aof(server->config)->appenddirname,
                                         config_aof(server->config)->appendfilename};
    struct manifest manifest = {0};
    bool is_orphaned =
        dir_fs && aof_dir_is_orphaned(&location, lock, server->aof->fingerprint, why, sizeof why);
    listing->fault =
        is_orphaned ? ERR_CANCELED : manifest_read(&location, &manifest, why, sizeof why); /* I2 */
    if (listing->fault == ERR_OK)
        listing->fault = listing_change(listing, &location, &manifest);
    manifest_deinit(&manifest);
    io_fs_at_free(dir_fs);
}

/* A failure to record a block is not logged: it is retried, and the segments report a bad disk. */
static void listing_end_job(struct aof_listing *listing) {
    bool has_failed = listing->fault != ERR_OK && listing->fault != ERR_CANCELED;
    if (has_failed && listing->job == AOF_LISTING_LIST && !listing->has_warned)
        logger_log(
            &listing->server->logger, LOGLEVEL_WARNING,
            "The commit journal cannot be added to the AOF (%s). Until it can, each shard syncs its own "
            "segment, which is slower",
            err_explain(listing->fault));
    if (has_failed && listing->job == AOF_LISTING_UNLIST)
        logger_log(
            &listing->server->logger, LOGLEVEL_WARNING,
            "The commit journal cannot be removed from the AOF (%s). No write is lost, but keep that file. "
            "Before a downgrade, start this version again and shut it down",
            err_explain(listing->fault));
    listing->has_warned = has_failed && listing->job == AOF_LISTING_LIST;
    listing->job = AOF_LISTING_NONE;
}

/* Returns the journal in use, or NULL. Shard 0's queue keeps it open. */
static struct aof_journal *listing_find_journal(const struct shard *shard) {
    return shard->aof ? aof_journal_of(shard->aof->journal_queue) : NULL;
}

static void listing_done(struct shard *shard, struct background_io *bg_io) {
    struct aof_listing *listing = CONTAINER_OF(bg_io, struct aof_listing, bg_io);
    struct aof_journal *journal = listing_find_journal(shard);
    if (listing->fault == ERR_OK && listing->job == AOF_LISTING_RECORD)
        listing->recorded = listing->subject;
    if (listing->fault == ERR_OK && listing->job == AOF_LISTING_LIST && journal != NULL &&
        aof_journal_status(journal).generation_id == listing->subject.generation_id)
        aof_journal_enable(journal, listing->subject.id);
    listing_end_job(listing);
}

static enum aof_listing_job listing_choose_unlist(struct aof_listing *listing) {
    listing->subject =
        (struct aof_journal_status){.generation_id = atomic_exchange(&listing->unneeded_id, 0)};
    return listing->subject.generation_id != 0 ? AOF_LISTING_UNLIST : AOF_LISTING_NONE;
}

/* Returns the job that is due, and sets its subject. */
static enum aof_listing_job listing_choose(struct aof_listing *listing, const struct shard *shard) {
    bool may_write_manifest = shard->server->rewrite->run == NULL; /* I1 */
    if (shard->aof == NULL && may_write_manifest && atomic_load(&shard->server->aof->closing_count) == 0)
        return listing_choose_unlist(listing);
    const struct aof_journal *journal = listing_find_journal(shard);
    if (journal == NULL || io_now_ns(shard->io) < listing->next_ns)
        return AOF_LISTING_NONE;
    struct aof_journal_status status = aof_journal_status(journal);
    if (status.id == 0 &&
        !(may_write_manifest && aof_is_always(shard) && aof_rewrite_is_aof_loadable(shard->server)))
        return AOF_LISTING_NONE;
    listing->next_ns = io_now_ns(shard->io) + LISTING_PERIOD_NS;
    listing->subject = status.id == 0 ? status : listing->seen;
    listing->seen = status;
    if (status.id == 0)
        return AOF_LISTING_LIST;
    uint64_t recorded = listing->recorded.id == status.id ? listing->recorded.block : 0;
    return listing->subject.id == status.id && listing->subject.block > recorded ? AOF_LISTING_RECORD
                                                                                 : AOF_LISTING_NONE;
}

void aof_listing_tick(struct shard *shard) {
    struct aof_listing *listing = &shard->server->aof->listing;
    if (listing->job != AOF_LISTING_NONE ||
        atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed))
        return;
    listing->job = listing_choose(listing, shard);
    if (listing->job == AOF_LISTING_NONE)
        return;
    listing->server = shard->server;
    listing->bg_io = (struct background_io){.work = listing_work, .done = listing_done};
    background_io_submit(shard, &listing->bg_io);
}

bool aof_listing_is_idle(const struct server *server) {
    return server->aof->listing.job == AOF_LISTING_NONE;
}

void aof_listing_finish(struct server *server) {
    struct aof_listing *listing = &server->aof->listing;
    must(listing->job == AOF_LISTING_NONE);
    listing->server = server;
    listing->job = listing_choose_unlist(listing);
    if (listing->job == AOF_LISTING_NONE)
        return;
    listing_work(&listing->bg_io);
    listing_end_job(listing);
}
