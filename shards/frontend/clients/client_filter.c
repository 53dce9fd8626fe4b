/* client_filter.c: parses and applies the filters of CLIENT LIST and CLIENT KILL.
 *
 * A filter is a set of conditions, all of which a connection must meet. `CLIENT KILL USER alice NOT-DB 0` has two. The
 * table `kinds` has a parser and a test for each kind of condition, and NOT- before a name inverts the test.
 *
 * A condition that is given twice keeps its last value, except that IDs add up as in Valkey. CLIENT KILL ID is Redis's,
 * and keeps the last list. Errors have the texts of Redis where Redis has the condition. */
#include "shards/frontend/clients/client_filter.h"

#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/command/command_id.h"
#include "core/exec/exec.h"
#include "net/conn_describe.h"

#include <stdlib.h>

struct condition {
    struct bytes text;  /* the argument */
    int64_t number;     /* the parsed argument; for SKIPME, the client ID to skip or 0 */
    const int64_t *ids; /* for ID: sorted and distinct */
    size_t id_count;
};

struct parser {
    struct exec *x;
    int at;             /* index of the value in argv; a parser of several values leaves it at the last */
    const char *name;   /* of the condition, in upper case */
    const char *prefix; /* "NOT-" or "" */
    int64_t *ids;       /* room for one ID per argument, for ID and then for NOT-ID */
};

enum { TYPE_PRIMARY = CONFIG_CLASS_COUNT }; /* TYPE MASTER, which is not a client class */

/* ---- values; a function that returns false has replied ---- */

static bool is_kill(const struct exec *x) {
    return x->command->id == COMMAND_CLIENT_KILL;
}

static int compare_ids(const void *left, const void *right) {
    int64_t a = *(const int64_t *)left, b = *(const int64_t *)right;
    return (a > b) - (a < b);
}

/* Sorts the IDs and drops repeated ones. Returns how many remain. */
static size_t sort_ids(int64_t *ids, size_t count) {
    size_t kept = 0;
    qsort(ids, count, sizeof *ids, compare_ids);
    for (size_t i = 0; i < count; i++)
        if (kept == 0 || ids[i] != ids[kept - 1])
            ids[kept++] = ids[i];
    return kept;
}

static bool parse_ids(struct parser *p, struct condition *c) {
    bool must_be_positive = is_kill(p->x) || p->prefix[0];
    bool is_valid = true;
    int64_t id;
    int first = p->at;
    int64_t *ids = p->ids + (p->prefix[0] ? p->x->argc : 0);
    if (is_kill(p->x) && !p->prefix[0])
        c->id_count = 0;
    for (; p->at < p->x->argc && num_parse_int(p->x->argv[p->at], &id); p->at++) {
        is_valid &= id > 0 || !must_be_positive;
        ids[c->id_count++] = id;
    }
    c->ids = ids;
    /* In Redis, nothing may follow the IDs of CLIENT LIST, so a single word after them is reported as an invalid ID. */
    is_valid &= p->at != first && (must_be_positive || p->at != p->x->argc - 1);
    p->at--;
    if (!is_valid)
        resp_errorf(p->x->out,
                    must_be_positive ? "ERR client-id should be greater than 0" : "ERR Invalid client ID");
    return is_valid;
}

static bool parse_type(struct parser *p, struct condition *c) {
    enum config_client_class client_class;
    bool is_class = conn_class_from_name(c->text, &client_class);
    c->number = is_class ? (int64_t)client_class : TYPE_PRIMARY;
    if (is_class || bytes_is_word(c->text, "master") || bytes_is_word(c->text, "primary"))
        return true;
    resp_errorf(p->x->out, "ERR Unknown client type '%.*s'", (int)c->text.len, c->text.ptr);
    return false;
}

static bool parse_user(struct parser *p, struct condition *c) {
    if (acl_users_find(p->x->conn->host->users, c->text))
        return true;
    resp_errorf(p->x->out, "ERR No such user '%.*s'", (int)c->text.len, c->text.ptr);
    return false;
}

static bool parse_seconds(struct parser *p, struct condition *c) {
    bool is_number = num_parse_int(c->text, &c->number);
    if (is_number && c->number > 0)
        return true;
    resp_errorf(p->x->out, "ERR %s %s", strcmp(p->name, "IDLE") == 0 ? "idle" : "maxage",
                is_number ? "should be greater than 0" : "is not an integer or out of range");
    return false;
}

static bool parse_db(struct parser *p, struct condition *c) {
    if (!num_parse_int(c->text, &c->number))
        resp_errorf(p->x->out, "ERR %sDB is not an integer or out of range", p->prefix);
    else if (c->number < 0 || c->number >= p->x->engine->db_count)
        resp_errorf(p->x->out, "ERR %sDB number should be between 0 and %d", p->prefix,
                    p->x->engine->db_count - 1);
    else
        return true;
    return false;
}

static bool has_letters(struct bytes set, struct bytes letters) {
    for (size_t i = 0; i < letters.len; i++)
        if (!memchr(set.ptr, letters.ptr[i], set.len))
            return false;
    return true;
}

static bool parse_letters(struct parser *p, struct condition *c) {
    bool is_capa = strcmp(p->name, "CAPA") == 0;
    if (has_letters(bytes_cstr(is_capa ? "r" : "OSMPxbtRBdcuAUreTIiEN"), c->text))
        return true;
    resp_errorf(p->x->out, "ERR Unknown %s found in the %s%s filter: %.*s", is_capa ? "capa" : "flags",
                p->prefix, p->prefix[0] ? p->name : "provided", (int)c->text.len, c->text.ptr);
    return false;
}

static bool parse_skipme(struct parser *p, struct condition *c) {
    c->number = bytes_is_word(c->text, "yes") ? (int64_t)p->x->conn->id : 0;
    if (c->number != 0 || bytes_is_word(c->text, "no"))
        return true;
    resp_err(p->x->out, REPLY_ERR_SYNTAX);
    return false;
}

/* ---- tests ---- */

/* True if the condition's argument equals the C string `text`, which may be NULL. The loop stops at the first
 * difference instead of calling strlen, because the string is rarely in the CPU cache. */
static bool has_text(const struct condition *c, const char *text) {
    if (text == NULL)
        return false;
    size_t i = 0;
    while (i < c->text.len && text[i] != '\0' && text[i] == c->text.ptr[i])
        i++;
    return i == c->text.len && text[i] == '\0';
}

static bool has_addr(const struct condition *c, const struct conn *conn) {
    return has_text(c, conn->addr);
}

static bool has_laddr(const struct condition *c, const struct conn *conn) {
    return has_text(c, conn->laddr);
}

static bool has_name(const struct condition *c, const struct conn *conn) {
    return has_text(c, conn->labels.name);
}

static bool has_lib_name(const struct condition *c, const struct conn *conn) {
    return has_text(c, conn->labels.lib_name);
}

static bool has_lib_ver(const struct condition *c, const struct conn *conn) {
    return has_text(c, conn->labels.lib_ver);
}

static bool has_user(const struct condition *c, const struct conn *conn) {
    return conn->user && has_text(c, conn->user->name);
}

static bool has_ip(const struct condition *c, const struct conn *conn) {
    const char *colon = strrchr(conn->addr, ':');
    size_t bracket = conn->addr[0] == '[';
    return colon &&
           bytes_equal(c->text, bytes_of(conn->addr + bracket, (size_t)(colon - conn->addr) - 2 * bracket));
}

static bool has_id(const struct condition *c, const struct conn *conn) {
    int64_t id = (int64_t)conn->id;
    return bsearch(&id, c->ids, c->id_count, sizeof id, compare_ids) != NULL;
}

static bool has_type(const struct condition *c, const struct conn *conn) {
    return c->number == (conn->is_primary ? TYPE_PRIMARY : conn->client_class);
}

static bool has_db(const struct condition *c, const struct conn *conn) {
    return c->number == conn->db;
}

static bool has_flags(const struct condition *c, const struct conn *conn) {
    struct buf flags = {0};
    conn_describe_flags(conn, &flags);
    bool has_all = has_letters(buf_bytes(&flags), c->text);
    buf_deinit(&flags);
    return has_all;
}

static bool has_capa(const struct condition *c, const struct conn *conn) {
    return c->text.len == 0 || conn->options.follows_redirects;
}

static bool is_old(const struct condition *c, const struct conn *conn) {
    return (conn->host->now_ms - conn->activity.created_ms) / MS_PER_S >= c->number;
}

static bool is_idle(const struct condition *c, const struct conn *conn) {
    return (conn->host->now_ms - conn->activity.last_ms) / MS_PER_S >= c->number;
}

static bool is_not_skipped(const struct condition *c, const struct conn *conn) {
    return (uint64_t)c->number != conn->id;
}

/* ---- filters ---- */

enum { KIND_ADDR, KIND_ID, KIND_SKIPME };

/* The kinds of condition. They are tested in this order, so the most selective come first. */
static const struct {
    const char *name;
    bool (*parse)(struct parser *p, struct condition *c); /* NULL: any text */
    bool (*test)(const struct condition *c, const struct conn *conn);
    bool has_negation;
} kinds[] = {
    [KIND_ADDR] = {"ADDR", NULL, has_addr, true},
    [KIND_ID] = {"ID", parse_ids, has_id, true},
    [KIND_SKIPME] = {"SKIPME", parse_skipme, is_not_skipped, false},
    {"LADDR", NULL, has_laddr, true},
    {"TYPE", parse_type, has_type, true},
    {"USER", parse_user, has_user, true},
    {"MAXAGE", parse_seconds, is_old, false},
    {"IDLE", parse_seconds, is_idle, false},
    {"NAME", NULL, has_name, true},
    {"LIB-NAME", NULL, has_lib_name, true},
    {"LIB-VER", NULL, has_lib_ver, true},
    {"IP", NULL, has_ip, true},
    {"DB", parse_db, has_db, true},
    {"FLAGS", parse_letters, has_flags, true},
    {"CAPA", parse_letters, has_capa, true},
};

struct client_filter {
    uint32_t given; /* bit 2 * kind + is_negated is set for each condition in use */
    struct condition conditions[COUNT_OF(kinds)][2]; /* indexed by kind and is_negated */
    int64_t ids[];                                   /* parser.ids; copies of the texts follow */
};

static struct condition *add_condition(struct client_filter *filter, size_t kind, bool is_negated,
                                       struct bytes text) {
    filter->given |= UINT32_C(1) << (2 * kind + is_negated);
    filter->conditions[kind][is_negated].text = text;
    return &filter->conditions[kind][is_negated];
}

static bool parse_condition(struct parser *p, struct client_filter *filter) {
    struct bytes word = p->x->argv[p->at++];
    bool is_negated = word.len > 4 && bytes_is_word(bytes_of(word.ptr, 4), "not-");
    if (is_negated)
        word = bytes_of(word.ptr + 4, word.len - 4);
    for (size_t k = 0; k < COUNT_OF(kinds) && p->at < p->x->argc; k++) {
        if (!bytes_equal_nocase(word, bytes_cstr(kinds[k].name)) || (is_negated && !kinds[k].has_negation))
            continue;
        struct condition *c = add_condition(filter, k, is_negated, p->x->argv[p->at]);
        p->name = kinds[k].name;
        p->prefix = is_negated ? "NOT-" : "";
        return !kinds[k].parse || kinds[k].parse(p, c);
    }
    resp_err(p->x->out, REPLY_ERR_SYNTAX);
    return false;
}

/* Copies the arguments of all conditions to `to`, so that the filter no longer points into the command. */
static void copy_texts(struct client_filter *filter, char *to) {
    for (size_t i = 0; i < 2 * COUNT_OF(kinds); i++) {
        struct bytes *text = &filter->conditions[i / 2][i % 2].text;
        if (text->len)
            memcpy(to, text->ptr, text->len);
        text->ptr = to;
        to += text->len;
    }
}

struct client_filter *client_filter_parse(struct exec *x) {
    size_t bytes = sizeof(struct client_filter);
    for (int i = 0; i < x->argc; i++)
        bytes += 2 * sizeof(int64_t) + x->argv[i].len;
    struct client_filter *filter = mem_zalloc_uncounted(bytes);
    struct parser p = {.x = x, .at = 2, .ids = filter->ids};
    if (is_kill(x) && x->argc == 3) /* the old form: CLIENT KILL ip:port */
        add_condition(filter, KIND_ADDR, false, x->argv[p.at++]);
    else if (is_kill(x))
        add_condition(filter, KIND_SKIPME, false, BYTES_NONE)->number = (int64_t)x->conn->id;
    for (; p.at < x->argc; p.at++) {
        if (!parse_condition(&p, filter)) {
            mem_free(filter);
            return NULL;
        }
    }
    for (size_t is_negated = 0; is_negated < 2; is_negated++) {
        struct condition *c = &filter->conditions[KIND_ID][is_negated];
        c->id_count = sort_ids(filter->ids + is_negated * (size_t)x->argc, c->id_count);
    }
    copy_texts(filter, (char *)(filter->ids + 2 * (size_t)x->argc));
    return filter;
}

size_t client_filter_ids(const struct client_filter *filter, const int64_t **ids_out) {
    *ids_out = filter->conditions[KIND_ID][0].ids;
    return filter->conditions[KIND_ID][0].id_count;
}

bool client_filter_matches(const struct client_filter *filter, const struct conn *conn) {
    static_assert(2 * COUNT_OF(kinds) <= 32, "a bit for each condition");
    for (uint32_t left = filter->given; left != 0; left &= left - 1) {
        unsigned bit = (unsigned)__builtin_ctz(left);
        bool is_negated = bit % 2 == 1;
        if (kinds[bit / 2].test(&filter->conditions[bit / 2][is_negated], conn) == is_negated)
            return false;
    }
    return true;
}
