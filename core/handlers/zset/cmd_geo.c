/* cmd_geo.c: GEOADD, GEODIST, GEOHASH and GEOPOS. A geo index is a sorted set whose scores are geohashes.
 *
 * GEOADD is rewritten to ZADD, and is executed and propagated as such. */
#include "core/handlers/zset/cmd_geo.h"

#include "core/base/num_fixed.h"
#include "core/command/command_id.h"

#include <math.h>

struct geohash_point cmd_geo_decode(double score) {
    return geohash_decode(score >= 0 && score < 0x1p63 ? (uint64_t)score : 0);
}

bool cmd_geo_arg_coords(struct exec *x, int i, struct geohash_point *coords_out) {
    *coords_out = (struct geohash_point){0, 0};
    if (!cmd_zset_arg_score(x, i, &coords_out->lon) || !cmd_zset_arg_score(x, i + 1, &coords_out->lat))
        return false;
    if (geohash_is_valid_point(*coords_out))
        return true;
    resp_errorf(x->out, "ERR invalid longitude,latitude pair %f,%f", coords_out->lon, coords_out->lat);
    return false;
}

bool cmd_geo_arg_unit(struct exec *x, int i, double *metres_out) {
    if (geohash_parse_unit(x->argv[i], metres_out))
        return true;
    resp_error(x->out, BYTES_LIT("ERR unsupported unit provided. please use M, KM, FT, MI"));
    return false;
}

void cmd_geo_reply_distance(struct exec *x, double distance) {
    char text[NUM_DOUBLE_TEXT_MAX];
    double rounded = distance < 1e14 ? (double)llrint(distance * 1e4) / 1e4 : distance;
    resp_bulk(x->out, bytes_of(text, num_fixed_format(text, (long double)rounded, 4)));
}

void cmd_geo_reply_coords(struct exec *x, struct geohash_point coords) {
    resp_array(x->out, 2);
    resp_double(x->out, coords.lon);
    resp_double(x->out, coords.lat);
}

/* ---- GEOADD ---- */

/* Builds the ZADD argv: the first `options` arguments, then score-member pairs. Returns false after replying with an
 * error. */
static bool build_zadd_argv(struct exec *x, int options, int point_count, struct bytes *argv,
                            char (*texts)[NUM_INT_TEXT_MAX]) {
    memcpy(argv, x->argv, (size_t)options * sizeof(*argv));
    argv[0] = BYTES_LIT("ZADD");
    for (int i = 0; i < point_count; i++) {
        struct geohash_point coords;
        if (!cmd_geo_arg_coords(x, options + 3 * i, &coords))
            return false;
        argv[options + 2 * i] = bytes_of(texts[i], num_from_uint(texts[i], geohash_encode(coords)));
        argv[options + 2 * i + 1] = x->argv[options + 3 * i + 2];
    }
    return true;
}

/* GEOADD key [NX | XX] [CH] longitude latitude member ... */
void cmd_geoadd(struct exec *x) {
    bool is_nx = false;
    bool is_xx = false;
    int at = 2;
    for (; at < x->argc; at++) {
        if (bytes_is_word(x->argv[at], "nx"))
            is_nx = true;
        else if (bytes_is_word(x->argv[at], "xx"))
            is_xx = true;
        else if (!bytes_is_word(x->argv[at], "ch"))
            break;
    }
    int point_count = (x->argc - at) / 3;
    if ((x->argc - at) % 3 != 0 || (is_nx && is_xx)) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    struct bytes *argv = mem_alloc((size_t)(at + 2 * point_count) * sizeof(*argv));
    char (*texts)[NUM_INT_TEXT_MAX] = mem_alloc((size_t)(point_count + 1) * sizeof(*texts));
    if (build_zadd_argv(x, at, point_count, argv, texts)) {
        struct exec zadd = *x;
        zadd.command = command_get(COMMAND_ZADD); /* the effect takes its name from the command */
        zadd.argc = at + 2 * point_count;
        zadd.argv = argv;
        cmd_zadd(&zadd);
    }
    mem_free(texts);
    mem_free(argv);
}

/* ---- reading ---- */

/* GEODIST key member1 member2 [M | KM | FT | MI] */
void cmd_geodist(struct exec *x) {
    struct key_view kv;
    struct zset z;
    double metres = 1;
    if (x->argc > 5) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    if (x->argc == 5 && !cmd_geo_arg_unit(x, 4, &metres))
        return;
    enum cmd_zset_found found = cmd_zset_open_read(x, x->argv[1], &kv, &z);
    if (found == CMD_ZSET_WRONGTYPE)
        return;
    struct zset_pos a = {.is_found = false};
    struct zset_pos b = {.is_found = false};
    if (found == CMD_ZSET_OPEN) {
        a = zset_lookup(&z, x->argv[2]);
        b = zset_lookup(&z, x->argv[3]);
    }
    if (a.is_found && b.is_found)
        cmd_geo_reply_distance(x,
                               geohash_distance(cmd_geo_decode(a.score), cmd_geo_decode(b.score)) / metres);
    else
        resp_null(x->out);
}

static void reply_each(struct exec *x, bool is_text) {
    struct key_view kv;
    struct zset z;
    enum cmd_zset_found found = cmd_zset_open_read(x, x->argv[1], &kv, &z);
    if (found == CMD_ZSET_WRONGTYPE)
        return;
    struct listpack_finder room;
    struct listpack_finder *finder = listpack_finder_init(&room, (size_t)x->argc - 2);
    resp_array(x->out, (size_t)x->argc - 2);
    for (int i = 2; i < x->argc; i++) {
        struct zset_pos pos = {.is_found = false};
        char text[GEOHASH_TEXT_BYTES];
        if (found == CMD_ZSET_OPEN)
            pos = zset_lookup_nth(&z, cmd_arg_elements(x, 2, 1), (size_t)i - 2, finder);
        if (pos.is_found && is_text) {
            geohash_text(cmd_geo_decode(pos.score), text);
            resp_bulk(x->out, bytes_of(text, sizeof(text)));
        } else if (pos.is_found) {
            cmd_geo_reply_coords(x, cmd_geo_decode(pos.score));
        } else if (is_text) {
            resp_null(x->out);
        } else {
            resp_null_array(x->out);
        }
    }
}

/* GEOHASH key [member ...] */
void cmd_geohash(struct exec *x) {
    reply_each(x, true);
}

/* GEOPOS key [member ...] */
void cmd_geopos(struct exec *x) {
    reply_each(x, false);
}
