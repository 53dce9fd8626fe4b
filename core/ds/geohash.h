/* geohash.h: geohash encoding, distances and area search, for the GEO commands.
 *
 * A point is a longitude and latitude in degrees. Its 52-bit geohash interleaves 26 bits of each, longitude first, so
 * nearby points usually have nearby hashes. As in Redis, the grid covers longitudes -180 .. 180 and latitudes
 * -85.05112878 .. 85.05112878 (Web Mercator). Pure functions; distances are in metres. */
#pragma once

#include "core/base/bytes.h"

enum {
    GEOHASH_STEP_MAX = 26, /* bits per coordinate */
    GEOHASH_TEXT_BYTES = 11,
    GEOHASH_CELLS_MAX = 9,
    GEOHASH_RANGES_MAX = 16, /* those cells, and one more column and row at the edges of the grid */
};

#define GEOHASH_LON_MAX 180.0
#define GEOHASH_LAT_MAX 85.05112878

struct geohash_point {
    double lon;
    double lat;
};

/* A search area: a circle, a box or a polygon. */
struct geohash_shape {
    struct geohash_point centre;
    bool is_box;
    double radius; /* circle only; metres */
    double width;  /* box only; metres, edge to edge */
    double height;
    const struct geohash_point *vertices; /* polygon only; borrowed */
    size_t vertex_count;
};

/* The geohashes in [from, to). */
struct geohash_range {
    uint64_t from;
    uint64_t to;
};

/* True if the point is within the grid. */
static inline bool geohash_is_valid_point(struct geohash_point point) {
    return point.lon >= -GEOHASH_LON_MAX && point.lon <= GEOHASH_LON_MAX && point.lat >= -GEOHASH_LAT_MAX &&
           point.lat <= GEOHASH_LAT_MAX;
}

/* Parses M, KM, FT or MI, in any case, into metres per unit. */
bool geohash_parse_unit(struct bytes name, double *metres_out);

/* The geohash of a valid point. */
uint64_t geohash_encode(struct geohash_point point);

/* Like geohash_encode, but a point on an upper edge of the grid gets the last cell, and not the one beyond it. */
uint64_t geohash_encode_in_grid(struct geohash_point point);

/* The middle of a geohash's cell. */
struct geohash_point geohash_decode(uint64_t hash);

/* Writes the standard 11-character geohash string (latitude range -90 .. 90), without a NUL. */
void geohash_text(struct geohash_point point, char text[GEOHASH_TEXT_BYTES]);

/* Great-circle distance in metres, for an Earth radius of 6372797.560856 m. */
double geohash_distance(struct geohash_point a, struct geohash_point b);

/* The polygon with these valid points, at least three. Its edges are straight in longitude and latitude and do not
 * cross the antimeridian; where they intersect, the even-odd rule applies. Its centre is the mean of the vertices on
 * the sphere, as in Valkey. Testing a point costs O(count). */
struct geohash_shape geohash_polygon(const struct geohash_point *vertices, size_t count);

/* True if the point is inside the shape; *distance_out is then its distance from the centre. */
bool geohash_is_inside(const struct geohash_shape *shape, struct geohash_point point, double *distance_out);

/* Computes up to GEOHASH_RANGES_MAX ranges that cover the shape and returns their number. They may include points
 * outside it. Order: centre, north, south, east, west, corners, edges of the grid. Redis searches all but the last
 * *edge_count_out. */
unsigned geohash_cover(const struct geohash_shape *shape, struct geohash_range ranges_out[GEOHASH_RANGES_MAX],
                       unsigned *edge_count_out);

/* Like geohash_cover, for a circle and for hashes from geohash_encode_in_grid. The ranges are in any order. Unlike
 * Redis's choice of cells, which geohash_cover follows, they miss no point near a pole or the antimeridian. */
unsigned geohash_cover_circle(const struct geohash_shape *circle,
                              struct geohash_range ranges_out[GEOHASH_CELLS_MAX]);

/* Asserts that the ranges are distinct cells of one size and that the first contains the centre. */
void geohash_check(const struct geohash_shape *shape, const struct geohash_range *ranges, unsigned count);
