/* recovery_offline.c: the kinds of load that change no file, for the offline tools and DEBUG. */
#include "persist/aof/aof_files.h"
#include "shards/storage/recovery/recovery.h"
#include "shards/storage/recovery/recovery_internal.h"

void recovery_set_read_only(struct recovery *r) {
    r->is_read_only = true;
}

void recovery_set_read_only_aof(struct recovery *r) {
    r->is_read_only = r->is_aof = true;
    r->what = "The AOF";
}

void recovery_set_check(struct recovery *r, struct recovery_check check) {
    r->is_read_only = r->is_check = true;
    r->is_aof = check.is_aof;
    r->is_preload = false;
    r->what = r->is_aof ? "The AOF" : "The snapshot";
    r->checked_file = check.file;
    if (check.file == NULL)
        r->location = check.location;
}

void recovery_set_dry_run(struct recovery *r) {
    r->is_read_only = r->is_check = r->is_dry_run = true;
    r->is_aof_in_use = r->is_aof && aof_files_is_locked(&r->location);
}
