/* term_index.c: an inverted index from terms to keys.
 *
 * A *posting* records that one key has one term, and each term has a list of its postings. A *member* is an indexed
 * key: one block with all its postings and its name. Removing a key therefore needs neither a search of the lists nor
 * the key's old value.
 *
 *   I1  A term exists exactly while its list is not empty.
 *   I2  A list is in the order in which its keys were added, so a key that is removed and added again moves to the end.
 *       A paused walk can therefore continue at its next key if that key has not moved. Otherwise the walk starts
 *       again. */
#include "core/keyspace/term_index.h"

#include "core/base/link.h"
#include "core/base/mem.h"
#include "core/ds/hashtable.h"

struct term {
    struct hashtable_node node;
    struct link postings;
    size_t count;
};

struct posting {
    struct link link;
    struct term *term;
    const struct member *member;
};

/* One indexed key. The key's name follows the postings. */
struct member {
    struct hashtable_node node;
    uint64_t serial; /* distinguishes this member from an earlier one with the same key */
    uint32_t key_len;
    uint32_t count;
    struct posting postings[];
};

struct term_index {
    struct hashtable terms;
    struct hashtable members;
    size_t block_bytes;
    uint64_t last_serial;
};

static struct bytes key_of(const struct member *member) {
    return bytes_of(member->postings + member->count, member->key_len);
}

static struct term *find_term(const struct term_index *index, uint64_t hash) {
    struct hashtable_node *node = index != NULL ? hashtable_find(&index->terms, hash) : NULL;
    return node != NULL ? CONTAINER_OF(node, struct term, node) : NULL;
}

static struct member *find_member(const struct term_index *index, struct bytes key, uint64_t hash) {
    struct hashtable_node *node = index != NULL ? hashtable_find(&index->members, hash) : NULL;
    while (node != NULL && !bytes_equal(key_of(CONTAINER_OF(node, struct member, node)), key))
        node = hashtable_find_next(node);
    return node != NULL ? CONTAINER_OF(node, struct member, node) : NULL;
}

static void *add_block(struct term_index *index, struct hashtable *table, uint64_t hash, size_t bytes) {
    struct hashtable_node *node = mem_zalloc(bytes);
    node->hash = hash;
    hashtable_add(table, node);
    index->block_bytes += mem_usable(node);
    return node;
}

static void remove_block(struct term_index *index, struct hashtable *table, struct hashtable_node *node) {
    hashtable_remove(table, node);
    index->block_bytes -= mem_usable(node);
    mem_free(node);
}

static void add_posting(struct term_index *index, struct posting *posting, uint64_t hash) {
    struct term *term = find_term(index, hash);
    if (term == NULL) {
        term = add_block(index, &index->terms, hash, sizeof *term);
        link_init_head(&term->postings);
    }
    posting->term = term;
    link_push_back(&term->postings, &posting->link);
    term->count++;
}

static uint32_t count_terms(const struct entry *e) {
    const struct value_ops *ops = entry_payload(e) == ENTRY_OBJECT ? value_ops(entry_type(e)) : NULL;
    uint32_t count = 0;
    for (uint64_t hash; ops != NULL && ops->term != NULL && ops->term(entry_object(e), count, 0, &hash);)
        count++;
    return count;
}

static uint64_t get_term(const struct entry *e, size_t nth, uint64_t seed) {
    uint64_t hash;
    bool exists = value_ops(entry_type(e))->term(entry_object(e), nth, seed, &hash);
    must(exists);
    return hash;
}

void term_index_add(struct term_index **slot, const struct entry *e, uint64_t key_hash, uint64_t seed) {
    uint32_t count = count_terms(e);
    if (count == 0)
        return;
    struct term_index *index = *slot != NULL ? *slot : (*slot = mem_zalloc(sizeof *index));
    struct bytes key = entry_key(e);
    struct member *member = add_block(index, &index->members, key_hash,
                                      sizeof *member + count * sizeof(struct posting) + key.len);
    member->serial = ++index->last_serial;
    member->key_len = (uint32_t)key.len;
    member->count = count;
    (void)bytes_copy_short((char *)(member->postings + count), key);
    for (uint32_t i = 0; i < count; i++) {
        member->postings[i].member = member;
        add_posting(index, &member->postings[i], get_term(e, i, seed));
    }
}

void term_index_remove(struct term_index **slot, struct bytes key, uint64_t key_hash) {
    struct term_index *index = *slot;
    struct member *member = find_member(index, key, key_hash);
    if (member == NULL)
        return;
    for (struct posting *posting = member->postings; posting < member->postings + member->count; posting++) {
        link_remove(&posting->link);
        dcheck(link_is_empty(&posting->term->postings) == (posting->term->count == 1)); /* I1 */
        if (--posting->term->count == 0)                                                /* I1 */
            remove_block(index, &index->terms, &posting->term->node);
    }
    remove_block(index, &index->members, &member->node);
    if (index->members.count != 0)
        return;
    hashtable_deinit(&index->terms);
    hashtable_deinit(&index->members);
    mem_free(index);
    *slot = NULL;
}

size_t term_index_bytes(const struct term_index *index) {
    if (LIKELY(index == NULL))
        return 0;
    size_t bucket_count = index->terms.bucket_count + index->members.bucket_count;
    return sizeof *index + index->block_bytes + bucket_count * sizeof(struct hashtable_node *);
}

size_t term_index_key_count(const struct term_index *index) {
    return index != NULL ? index->members.count : 0;
}

size_t term_index_count(const struct term_index *index, uint64_t hash) {
    const struct term *term = find_term(index, hash);
    return term != NULL ? term->count : 0;
}

void term_index_reset_cursor(struct term_index_cursor *cursor) {
    buf_deinit(&cursor->key);
    *cursor = (struct term_index_cursor){0};
}

/* The posting at which a walk continues: that of the cursor's key if the key has not moved, otherwise the first
 * (I2). */
static const struct link *find_place(const struct term_index *index, const struct term *term,
                                     const struct term_index_cursor *cursor) {
    const struct member *member =
        cursor->serial != 0 ? find_member(index, buf_bytes(&cursor->key), cursor->key_hash) : NULL;
    for (uint32_t i = 0; member != NULL && member->serial == cursor->serial && i < member->count; i++)
        if (member->postings[i].term == term)
            return &member->postings[i].link;
    return term->postings.next;
}

bool term_index_walk(const struct term_index *index, uint64_t hash, struct term_index_cursor *cursor,
                     struct term_index_visitor visitor) {
    const struct term *term = find_term(index, hash);
    const struct link *link = term != NULL ? find_place(index, term, cursor) : NULL;
    const struct member *previous = NULL;
    term_index_reset_cursor(cursor);
    for (bool may_go_on = true; link != NULL && link != &term->postings; link = link->next) {
        const struct member *member = CONTAINER_OF(link, const struct posting, link)->member;
        if (member == previous) /* the key has the term several times */
            continue;
        if (!may_go_on) {
            buf_put_bytes(&cursor->key, key_of(member));
            cursor->key_hash = member->node.hash;
            cursor->serial = member->serial;
            return false;
        }
        may_go_on = visitor.visit(visitor.ctx, key_of(member), member->node.hash);
        previous = member;
    }
    return true;
}

bool term_index_check_entry(const struct term_index *index, const struct entry *e, uint64_t key_hash,
                            uint64_t seed) {
    const struct member *member = find_member(index, entry_key(e), key_hash);
    must((member != NULL ? member->count : 0) == count_terms(e));
    for (uint32_t i = 0; member != NULL && i < member->count; i++)
        must(member->postings[i].term->node.hash == get_term(e, i, seed));
    return member != NULL;
}
