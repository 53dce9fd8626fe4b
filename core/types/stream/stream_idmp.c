/* stream_idmp.c: tracks the recent idempotent IDs (iids) of each producer, so that a retried XADD IDMP adds nothing.
 *
 * An iid is one allocation, indexed by name in its producer's ordset and by age in its producer's list.
 *
 *   I1  Each iid is in both the ordset and the list; iids_count is the total.
 *   I2  Every producer has at least one iid.
 *   I3  No producer has more than max_size iids.
 *
 * Expired iids are dropped when their producer is looked up. Each new message also sweeps one more producer, taking
 * them in rotation, which also bounds the memory during a load. Active expiry completes the sweep when an iid is due,
 * but at most once a second.
 *
 * Age is measured from the entry ID rather than the command's time, so that AOF replay expires the same iids. */
#include "core/types/stream/stream_idmp.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/value/value.h"

enum { SWEEP_INTERVAL_MS = 1000 };

#define IDMP_LATEST_MS (INT64_MAX / 2)

static_assert(offsetof(struct stream_producer, name) == 0, "the name is the ordset key");
static_assert(offsetof(struct stream_iid, name) == 0, "the name is the ordset key");

struct stream_producer *stream_producer_at(const void *item) {
    struct stream_producer *p;
    memcpy(&p, item, sizeof(struct stream_producer *));
    return p;
}

struct stream_iid *stream_iid_at(const void *item) {
    struct stream_iid *iid;
    memcpy(&iid, item, sizeof(struct stream_iid *));
    return iid;
}

static void *counted_alloc(struct stream *s, size_t bytes) {
    void *block = mem_zalloc(bytes);
    s->bytes += mem_usable(block);
    cow_note_new(&s->cow, block);
    return block;
}

static void counted_free(struct stream *s, void *block) {
    s->bytes -= mem_usable(block);
    cow_free(&s->cow, block);
}

static struct stream_idmp *get_idmp(struct stream *s) {
    if (s->idmp == NULL) {
        s->idmp = counted_alloc(s, sizeof(*s->idmp));
        s->idmp->duration_s = STREAM_IDMP_DURATION_S;
        s->idmp->max_size = STREAM_IDMP_MAX_SIZE;
        s->idmp->due_ms = s->idmp->next_due_ms = IDMP_LATEST_MS;
        ordset_init(&s->idmp->producers, &stream_named_type, &s->bytes);
        ordset_use_cow(&s->idmp->producers, &s->cow);
    }
    cow_preserve(&s->cow, s->idmp);
    return s->idmp;
}

/* ---- producers and iids ---- */

static struct stream_producer *find_producer(const struct stream *s, struct bytes name) {
    void *item = s->idmp == NULL ? NULL : ordset_find(&s->idmp->producers, &name);
    return item == NULL ? NULL : stream_producer_at(item);
}

static struct stream_producer *add_producer(struct stream *s, struct bytes name) {
    struct stream_producer *p = counted_alloc(s, sizeof(*p) + name.len);
    if (name.len > 0)
        memcpy(p->name_text, name.ptr, name.len);
    p->name = bytes_of(p->name_text, name.len);
    ordset_init(&p->iids, &stream_named_type, &s->bytes);
    ordset_use_cow(&p->iids, &s->cow);
    link_init_head(&p->oldest);
    ordset_add(&s->idmp->producers, &p->name, &p);
    return p;
}

/* Preserves a producer, and the iid that holds one node of its list, for a snapshot or a rollback (core/ds/cow.h). Call
 * it before changing them. `link` may be the list's head. */
static void preserve(struct stream *s, const struct stream_producer *p, const struct link *link) {
    cow_preserve(&s->cow, p);
    if (link != &p->oldest)
        cow_preserve(&s->cow, CONTAINER_OF(link, const struct stream_iid, link));
}

static void add_iid(struct stream *s, struct stream_producer *p, struct bytes name, struct stream_id id) {
    struct stream_iid *iid = counted_alloc(s, sizeof(*iid) + name.len);
    if (name.len > 0)
        memcpy(iid->name_text, name.ptr, name.len);
    iid->name = bytes_of(iid->name_text, name.len);
    iid->id = id;
    preserve(s, p, p->oldest.prev);
    ordset_add(&p->iids, &iid->name, &iid);
    link_push_back(&p->oldest, &iid->link); /* I1 */
    s->idmp->iids_count++;
}

static void remove_iid(struct stream *s, struct stream_producer *p, struct stream_iid *iid) {
    preserve(s, p, iid->link.prev);
    preserve(s, p, &iid->link);
    preserve(s, p, iid->link.next);
    link_remove(&iid->link);
    ordset_remove(&p->iids, &iid->name, NULL); /* I1 */
    counted_free(s, iid);
    s->idmp->iids_count--;
}

static void remove_oldest(struct stream *s, struct stream_producer *p) {
    remove_iid(s, p, LINK_FIRST(struct stream_iid, &p->oldest, link));
}

static void remove_producer(struct stream *s, struct stream_producer *p) {
    if (s->idmp->swept == p)
        s->idmp->swept = NULL;
    ordset_remove(&s->idmp->producers, &p->name, NULL);
    counted_free(s, p);
}

/* Drops the producer's expired iids. Returns true if none remained and the producer was freed. */
static bool expire_iids(struct stream *s, struct stream_producer *p, int64_t now_ms) {
    const struct stream_iid *iid;
    while ((iid = LINK_FIRST(struct stream_iid, &p->oldest, link)) != NULL) {
        uint64_t limit_ms = (uint64_t)s->idmp->duration_s * MS_PER_S;
        if (iid->id.ms >= (uint64_t)now_ms || (uint64_t)now_ms - iid->id.ms <= limit_ms)
            return false;
        remove_oldest(s, p);
    }
    remove_producer(s, p); /* I2 */
    return true;
}

/* The first time at which an iid from `ms` has expired. */
static int64_t expiry_of(const struct stream_idmp *idmp, uint64_t ms) {
    return (int64_t)MIN_OF(ms, (uint64_t)IDMP_LATEST_MS) + idmp->duration_s * MS_PER_S + 1;
}

/* Expires the iids of one more producer, taking the producers in rotation. */
static void sweep(struct stream *s, int64_t now_ms) {
    struct stream_idmp *idmp = s->idmp;
    struct ordset_iter pos;
    void *item = ordset_first(&idmp->producers);
    if (idmp->swept != NULL && ordset_seek_ge(&idmp->producers, &idmp->swept->name, &pos) != NULL)
        item = ordset_next(&pos);
    bool is_last = item == NULL || item == ordset_last(&idmp->producers);
    struct stream_producer *p = item != NULL ? stream_producer_at(item) : NULL;
    if (p != NULL && !expire_iids(s, p, now_ms)) {
        const struct stream_iid *oldest = CONTAINER_OF(p->oldest.next, struct stream_iid, link); /* I2 */
        idmp->next_due_ms = MIN_OF(idmp->next_due_ms, expiry_of(idmp, oldest->id.ms));
        idmp->swept = p;
    }
    if (is_last) {
        idmp->due_ms = MAX_OF(idmp->next_due_ms, now_ms + SWEEP_INTERVAL_MS);
        idmp->next_due_ms = IDMP_LATEST_MS;
        idmp->swept = NULL;
    }
}

uint8_t stream_idmp_encoding(const struct stream *s) {
    return s->idmp != NULL && s->idmp->iids_count != 0 ? VALUE_ENCODING_TTL : STREAM_ENCODING;
}

int64_t stream_idmp_due_ms(const void *object, [[maybe_unused]] uint8_t encoding) {
    const struct stream *s = object;
    return s->idmp != NULL ? s->idmp->due_ms : VALUE_NEVER_DUE;
}

uint8_t stream_idmp_drop_expired(void *object, int64_t now_ms) {
    struct stream *s = object;
    cow_preserve(&s->cow, s->idmp);
    sweep(s, now_ms);
    return stream_idmp_encoding(s);
}

/* ---- messages ---- */

bool stream_idmp_find(struct stream *s, struct bytes producer, struct bytes name, int64_t now_ms,
                      struct stream_id *id_out) {
    struct stream_producer *p = find_producer(s, producer);
    *id_out = STREAM_ID_MIN;
    cow_preserve(&s->cow, s->idmp);
    if (p == NULL || expire_iids(s, p, now_ms))
        return false;
    void *item = ordset_find(&p->iids, &name);
    if (item == NULL)
        return false;
    *id_out = stream_iid_at(item)->id;
    return true;
}

void stream_idmp_put(struct stream *s, struct bytes producer, struct bytes name, struct stream_id id,
                     int64_t now_ms) {
    struct stream_idmp *idmp = get_idmp(s);
    sweep(s, now_ms);
    struct stream_producer *p = find_producer(s, producer);
    if (p == NULL)
        p = add_producer(s, producer);
    void *known = ordset_find(&p->iids, &name);
    if (known != NULL)
        remove_iid(s, p, stream_iid_at(known));
    add_iid(s, p, name, id);
    int64_t due_ms = expiry_of(idmp, MAX_OF(id.ms, (uint64_t)now_ms));
    idmp->due_ms = MIN_OF(idmp->due_ms, due_ms);
    idmp->next_due_ms = MIN_OF(idmp->next_due_ms, due_ms);
    idmp->iids_added++;
    while (p->iids.count > idmp->max_size) /* I3 */
        remove_oldest(s, p);
}

void stream_idmp_configure(struct stream *s, int64_t duration_s, uint64_t max_size) {
    struct stream_idmp before = *get_idmp(s);
    if (before.duration_s == duration_s && before.max_size == max_size)
        return;
    bool is_freed = stream_idmp_free_step(s, BUDGET_UNLIMITED);
    must(is_freed);
    struct stream_idmp *idmp = get_idmp(s);
    idmp->duration_s = duration_s;
    idmp->max_size = max_size;
    idmp->iids_added = before.iids_added;
    idmp->duplicates = before.duplicates;
}

/* ---- lifecycle ---- */

bool stream_idmp_free_step(struct stream *s, struct budget *budget) {
    if (s->idmp == NULL)
        return true;
    while (s->idmp->producers.count > 0) {
        struct stream_producer *p = stream_producer_at(ordset_last(&s->idmp->producers));
        for (; budget_has_left(budget) && !link_is_empty(&p->oldest);
             budget_charge(budget, BUDGET_BLOCK_WORK))
            remove_oldest(s, p);
        if (!budget_has_left(budget))
            return false;
        remove_producer(s, p);
        budget_charge(budget, BUDGET_BLOCK_WORK);
    }
    counted_free(s, s->idmp);
    s->idmp = NULL;
    return true;
}

void stream_idmp_dup(const struct stream *from, struct stream *to) {
    struct ordset_iter pos;
    if (from->idmp == NULL)
        return;
    struct stream_idmp *idmp = get_idmp(to);
    idmp->duration_s = from->idmp->duration_s;
    idmp->due_ms = from->idmp->due_ms;
    idmp->max_size = from->idmp->max_size;
    idmp->iids_added = from->idmp->iids_added;
    idmp->duplicates = from->idmp->duplicates;
    for (void *item = ordset_seek_first(&from->idmp->producers, &pos); item != NULL;
         item = ordset_next(&pos)) {
        const struct stream_producer *p = stream_producer_at(item);
        struct stream_producer *copy = add_producer(to, p->name);
        LINK_FOR_EACH (const struct stream_iid, iid, &p->oldest, link)
            add_iid(to, copy, iid->name, iid->id);
    }
}

size_t stream_idmp_check(const struct stream *s) {
    struct ordset_iter pos;
    uint64_t count = 0;
    if (s->idmp == NULL)
        return 0;
    size_t bytes = mem_usable(s->idmp) + ordset_check(&s->idmp->producers);
    for (void *item = ordset_seek_first(&s->idmp->producers, &pos); item != NULL; item = ordset_next(&pos)) {
        const struct stream_producer *p = stream_producer_at(item);
        size_t listed = 0;
        bytes += mem_usable(p) + ordset_check(&p->iids);
        must(p->iids.count > 0);                  /* I2 */
        must(p->iids.count <= s->idmp->max_size); /* I3 */
        LINK_FOR_EACH (const struct stream_iid, iid, &p->oldest, link) {
            must(ordset_find(&p->iids, &iid->name) != NULL); /* I1 */
            bytes += mem_usable(iid);
            listed++;
        }
        must(listed == p->iids.count); /* I1 */
        count += listed;
    }
    must(count == s->idmp->iids_count); /* I1 */
    return bytes;
}
