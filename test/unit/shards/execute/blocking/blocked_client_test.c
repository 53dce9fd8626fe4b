/* The state transitions and wait queue entries of a blocked client. */
#include "shards/execute/blocking/blocked_client.h"

#include "core/base/mem.h"
#include "shards/execute/blocking/blocking_conn.h"

#include <criterion/criterion.h>

static struct blocked_client *make(struct exec *x, const struct request *r, int key_count, unsigned parts,
                                   const unsigned *key_part) {
    const struct exec_block how = {.first_key = 1, .key_count = key_count, .timeout_ms = 7};
    return blocked_client_new(x, r, &how, parts, key_part);
}

struct made {
    struct engine engine;
    struct bytes argv[8];
    struct exec x;
    struct request r;
    struct shard_conn client;
    struct blocking_conn marks;
};

static void begin(struct made *m, int argc, const char *const *words) {
    *m = (struct made){.engine.hash_seed = 1};
    for (int i = 0; i < argc; i++)
        m->argv[i] = bytes_cstr(words[i]);
    m->x = (struct exec){.engine = &m->engine,
                         .command = command_find_name(BYTES_LIT("blpop")),
                         .argc = argc,
                         .argv = m->argv};
    m->r = (struct request){.command = m->x.command, .argc = argc, .argv = m->argv};
    m->r.to.conn = &m->client.conn;
    m->client.blocking = &m->marks;
}

Test(blocked_client, each_distinct_key_has_one_entry_in_its_owners_part) {
    static const char *const words[] = {"BLPOP", "a", "b", "a", "c", "b", "0"};
    static const unsigned key_part[] = {0, 1, 0, 0, 1};
    struct made m;
    begin(&m, 7, words);
    struct blocked_client *w = make(&m.x, &m.r, 5, 2, key_part);
    cr_assert_eq(w->parts[0].entry_count, 2);
    cr_assert(bytes_equal(w->parts[0].entries[0].name, BYTES_LIT("a")));
    cr_assert(bytes_equal(w->parts[0].entries[1].name, BYTES_LIT("c")));
    cr_assert_eq(w->parts[1].entry_count, 1);
    cr_assert(bytes_equal(w->parts[1].entries[0].name, BYTES_LIT("b")));
    cr_assert_eq(w->parts[1].entries[0].part, &w->parts[1]);
    blocked_client_free(w);
}

Test(blocked_client, arguments_are_copied) {
    static const char *const words[] = {"BLPOP", "a", "0"};
    struct made m;
    begin(&m, 3, words);
    struct blocked_client *w = make(&m.x, &m.r, 1, 1, NULL);
    m.argv[1] = BYTES_LIT("other");
    cr_assert(bytes_equal(w->request.argv[1], BYTES_LIT("a")));
    cr_assert_eq(w->timeout_ms, 7);
    blocked_client_free(w);
}

Test(blocked_client, only_one_contender_wins) {
    static const char *const words[] = {"BLPOP", "a", "0"};
    struct made m;
    begin(&m, 3, words);
    struct blocked_client *w = make(&m.x, &m.r, 1, 1, NULL);
    cr_assert(blocked_client_claim(w));
    cr_assert_eq(blocked_client_try_end(w), BLOCKED_CLIENT_RACE_BUSY);
    blocked_client_finish(w);
    cr_assert(blocked_client_is_done(w));
    cr_assert_not(blocked_client_claim(w));
    cr_assert_eq(blocked_client_try_end(w), BLOCKED_CLIENT_RACE_LOST);
    blocked_client_free(w);
}

Test(blocked_client, a_client_that_has_left_cannot_be_claimed) {
    static const char *const words[] = {"BLPOP", "a", "0"};
    struct made m;
    begin(&m, 3, words);
    struct blocked_client *w = make(&m.x, &m.r, 1, 1, NULL);
    cr_assert(blocked_client_claim(w));
    m.marks.has_left = true;
    cr_assert_eq(blocked_client_try_end(w), BLOCKED_CLIENT_RACE_BUSY);
    blocked_client_release(w);
    cr_assert_not(blocked_client_claim(w));
    cr_assert_eq(blocked_client_try_end(w), BLOCKED_CLIENT_RACE_WON);
    cr_assert_not(blocked_client_claim(w));
    blocked_client_free(w);
}
