/* cmd_geo.h: helpers shared by the geo commands. */
#pragma once

#include "core/ds/geohash.h"
#include "core/handlers/zset/cmd_zset.h"

/* GEOADD delegates to this handler. */
void cmd_zadd(struct exec *x);

/* Decodes a score as a geohash. Any score is accepted, even one that GEOADD cannot produce. */
struct geohash_point cmd_geo_decode(double score);

/* Parses argv[i] and argv[i + 1] as longitude and latitude in degrees. Returns false after replying with an error. */
bool cmd_geo_arg_coords(struct exec *x, int i, struct geohash_point *coords_out) ATTR_MUST_USE;

/* Parses argv[i] as M, KM, FT or MI into metres per unit. Returns false after replying with an error. */
bool cmd_geo_arg_unit(struct exec *x, int i, double *metres_out) ATTR_MUST_USE;

/* Replies with a distance, already in the client's unit, as a bulk string with four decimals. */
void cmd_geo_reply_distance(struct exec *x, double distance);

/* Replies with [longitude, latitude]. */
void cmd_geo_reply_coords(struct exec *x, struct geohash_point coords);
