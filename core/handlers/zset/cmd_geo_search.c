/* cmd_geo_search.c: GEOSEARCH, GEOSEARCHSTORE and the older GEORADIUS family, which share one implementation.
 *
 * A member's score is the geohash of its position, so the members in one geohash cell have a contiguous range of
 * scores. A search covers its shape with a few cells (geohash_cover), reads those ranges, and keeps the members that
 * really lie inside the shape. It then sorts them by distance, applies COUNT, and replies or stores.
 *
 * As in Valkey, the edges of a polygon never cross the antimeridian. */
#include "core/handlers/zset/cmd_geo.h"

#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"

#include <stdlib.h>

/* Describes one command variant. */
struct geo_variant {
    enum { GEO_SEARCH, GEO_RADIUS, GEO_RADIUS_BY_MEMBER } kind;
    int key_at;     /* argv index of the source key */
    int options_at; /* argv index of the first option */
    bool may_store; /* accepts STORE key and STOREDIST key (GEORADIUS) */
    bool is_store;  /* GEOSEARCHSTORE: argv[1] is the destination */
};

enum geo_order { GEO_UNSORTED, GEO_ASC, GEO_DESC };

/* Parsed arguments. */
struct geo_query {
    const struct geo_variant *variant;
    struct zset *z; /* NULL: no such key */
    struct geohash_shape shape;
    struct geohash_point *vertices; /* BYPOLYGON; owned */
    double metres;                  /* metres per unit */
    bool has_centre_coords;
    bool has_centre_member;
    bool has_circle;
    bool has_box;
    bool with_dist;
    bool with_hash;
    bool with_coord;
    bool is_any;
    bool is_dist_stored; /* STOREDIST */
    enum geo_order order;
    int64_t count; /* 0: all */
    int store_at;  /* argv index of the destination; 0: none */
};

/* One search result. */
struct geo_point {
    struct geohash_point coords;
    double distance; /* metres */
    double score;
    size_t name_at; /* offset in geo_list.names */
    size_t name_len;
    size_t number; /* discovery order, used to break ties */
};

struct geo_list {
    struct DYNARRAY(struct geo_point) points;
    struct buf names;
    bool has_edge_points; /* some come from cells that Redis does not search */
};

/* ---- arguments ---- */

static bool read_member(struct exec *x, int i, struct geo_query *q) {
    struct zset_pos pos = zset_lookup(q->z, x->argv[i]);
    if (!pos.is_found) {
        resp_error(x->out, BYTES_LIT("ERR could not decode requested zset member"));
        return false;
    }
    q->shape.centre = cmd_geo_decode(pos.score);
    return true;
}

/* Parses a length; `not_numeric` names it in the error reply. The caller rejects negative values. */
static bool read_length(struct exec *x, int i, const char *not_numeric, double *value_out) {
    *value_out = 0;
    if (num_parse_double(x->argv[i], value_out))
        return true;
    resp_errorf(x->out, "ERR need numeric %s", not_numeric);
    return false;
}

static bool read_radius(struct exec *x, int i, struct geo_query *q) {
    if (!read_length(x, i, "radius", &q->shape.radius))
        return false;
    if (q->shape.radius < 0) {
        resp_error(x->out, BYTES_LIT("ERR radius cannot be negative"));
        return false;
    }
    q->shape.is_box = false;
    return cmd_geo_arg_unit(x, i + 1, &q->metres);
}

static bool read_box(struct exec *x, int i, struct geo_query *q) {
    if (!read_length(x, i, "width", &q->shape.width) || !read_length(x, i + 1, "height", &q->shape.height))
        return false;
    if (q->shape.width < 0 || q->shape.height < 0) {
        resp_error(x->out, BYTES_LIT("ERR height or width cannot be negative"));
        return false;
    }
    q->shape.is_box = true;
    return cmd_geo_arg_unit(x, i + 2, &q->metres);
}

/* BYPOLYGON count longitude latitude ..., with the count at argv[i]. Valkey has it, Redis does not. */
static bool read_polygon(struct exec *x, int i, struct geo_query *q) {
    int64_t count;
    if (!num_parse_int(x->argv[i], &count)) {
        resp_error(x->out, BYTES_LIT("ERR invalid number of vertices"));
        return false;
    }
    if (count < 3 || count > (x->argc - i - 1) / 2) {
        resp_error(x->out, BYTES_LIT("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices"));
        return false;
    }
    q->vertices = mem_realloc(q->vertices, (size_t)count * sizeof *q->vertices);
    for (int n = 0; n < count; n++)
        if (!cmd_geo_arg_coords(x, i + 1 + 2 * n, &q->vertices[n]))
            return false;
    q->shape = geohash_polygon(q->vertices, (size_t)count);
    return true;
}

static bool read_count(struct exec *x, int i, struct geo_query *q) {
    if (!cmd_arg_int(x, i, &q->count))
        return false;
    if (q->count > 0)
        return true;
    resp_error(x->out, BYTES_LIT("ERR COUNT must be > 0"));
    return false;
}

/* Parses an option that takes no value. Returns false if `arg` is not one. */
static bool read_flag(struct bytes arg, struct geo_query *q) {
    if (bytes_is_word(arg, "withdist"))
        q->with_dist = true;
    else if (bytes_is_word(arg, "withhash"))
        q->with_hash = true;
    else if (bytes_is_word(arg, "withcoord"))
        q->with_coord = true;
    else if (bytes_is_word(arg, "any"))
        q->is_any = true;
    else if (bytes_is_word(arg, "asc"))
        q->order = GEO_ASC;
    else if (bytes_is_word(arg, "desc"))
        q->order = GEO_DESC;
    else if (q->variant->is_store && bytes_is_word(arg, "storedist"))
        q->is_dist_stored = true;
    else
        return false;
    return true;
}

/* Parses a FROM... or BY... option of GEOSEARCH at argv[i]. Returns the number of arguments consumed, 0 for any
 * other option, or -1 after replying with an error. */
static int read_shape(struct exec *x, int i, struct geo_query *q) {
    struct bytes arg = x->argv[i];
    int left = x->argc - i - 1;
    bool has_other_shape = q->has_centre_member || q->has_centre_coords || q->has_circle || q->has_box;
    if (left >= 2 && !has_other_shape && bytes_is_word(arg, "bypolygon"))
        return read_polygon(x, i + 1, q) ? 2 + 2 * (int)q->shape.vertex_count : -1;
    if (q->vertices != NULL)
        return 0;
    if (left >= 1 && !q->has_centre_coords && bytes_is_word(arg, "frommember")) {
        q->has_centre_member = true;
        return q->z == NULL || read_member(x, i + 1, q) ? 2 : -1;
    }
    if (left >= 2 && !q->has_centre_member && bytes_is_word(arg, "fromlonlat")) {
        q->has_centre_coords = true;
        return cmd_geo_arg_coords(x, i + 1, &q->shape.centre) ? 3 : -1;
    }
    if (left >= 2 && !q->has_box && bytes_is_word(arg, "byradius")) {
        q->has_circle = true;
        return read_radius(x, i + 1, q) ? 3 : -1;
    }
    if (left >= 3 && !q->has_circle && bytes_is_word(arg, "bybox")) {
        q->has_box = true;
        return read_box(x, i + 1, q) ? 4 : -1;
    }
    return 0;
}

/* Returns false after replying with an error. */
static bool read_search_options(struct exec *x, struct geo_query *q) {
    for (int i = q->variant->options_at; i < x->argc;) {
        struct bytes arg = x->argv[i];
        bool has_value = i + 1 < x->argc;
        int used = 0;
        if (read_flag(arg, q)) {
            used = 1;
        } else if (has_value && bytes_is_word(arg, "count")) {
            used = read_count(x, i + 1, q) ? 2 : -1;
        } else if (has_value && q->variant->may_store &&
                   (bytes_is_word(arg, "store") || bytes_is_word(arg, "storedist"))) {
            q->store_at = i + 1;
            q->is_dist_stored = arg.len > 5;
            used = 2;
        } else if (q->variant->kind == GEO_SEARCH) {
            used = read_shape(x, i, q);
        }
        if (used == 0)
            resp_err(x->out, REPLY_ERR_SYNTAX);
        if (used <= 0)
            return false;
        i += used;
    }
    return true;
}

/* Checks for missing and conflicting options. Returns false after replying with an error. */
static bool check_options(struct exec *x, const struct geo_query *q) {
    bool is_search = q->variant->kind == GEO_SEARCH;
    bool needs_shape = is_search && q->vertices == NULL;
    int name_len = (int)x->argv[0].len;
    if (q->store_at != 0 && (q->with_dist || q->with_hash || q->with_coord))
        resp_errorf(x->out, "ERR %s is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
                    is_search ? "GEOSEARCHSTORE" : "STORE option in GEORADIUS");
    else if (needs_shape && !q->has_centre_member && !q->has_centre_coords)
        resp_errorf(x->out, "ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for %.*s", name_len,
                    x->argv[0].ptr);
    else if (needs_shape && !q->has_circle && !q->has_box)
        resp_errorf(x->out, "ERR exactly one of BYRADIUS and BYBOX can be specified for %.*s", name_len,
                    x->argv[0].ptr);
    else if (q->is_any && q->count == 0)
        resp_error(x->out, BYTES_LIT("ERR the ANY argument requires COUNT argument"));
    else
        return true;
    return false;
}

static bool read_query(struct exec *x, struct geo_query *q) {
    switch (q->variant->kind) {
    case GEO_SEARCH: q->store_at = q->variant->is_store ? 1 : 0; break;
    case GEO_RADIUS:
        if (!cmd_geo_arg_coords(x, 2, &q->shape.centre) || !read_radius(x, 4, q))
            return false;
        break;
    case GEO_RADIUS_BY_MEMBER:
        if (q->z != NULL && (!read_member(x, 2, q) || !read_radius(x, 3, q)))
            return false;
        break;
    }
    return read_search_options(x, q) && check_options(x, q);
}

/* ---- searching ---- */

enum { VERTEX_WORK = 3 }; /* estimated nanoseconds to test a point against one edge of a polygon */

static void list_add(struct geo_list *list, struct geo_point *point, struct bytes name) {
    point->name_at = list->names.len;
    point->name_len = name.len;
    point->number = list->points.count;
    buf_put_bytes(&list->names, name);
    DYNARRAY_PUSH(&list->points, *point);
}

/* Collects up to `max` members that lie inside the shape. Ends early if the command must stop. A replayed command
 * stored what it found without the edges of the grid, so it finds no more. */
static void search(struct exec *x, const struct geo_query *q, size_t max, struct geo_list *list) {
    struct geohash_range ranges[GEOHASH_RANGES_MAX];
    struct geohash_shape shape = q->shape; /* in metres */
    shape.radius *= q->metres;
    shape.width *= q->metres;
    shape.height *= q->metres;
    unsigned edge_count, usual_count = geohash_cover(&shape, ranges, &edge_count);
    usual_count -= edge_count;
    unsigned count = usual_count + (exec_is_replay(x) ? 0 : edge_count);
    for (unsigned i = 0; i < count && list->points.count < max; i++) {
        struct rank_probe from = {.side = RANK_BEFORE_SCORE, .score = (double)ranges[i].from};
        struct zset_iter it;
        zset_iter_begin(&it, q->z, zset_find(q->z, &from), false);
        while (list->points.count < max && zset_iter_next(&it) && it.score < (double)ranges[i].to) {
            if (!exec_spend(x, CMD_ELEMENT_WORK + VERTEX_WORK * (int64_t)shape.vertex_count))
                return;
            struct geo_point point = {.coords = cmd_geo_decode(it.score), .score = it.score};
            if (!geohash_is_inside(&shape, point.coords, &point.distance))
                continue;
            list_add(list, &point, it.name);
            list->has_edge_points |= i >= usual_count;
        }
    }
}

static int compare_ascending(const void *a, const void *b) {
    const struct geo_point *left = a;
    const struct geo_point *right = b;
    if (left->distance != right->distance)
        return left->distance < right->distance ? -1 : 1;
    return left->number < right->number ? -1 : 1;
}

static int compare_descending(const void *a, const void *b) {
    const struct geo_point *left = a;
    const struct geo_point *right = b;
    if (left->distance != right->distance)
        return left->distance > right->distance ? -1 : 1;
    return left->number < right->number ? -1 : 1;
}

static void reply_points(struct exec *x, const struct geo_query *q, const struct geo_list *list,
                         size_t count) {
    const struct geo_point *points = list->points.items;
    size_t extras = (size_t)q->with_dist + q->with_hash + q->with_coord;
    resp_array(x->out, count);
    for (size_t i = 0; i < count; i++) {
        if (extras > 0)
            resp_array(x->out, extras + 1);
        resp_bulk(x->out, bytes_of(list->names.ptr + points[i].name_at, points[i].name_len));
        if (q->with_dist)
            cmd_geo_reply_distance(x, points[i].distance / q->metres);
        if (q->with_hash)
            resp_int(x->out, (int64_t)points[i].score);
        if (q->with_coord)
            cmd_geo_reply_coords(x, points[i].coords);
    }
}

/* True if any replica would store the same members; see cmd_effect_store. That is not so if COUNT has chosen by the
 * unspecified order of the search: with ANY, or between equal distances. Nor is it with points at the edges. */
static bool is_reproducible(const struct geo_query *q, const struct geo_list *list, size_t count) {
    const struct geo_point *points = list->points.items;
    if (list->has_edge_points)
        return false;
    if (q->is_any)
        return count < (uint64_t)q->count;
    return count == list->points.count || points[count - 1].distance != points[count].distance;
}

static void store_points(struct exec *x, const struct geo_query *q, const struct geo_list *list,
                         size_t count) {
    const struct geo_point *points = list->points.items;
    struct zset_limits limits = cmd_zset_limits(x);
    struct zset result = zset_new(&limits, count, 0);
    bool ok = true;
    for (size_t i = 0; i < count && ok; i++) {
        struct bytes name = bytes_of(list->names.ptr + points[i].name_at, points[i].name_len);
        double score = q->is_dist_stored ? points[i].distance / q->metres : points[i].score;
        ok = zset_set(&result, &limits, &(struct zset_pos){.is_found = false}, name, score);
    }
    if (!ok) {
        zset_free(&result);
        cmd_reply_no_memory(x);
        return;
    }
    struct key_view target;
    key_open_write(x, x->argv[q->store_at], &target);
    const char *event = q->variant->kind == GEO_SEARCH ? "geosearchstore" : "georadiusstore";
    if (cmd_zset_store(&target, &result, event, is_reproducible(q, list, count)))
        *effect_dirty_counter(&target) += count > 0 ? count - 1 : 0;
}

static void run_geo_search(struct exec *x, const struct geo_variant *variant) {
    struct key_view kv;
    struct zset z;
    struct geo_query q = {.variant = variant, .metres = 1};
    enum cmd_zset_found found = cmd_zset_open_read(x, x->argv[variant->key_at], &kv, &z);
    if (found == CMD_ZSET_WRONGTYPE)
        return;
    q.z = found == CMD_ZSET_OPEN ? &z : NULL;
    if (!read_query(x, &q)) {
        mem_free(q.vertices);
        return;
    }
    struct geo_list list = {0};
    if (q.z != NULL)
        search(x, &q, q.is_any ? (size_t)q.count : SIZE_MAX, &list);
    if (q.count != 0 && q.order == GEO_UNSORTED && !q.is_any)
        q.order = GEO_ASC; /* COUNT without ANY returns the nearest */
    if (q.order != GEO_UNSORTED && list.points.count > 0)
        qsort(list.points.items, list.points.count, sizeof(struct geo_point),
              q.order == GEO_ASC ? compare_ascending : compare_descending);
    size_t count = q.count != 0 ? MIN_OF((size_t)q.count, list.points.count) : list.points.count;
    if (!exec_is_stopped(x))
        (q.store_at != 0 ? store_points : reply_points)(x, &q, &list, count);
    DYNARRAY_DEINIT(&list.points);
    buf_deinit(&list.names);
    mem_free(q.vertices);
}

/* GEOSEARCH key FROMMEMBER member | FROMLONLAT longitude latitude BYRADIUS radius unit | BYBOX width height unit
 * [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]
 * BYPOLYGON count longitude latitude ... replaces both FROM... and BY... */
void cmd_geosearch(struct exec *x) {
    run_geo_search(x, &(struct geo_variant){.kind = GEO_SEARCH, .key_at = 1, .options_at = 2});
}

/* GEOSEARCHSTORE destination source ... [STOREDIST] */
void cmd_geosearchstore(struct exec *x) {
    run_geo_search(x,
                   &(struct geo_variant){.kind = GEO_SEARCH, .key_at = 2, .options_at = 3, .is_store = true});
}

/* GEORADIUS key longitude latitude radius unit [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC]
 * [STORE key | STOREDIST key] */
void cmd_georadius(struct exec *x) {
    run_geo_search(
        x, &(struct geo_variant){.kind = GEO_RADIUS, .key_at = 1, .options_at = 6, .may_store = true});
}

/* GEORADIUS_RO: like GEORADIUS, without STORE and STOREDIST */
void cmd_georadius_ro(struct exec *x) {
    run_geo_search(x, &(struct geo_variant){.kind = GEO_RADIUS, .key_at = 1, .options_at = 6});
}

/* GEORADIUSBYMEMBER key member radius unit [options of GEORADIUS] */
void cmd_georadiusbymember(struct exec *x) {
    run_geo_search(x, &(struct geo_variant){
                          .kind = GEO_RADIUS_BY_MEMBER, .key_at = 1, .options_at = 5, .may_store = true});
}

/* GEORADIUSBYMEMBER_RO */
void cmd_georadiusbymember_ro(struct exec *x) {
    run_geo_search(x, &(struct geo_variant){.kind = GEO_RADIUS_BY_MEMBER, .key_at = 1, .options_at = 5});
}
