/* cmd_set.c: SADD, SREM, SMOVE, membership queries, SSCAN, and the shared helpers.
 *
 * SADD and SREM are propagated verbatim. An emptied set needs no DEL, since replaying the SREM deletes it too.
 *
 * Adding a long member can fail for lack of memory. SADD then rolls back the members it added, so that an error
 * leaves the set unchanged. It tracks them only if the command has a long member.
 *
 * In a set with TTLs, a lookup by name deletes an expired member, and an iteration skips it. As in Redis, SCARD and
 * SREM still count it. cmd_set_ttl.c adds to such a set, and keeps what it has added when memory runs out. */
#include "core/handlers/set/cmd_set.h"

#include "core/base/mem.h"
#include "core/config/sections/encodings.h"
#include "core/handlers/cmd_memory.h"
#include "core/handlers/scan_args.h"

struct set_rules cmd_set_rules(struct exec *x) {
    const struct config *config = x->engine->config;
    return (struct set_rules){
        .intset_max = (size_t)config_encodings(config)->set_max_intset_entries,
        .listpack_max = (size_t)config_encodings(config)->set_max_listpack_entries,
        .listpack_value_max = (size_t)config_encodings(config)->set_max_listpack_value,
        .seed = x->engine->hash_seed ^ rng_next(&x->engine->rng),
    };
}

bool cmd_set_open_read(struct exec *x, struct bytes key, struct set *set_out, bool *is_error_out) {
    struct key_view kv;
    bool exists = key_open_read(x, key, &kv);
    *is_error_out = !key_check_type(&kv, VALUE_SET);
    exists = exists && !*is_error_out;
    if (exists)
        cmd_fields_note_source(&kv);
    *set_out = exists ? set_of(kv.entry) : (struct set){NULL, SET_INTSET};
    return exists;
}

void cmd_set_reply(struct resp_out *out, const struct set_member *member) {
    if (member->text.ptr != NULL)
        resp_bulk(out, member->text);
    else
        resp_bulk_int(out, member->number);
}

bool cmd_set_close(struct key_view *kv, struct set set) {
    entry_set_object(kv->entry, (uint8_t)set.encoding, set.object);
    key_swap(kv, kv->entry);
    return set_count(set) == 0 && key_delete(kv);
}

/* ---- SADD ---- */

/* True if any member needs its own allocation, which may fail. */
static bool has_long_member(const struct exec *x) {
    for (int i = 2; i < x->argc; i++)
        if (UNLIKELY(x->argv[i].len > PACKED_INLINE_MAX))
            return true;
    return false;
}

/* Adds argv[2..] and returns the number of new members. If out of memory, rolls back and returns -1. */
static int64_t add_all(struct exec *x, struct set *set, const struct set_rules *rules) {
    bool *is_new = has_long_member(x) ? mem_alloc((size_t)x->argc * sizeof *is_new) : NULL;
    int64_t added = 0;
    enum set_added result = SET_ADDED;
    struct listpack_finder room;
    struct listpack_finder *finder = listpack_finder_init(&room, (size_t)x->argc - 2);
    int i = 2;
    for (; i < x->argc; i++) {
        struct set_member member = set_member_text(x->argv[i]);
        set_prefetch_ahead(*set, cmd_arg_elements(x, 2, 1), (size_t)i - 2);
        result = set_add_with(set, &member, rules, finder);
        if (UNLIKELY(result == SET_NO_MEMORY))
            break;
        added += result == SET_ADDED;
        if (UNLIKELY(is_new != NULL))
            is_new[i] = result == SET_ADDED;
    }
    if (UNLIKELY(result == SET_NO_MEMORY)) {
        added = -1;
        while (--i >= 2) {
            struct set_member member = set_member_text(x->argv[i]);
            if (is_new[i])
                must(set_remove(set, &member));
        }
    }
    mem_free(is_new);
    return added;
}

ATTR_NOINLINE static void add_with_ttls(struct key_view *kv) {
    struct cmd_set_changes changes = cmd_set_put(kv, cmd_arg_elements(kv->x, 2, 1), HASH_KEEP_EXPIRE);
    mem_free(changes.members);
    if (changes.count > 0)
        exec_event(kv, EVENT_SET, "sadd");
    if (changes.is_out_of_memory)
        cmd_reply_no_memory(kv->x);
    else
        resp_int(kv->x->out, (int64_t)changes.count);
}

/* SADD key member [member ...] */
void cmd_sadd(struct exec *x) {
    struct key_view kv;
    struct set_rules rules = cmd_set_rules(x);
    struct set set;
    int64_t added;
    if (key_open_write(x, x->argv[1], &kv)) {
        if (!key_check_type(&kv, VALUE_SET))
            return;
        set = set_of(kv.entry);
        if (set_has_ttls(set)) {
            add_with_ttls(&kv);
            return;
        }
        set_reserve(&set, (size_t)x->argc - 2, &rules);
        added = add_all(x, &set, &rules);
        cmd_set_close(&kv, set);
    } else {
        struct set_member first = set_member_text(x->argv[2]);
        set = set_new(&first, (size_t)x->argc - 2, &rules);
        added = add_all(x, &set, &rules);
        if (added > 0)
            key_put(&kv, entry_new_object(kv.key, VALUE_SET, (uint8_t)set.encoding, set.object));
        else
            set_free(set);
    }
    if (UNLIKELY(added < 0)) {
        cmd_reply_no_memory(x);
        return;
    }
    if (added > 0) {
        effect_put_verbatim(&kv);
        *effect_dirty_counter(&kv) += (uint64_t)added - 1;
        exec_event(&kv, EVENT_SET, "sadd");
    }
    resp_int(x->out, added);
}

/* ---- SREM, SMOVE ---- */

/* SREM key member [member ...] */
void cmd_srem(struct exec *x) {
    struct key_view kv;
    int64_t removed = 0;
    bool is_deleted = false;
    if (key_open_write(x, x->argv[1], &kv)) {
        if (!key_check_type(&kv, VALUE_SET))
            return;
        struct set set = set_of(kv.entry);
        removed = (int64_t)set_remove_all(&set, x->argv + 2, (size_t)x->argc - 2);
        is_deleted = cmd_set_close(&kv, set);
    }
    if (removed > 0) {
        effect_put_verbatim(&kv);
        *effect_dirty_counter(&kv) += (uint64_t)removed - 1;
        exec_event(&kv, EVENT_SET, "srem");
        if (is_deleted)
            exec_event(&kv, EVENT_GENERIC, "del");
    }
    resp_int(x->out, removed);
}

/* Adds a member, creating the set if needed, without an event. Returns false if out of memory. */
static bool put_member(struct exec *x, struct key_view *kv, const struct set_member *member,
                       bool *is_added_out) {
    struct set_rules rules = cmd_set_rules(x);
    bool exists = kv->entry != NULL;
    struct set set = exists ? set_of(kv->entry) : set_new(member, 1, &rules);
    enum set_added result = set_add(&set, member, &rules);
    *is_added_out = result == SET_ADDED;
    if (exists)
        cmd_set_close(kv, set);
    else if (result == SET_ADDED)
        key_put_silently(kv, entry_new_object(kv->key, VALUE_SET, (uint8_t)set.encoding, set.object));
    else
        set_free(set);
    return result != SET_NO_MEMORY;
}

/* Removes an existing member and emits the effect and events. */
static void take_member(struct key_view *kv, const struct set_member *member) {
    struct set set = set_of(kv->entry);
    must(set_remove(&set, member));
    bool is_deleted = cmd_set_close(kv, set);
    effect_put(kv, 3, (struct bytes[]){BYTES_LIT("SREM"), kv->key, member->text});
    exec_event(kv, EVENT_SET, "srem");
    if (is_deleted)
        exec_event(kv, EVENT_GENERIC, "del");
}

/* Looks up a member of an open set, which may be missing. An expired member is deleted as by cmd_fields_find. Of
 * *item_out, only expire_ms is valid. */
static inline bool find_member(struct key_view *kv, const struct set_member *member,
                               enum cmd_fields_access access, struct hash_item *item_out) {
    item_out->expire_ms = HASH_NO_EXPIRE;
    if (kv->entry == NULL)
        return false;
    struct set set = set_of(kv->entry);
    return set_has_ttls(set) ? cmd_fields_find(kv, member->text, access, item_out) : set_has(set, member);
}

/* Completes an SMOVE whose member has a TTL, or whose destination may have some. The member takes its expiry along. */
static void move_with_ttls(struct key_view *to, const struct set_member *member, int64_t expire_ms) {
    struct exec *x = to->x;
    struct key_view from;
    struct hash_item item;
    bool was_member = find_member(to, member, CMD_FIELDS_WRITE, &item);
    bool is_new = to->entry == NULL;
    if (is_new) {
        struct set_rules rules = cmd_set_rules(x);
        struct set set = set_new(member, 1, &rules);
        key_put_silently(to, entry_new_object(to->key, VALUE_SET, (uint8_t)set.encoding, set.object));
    }
    struct cmd_set_changes changes = cmd_set_put(to, (struct value_elements){&member->text, 1, 1}, expire_ms);
    mem_free(changes.members);
    if (changes.is_out_of_memory) {
        cmd_reply_no_memory(x);
        return;
    }
    (void)key_open_write(x, x->argv[1], &from);
    take_member(&from, member);
    if (is_new)
        exec_event(to, EVENT_NEW, "new");
    if (!was_member)
        exec_event(to, EVENT_SET, "sadd");
    if (expire_ms != HASH_NO_EXPIRE || changes.has_updates)
        exec_event(to, EVENT_SET, expire_ms != HASH_NO_EXPIRE ? "sexpire" : "spersist");
    resp_int(x->out, 1);
}

/* SMOVE source destination member. Propagated as SREM and SADD, since the keys may have different owners. */
void cmd_smove(struct exec *x) {
    struct key_view from;
    struct key_view to;
    struct set_member member = set_member_text(x->argv[3]);
    bool is_added;
    if (!key_open_write(x, x->argv[1], &from)) {
        resp_int(x->out, 0);
        return;
    }
    (void)key_open_write(x, x->argv[2], &to);
    if (!key_check_type(&from, VALUE_SET) || !key_check_type(&to, VALUE_SET))
        return;
    struct hash_item item;
    bool exists = find_member(&from, &member, CMD_FIELDS_WRITE, &item);
    if (!exists || bytes_equal(from.key, to.key)) {
        resp_int(x->out, exists);
        return;
    }
    if (!cmd_memory_may_drain(x, to.entry != NULL || to.key.len <= CMD_MEMORY_MODEST_NAME_BYTES))
        return;
    bool has_ttl = item.expire_ms != HASH_NO_EXPIRE;
    if (has_ttl || (to.entry != NULL && hash_has_ttls(to.entry))) {
        move_with_ttls(&to, &member, item.expire_ms);
        return;
    }
    bool is_new = to.entry == NULL;
    if (!put_member(x, &to, &member, &is_added)) {
        cmd_reply_no_memory(x);
        return;
    }
    (void)key_open_write(x, x->argv[1], &from); /* creating `to` may have resized the keyspace */
    take_member(&from, &member);
    if (is_new)
        exec_event(&to, EVENT_NEW, "new");
    if (is_added) {
        effect_put(&to, 3, (struct bytes[]){BYTES_LIT("SADD"), to.key, member.text});
        exec_event(&to, EVENT_SET, "sadd");
    }
    resp_int(x->out, 1);
}

/* ---- reading ---- */

/* SISMEMBER key member */
void cmd_sismember(struct exec *x) {
    struct key_view kv;
    struct set_member member = set_member_text(x->argv[2]);
    struct hash_item item;
    (void)key_open_read(x, x->argv[1], &kv);
    if (key_check_type(&kv, VALUE_SET))
        resp_int(x->out, find_member(&kv, &member, CMD_FIELDS_READ, &item));
}

/* Writes the elements of SMISMEMBER's reply for a set with TTLs. */
ATTR_NOINLINE static void reply_live_members(struct key_view *kv, struct value_elements members) {
    struct cmd_fields_batch batch;
    struct hash_item item;
    cmd_fields_batch_begin(&batch, kv, CMD_FIELDS_READ, members);
    for (size_t i = 0; i < members.count; i++)
        resp_int(kv->x->out, cmd_fields_batch_find(&batch, i, &item));
    hash_batch_end(&batch.hash);
    if (batch.expired.event.count > 0)
        cmd_fields_close(kv, &batch.expired, NULL, NULL);
}

/* SMISMEMBER key member [member ...] */
void cmd_smismember(struct exec *x) {
    struct key_view kv;
    bool exists = key_open_read(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_SET))
        return;
    struct set set = exists ? set_of(kv.entry) : (struct set){NULL, SET_INTSET};
    resp_array(x->out, (size_t)x->argc - 2);
    if (set_has_ttls(set)) {
        reply_live_members(&kv, cmd_arg_elements(x, 2, 1));
        return;
    }
    struct listpack_finder room;
    struct listpack_finder *finder = listpack_finder_init(&room, (size_t)x->argc - 2);
    for (int i = 2; i < x->argc; i++) {
        struct set_member member = set_member_text(x->argv[i]);
        if (exists)
            set_prefetch_ahead(set, cmd_arg_elements(x, 2, 1), (size_t)i - 2);
        resp_int(x->out, exists && set_has_with(set, &member, finder));
    }
}

/* SCARD key */
void cmd_scard(struct exec *x) {
    struct set set;
    bool is_error;
    if (cmd_set_open_read(x, x->argv[1], &set, &is_error))
        resp_int(x->out, (int64_t)set_count(set));
    else if (!is_error)
        resp_int(x->out, 0);
}

/* SMEMBERS key */
void cmd_smembers(struct exec *x) {
    struct set set;
    struct set_iter iter = {.live_from_ms = cmd_fields_live_from_ms(x)};
    struct set_member member;
    bool is_error;
    bool exists = cmd_set_open_read(x, x->argv[1], &set, &is_error);
    if (is_error)
        return;
    size_t mark = resp_defer(x->out);
    size_t count = 0;
    if (!set_has_ttls(set))
        resp_set(x->out, exists ? set_count(set) : 0);
    for (; exists && set_next(set, &iter, &member); count++)
        cmd_set_reply(x->out, &member);
    if (set_has_ttls(set))
        resp_defer_set(x->out, mark, count);
}

/* ---- SSCAN ---- */

struct sscan {
    const struct scan_args *args;
    struct resp_out *out;
    int64_t live_from_ms;
    size_t visited;
    size_t found;
};

static void sscan_visit(const struct set_member *member, int64_t expire_ms, void *ctx) {
    struct sscan *scan = ctx;
    char scratch[NUM_INT_TEXT_MAX];
    struct bytes text = set_member_bytes(member, scratch);
    scan->visited++;
    if (!set_is_live(expire_ms, scan->live_from_ms) || !scan_args_match(scan->args, text))
        return;
    resp_bulk(scan->out, text);
    scan->found++;
}

/* SSCAN key cursor [MATCH pattern] [COUNT count] */
void cmd_sscan(struct exec *x) {
    struct set set;
    struct scan_args args;
    bool is_error;
    if (!scan_args_cursor(x, 2, &args.cursor))
        return;
    bool exists = cmd_set_open_read(x, x->argv[1], &set, &is_error);
    if (is_error)
        return;
    if (!exists) {
        scan_args_reply(x, 0, 0);
        return;
    }
    if (!scan_args_options(x, 3, &args))
        return;
    struct buf members;
    buf_init(&members);
    struct resp_out members_out = resp_piece(x->out, &members);
    struct sscan scan = {.args = &args, .out = &members_out, .live_from_ms = cmd_fields_live_from_ms(x)};
    size_t steps = args.count; /* bounds the work when nodes are empty */
    do
        args.cursor = set_scan(set, args.cursor, (struct set_visitor){sscan_visit, &scan});
    while (args.cursor != 0 && scan.visited < args.count && --steps > 0);
    scan_args_reply(x, args.cursor, scan.found);
    resp_put_piece(x->out, &members_out);
    buf_deinit(&members);
}
