/* Fuzz target: an untrusted DUMP payload without its footer. A loaded value must be valid and survive a save and
 * reload. */
#include "core/base/mem.h"
#include "core/rdb/rdb_dump.h"
#include "core/rdb/rdb_module.h"
#include "test/unit/content_digest.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const struct rdb_rules rules = {
    .list = {.max_listpack_size = 16, .compress_depth = 1},
    .set = {.intset_max = 20, .listpack_max = 20, .listpack_value_max = 40, .seed = 17},
    .zset = {.entries_max = 20, .value_max = 40, .seed = 19},
    .hash = {.fields_max = 20, .string_bytes_max = 40, .seed = 18},
    .expansion.string_bytes_max = 1 << 17,
};

static struct rdb_load how_to_load(void) {
    return (struct rdb_load){.key = BYTES_LIT("key"), .expire_ms = ENTRY_NO_EXPIRE, .rules = &rules};
}

/* Reads the input as RESTORE does. The versions differ in their type numbers and in what may precede the type. */
static void restore(struct bytes body) {
    static const unsigned versions[] = {RDB_VERSION_8_10, RDB_VERSION_NEWEST, RDB_VERSION_VALKEY_9_2};
    struct rdb_load how = how_to_load();
    struct buf dump = {0};
    enum rdb_loaded result;
    char why[RDB_MODULE_WHY_MAX];
    buf_put_bytes(&dump, body);
    rdb_dump_put_footer(&dump, 0, versions[body.len % COUNT_OF(versions)]);
    (void)rdb_dump_needs_8_12(buf_bytes(&dump));
    bool is_absent = rdb_dump_is_absent(buf_bytes(&dump), why);
    struct entry *e =
        rdb_dump_is_valid(buf_bytes(&dump)) ? rdb_dump_load(buf_bytes(&dump), &how, NULL, &result) : NULL;
    must(e == NULL || !is_absent);
    entry_free(e);
    buf_deinit(&dump);
}

/* Without a footer, so that ASan sees a read past the end of the value. */
static struct entry *load(struct bytes body) {
    struct rdb_load how = how_to_load();
    struct rdb_reader r;
    enum rdb_loaded result;
    rdb_reader_init(&r, body);
    return rdb_load_value(&r, rdb_reader_byte(&r), &how, &result);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    if (size != 0)
        restore(bytes_of(data, size));
    struct entry *e = load(bytes_of(data, size));
    if (e == NULL)
        return 0;
    entry_check(e);
    struct buf body;
    struct rdb_writer w;
    struct rdb_saver saver;
    buf_init(&body);
    rdb_writer_init(&w, &body, true);
    rdb_saver_begin(&saver, e, RDB_TARGET_BASALT);
    rdb_writer_byte(&w, saver.type);
    while (!rdb_saver_step(&saver, &w, 64)) {
    }
    struct entry *again = load(buf_bytes(&body));
    must(again != NULL);
    entry_check(again);
    struct digest before = content_digest(e);
    struct digest after = content_digest(again);
    must(memcmp(&before, &after, sizeof before) == 0);
    entry_free(e);
    entry_free(again);
    buf_deinit(&body);
    return 0;
}
