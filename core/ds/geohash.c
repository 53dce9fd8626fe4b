/* geohash.c: area search as range queries on a sorted set.
 *
 * Column and row bits are interleaved, so each cell of a coarser grid (fewer bits, or steps, per coordinate) is one
 * contiguous range of geohashes. A shape is covered by the cell containing its centre and the eight neighbours, at the
 * finest step that is large enough. The caller then filters the points by distance.
 *
 *   steps 2, rows upwards         geohash: c1 r1 c0 r0 (c: column, r: row)
 *     5  7 13 15
 *     4  6 12 14
 *     1  3  9 11
 *     0  2  8 10
 *
 * The choice of step, the skipped neighbours and the cell order match Redis, because they determine the order of
 * unsorted replies. A point at the greatest longitude or latitude has a column or row one past the grid. Redis's cells
 * can miss it, so the cells that lie at the same place follow them.
 *
 * Cost: nine seeks, and one distance per point in the cells, which cover about ten times the shape's area. */
#include "core/ds/geohash.h"

#include "core/base/min_max.h"

#include <math.h>

#define EARTH_RADIUS   6372797.560856 /* metres */
#define MERCATOR_RANGE 20037726.37    /* metres, half the equator */
#define DEGREE         (M_PI / 180.0)

static double radians(double degrees) {
    return degrees * DEGREE;
}

static double degrees(double radian) {
    return radian / DEGREE;
}

/* ---- bits ---- */

/* Moves bit i to bit 2i. */
static uint64_t spread(uint32_t value) {
    uint64_t bits = value;
    bits = (bits | bits << 16) & 0x0000ffff0000ffffU;
    bits = (bits | bits << 8) & 0x00ff00ff00ff00ffU;
    bits = (bits | bits << 4) & 0x0f0f0f0f0f0f0f0fU;
    bits = (bits | bits << 2) & 0x3333333333333333U;
    return (bits | bits << 1) & 0x5555555555555555U;
}

/* The inverse of spread. */
static uint32_t gather(uint64_t bits) {
    bits &= 0x5555555555555555U;
    bits = (bits | bits >> 1) & 0x3333333333333333U;
    bits = (bits | bits >> 2) & 0x0f0f0f0f0f0f0f0fU;
    bits = (bits | bits >> 4) & 0x00ff00ff00ff00ffU;
    bits = (bits | bits >> 8) & 0x0000ffff0000ffffU;
    return (uint32_t)(bits | bits >> 16);
}

static uint64_t interleave(uint32_t column, uint32_t row) {
    return spread(column) << 1 | spread(row);
}

/* Divides -max .. max into 2^step stripes and returns the index of the one containing `value`. */
static uint32_t stripe(double value, double max, unsigned step) {
    return (uint32_t)((value + max) / (2 * max) * (double)((uint64_t)1 << step));
}

/* Where a stripe begins. */
static double stripe_edge(uint64_t number, double max, unsigned step) {
    return -max + ((double)number / (double)((uint64_t)1 << step)) * (2 * max);
}

uint64_t geohash_encode(struct geohash_point point) {
    return interleave(stripe(point.lon, GEOHASH_LON_MAX, GEOHASH_STEP_MAX),
                      stripe(point.lat, GEOHASH_LAT_MAX, GEOHASH_STEP_MAX));
}

/* The stripe of the finest grid that contains `value`, or the nearest one if `value` is outside the grid. */
static uint32_t stripe_in_grid(double value, double max) {
    uint32_t number = stripe(fmin(fmax(value, -max), max), max, GEOHASH_STEP_MAX);
    return number - (number >> GEOHASH_STEP_MAX);
}

uint64_t geohash_encode_in_grid(struct geohash_point point) {
    return interleave(stripe_in_grid(point.lon, GEOHASH_LON_MAX), stripe_in_grid(point.lat, GEOHASH_LAT_MAX));
}

static double middle(uint32_t number, double max) {
    double value = (stripe_edge(number, max, GEOHASH_STEP_MAX) +
                    stripe_edge((uint64_t)number + 1, max, GEOHASH_STEP_MAX)) /
                   2;
    return CLAMP(value, -max, max);
}

struct geohash_point geohash_decode(uint64_t hash) {
    return (struct geohash_point){middle(gather(hash >> 1), GEOHASH_LON_MAX),
                                  middle(gather(hash), GEOHASH_LAT_MAX)};
}

void geohash_text(struct geohash_point point, char text[GEOHASH_TEXT_BYTES]) {
    static const char letters[] = "0123456789bcdefghjkmnpqrstuvwxyz";
    uint64_t hash =
        interleave(stripe(point.lon, 180.0, GEOHASH_STEP_MAX), stripe(point.lat, 90.0, GEOHASH_STEP_MAX));
    for (unsigned i = 0; i + 1 < GEOHASH_TEXT_BYTES; i++)
        text[i] = letters[hash >> (52 - 5 * (i + 1)) & 31];
    text[GEOHASH_TEXT_BYTES - 1] = '0'; /* 52 bits end within the eleventh letter; Redis writes 0 */
}

/* ---- distances ---- */

static double lat_distance(double a, double b) {
    return EARTH_RADIUS * fabs(radians(b) - radians(a));
}

/* The haversine formula. */
double geohash_distance(struct geohash_point a, struct geohash_point b) {
    double v = sin((radians(b.lon) - radians(a.lon)) / 2);
    if (v == 0.0)
        return lat_distance(a.lat, b.lat);
    double lat_a = radians(a.lat);
    double lat_b = radians(b.lat);
    double u = sin((lat_b - lat_a) / 2);
    return 2.0 * EARTH_RADIUS * asin(sqrt(u * u + cos(lat_a) * cos(lat_b) * v * v));
}

/* Counts the edges that a ray from the point to the east crosses. */
static bool is_inside_polygon(const struct geohash_shape *shape, struct geohash_point point) {
    bool is_inside = false;
    struct geohash_point from = shape->vertices[shape->vertex_count - 1];
    for (size_t i = 0; i < shape->vertex_count; i++) {
        struct geohash_point to = shape->vertices[i];
        if ((from.lat > point.lat) != (to.lat > point.lat))
            is_inside ^=
                point.lon < to.lon + (from.lon - to.lon) * (point.lat - to.lat) / (from.lat - to.lat);
        from = to;
    }
    return is_inside;
}

bool geohash_is_inside(const struct geohash_shape *shape, struct geohash_point point, double *distance_out) {
    *distance_out = 0;
    if (shape->vertices != NULL && !is_inside_polygon(shape, point))
        return false;
    if (shape->is_box) {
        struct geohash_point same_lat = {shape->centre.lon, point.lat};
        if (lat_distance(point.lat, shape->centre.lat) > shape->height / 2 ||
            geohash_distance(point, same_lat) > shape->width / 2)
            return false;
    }
    *distance_out = geohash_distance(shape->centre, point);
    return shape->is_box || shape->vertices != NULL || !(*distance_out > shape->radius);
}

/* ---- covering ---- */

/* A bounding box in degrees. */
struct bounds {
    double lon_min;
    double lon_max;
    double lat_min;
    double lat_max;
};

static struct bounds polygon_bounds(const struct geohash_shape *shape) {
    struct bounds b = {INFINITY, -INFINITY, INFINITY, -INFINITY};
    for (const struct geohash_point *v = shape->vertices; v < shape->vertices + shape->vertex_count; v++)
        b = (struct bounds){fmin(b.lon_min, v->lon), fmax(b.lon_max, v->lon), fmin(b.lat_min, v->lat),
                            fmax(b.lat_max, v->lat)};
    return b;
}

struct geohash_shape geohash_polygon(const struct geohash_point *vertices, size_t count) {
    struct geohash_shape shape = {.vertices = vertices, .vertex_count = count};
    double x = 0, y = 0, z = 0;
    for (const struct geohash_point *v = vertices; v < vertices + count; v++) {
        x += cos(radians(v->lat)) * cos(radians(v->lon));
        y += cos(radians(v->lat)) * sin(radians(v->lon));
        z += sin(radians(v->lat));
    }
    shape.centre = (struct geohash_point){degrees(atan2(y, x)), degrees(atan2(z, hypot(x, y)))};
    struct bounds b = polygon_bounds(&shape);
    for (unsigned corner = 0; corner < 4; corner++) { /* the radius only selects the step */
        struct geohash_point point = {corner & 1 ? b.lon_max : b.lon_min, corner & 2 ? b.lat_max : b.lat_min};
        shape.radius = fmax(shape.radius, geohash_distance(shape.centre, point));
    }
    return shape;
}

static struct bounds bounds_of(const struct geohash_shape *shape) {
    if (shape->vertices != NULL)
        return polygon_bounds(shape);
    double height = shape->is_box ? shape->height / 2 : shape->radius;
    double width = shape->is_box ? shape->width / 2 : shape->radius;
    double lat = shape->centre.lat;
    double lat_delta = degrees(height / EARTH_RADIUS);
    double lat_of_widest = lat < 0 ? lat - lat_delta : lat + lat_delta;
    double lon_delta = degrees(width / EARTH_RADIUS / cos(radians(lat_of_widest)));
    return (struct bounds){shape->centre.lon - lon_delta, shape->centre.lon + lon_delta, lat - lat_delta,
                           lat + lat_delta};
}

/* The finest step whose cells are larger than the shape, or nearly. */
static unsigned step_for(const struct geohash_shape *shape) {
    double extent =
        shape->is_box ? sqrt(shape->width / 2 * (shape->width / 2) + shape->height / 2 * (shape->height / 2))
                      : shape->radius;
    if (extent == 0)
        return GEOHASH_STEP_MAX;
    int step = 1;
    for (; extent < MERCATOR_RANGE; extent *= 2)
        step++;
    step -= 2;
    double lat = fabs(shape->centre.lat);
    if (lat > 66) /* cells become narrow towards the poles */
        step -= lat > 80 ? 2 : 1;
    return (unsigned)CLAMP(step, 1, GEOHASH_STEP_MAX);
}

/* The cell of a grid of 2^step columns and rows. */
struct cell {
    uint32_t column;
    uint32_t row;
    unsigned step;
};

static struct cell cell_of(struct geohash_point point, unsigned step) {
    return (struct cell){stripe(point.lon, GEOHASH_LON_MAX, step), stripe(point.lat, GEOHASH_LAT_MAX, step),
                         step};
}

/* The cell at the given offset, wrapping around the grid. Points on the upper edges have a coordinate one past the
 * grid, which an offset of 0 preserves. */
static struct cell neighbour(struct cell cell, int columns, int rows) {
    uint32_t mask = ((uint32_t)1 << cell.step) - 1;
    if (columns != 0)
        cell.column = (cell.column + (uint32_t)columns) & mask;
    if (rows != 0)
        cell.row = (cell.row + (uint32_t)rows) & mask;
    return cell;
}

static struct bounds cell_bounds(struct cell cell) {
    return (struct bounds){stripe_edge(cell.column, GEOHASH_LON_MAX, cell.step),
                           stripe_edge((uint64_t)cell.column + 1, GEOHASH_LON_MAX, cell.step),
                           stripe_edge(cell.row, GEOHASH_LAT_MAX, cell.step),
                           stripe_edge((uint64_t)cell.row + 1, GEOHASH_LAT_MAX, cell.step)};
}

/* True if the neighbours in the four directions reach beyond the bounds. */
static bool neighbours_cover(struct cell cell, const struct bounds *bounds) {
    return !(cell_bounds(neighbour(cell, 0, 1)).lat_max < bounds->lat_max) &&
           !(cell_bounds(neighbour(cell, 0, -1)).lat_min > bounds->lat_min) &&
           !(cell_bounds(neighbour(cell, 1, 0)).lon_max < bounds->lon_max) &&
           !(cell_bounds(neighbour(cell, -1, 0)).lon_min > bounds->lon_min);
}

/* The centre cell for a polygon. Its centre may lie outside its bounds, even on the other side of the earth. */
static struct cell polygon_cell(const struct geohash_shape *shape, const struct bounds *b) {
    struct geohash_point inside = {fmin(fmax(shape->centre.lon, b->lon_min), b->lon_max),
                                   fmin(fmax(shape->centre.lat, b->lat_min), b->lat_max)};
    for (unsigned step = step_for(shape);; step--) {
        uint32_t last = ((uint32_t)1 << step) - 1;
        struct cell cell = cell_of(inside, step);
        struct cell low = cell_of((struct geohash_point){b->lon_min, b->lat_min}, step);
        struct cell high = cell_of((struct geohash_point){b->lon_max, b->lat_max}, step);
        cell.column -= cell.column > last;
        cell.row -= cell.row > last;
        if (step == 1 || (low.column + 1 >= cell.column && high.column <= cell.column + 1 &&
                          low.row + 1 >= cell.row && high.row <= cell.row + 1))
            return cell;
    }
}

static struct cell centre_cell(const struct geohash_shape *shape, const struct bounds *bounds) {
    if (shape->vertices != NULL)
        return polygon_cell(shape, bounds);
    struct cell cell = cell_of(shape->centre, step_for(shape));
    return cell.step > 1 && !neighbours_cover(cell, bounds) ? cell_of(shape->centre, cell.step - 1) : cell;
}

static struct geohash_range cell_range(struct cell cell) {
    uint64_t bits = interleave(cell.column, cell.row);
    unsigned shift = 2 * (GEOHASH_STEP_MAX - cell.step);
    return (struct geohash_range){bits << shift, (bits + 1) << shift};
}

struct cover {
    struct cell cells[GEOHASH_RANGES_MAX];
    unsigned count;
};

static void cover_add(struct cover *cover, struct cell cell) {
    for (unsigned i = 0; i < cover->count; i++)
        if (cover->cells[i].column == cell.column && cover->cells[i].row == cell.row)
            return; /* on a coarse grid, cells repeat */
    must(cover->count < GEOHASH_RANGES_MAX);
    cover->cells[cover->count++] = cell;
}

/* The column past the grid lies where the first one begins, and the row past it where the last one ends. */
static void cover_add_edges(struct cover *cover) {
    for (unsigned i = 0; i < cover->count; i++) {
        struct cell cell = cover->cells[i];
        uint32_t past = (uint32_t)1 << cell.step;
        if (cell.column == 0 || cell.column == past)
            cover_add(cover, (struct cell){past - cell.column, cell.row, cell.step});
        if (cell.row == past - 1)
            cover_add(cover, (struct cell){cell.column, past, cell.step});
    }
}

unsigned geohash_cover(const struct geohash_shape *shape, struct geohash_range ranges_out[GEOHASH_RANGES_MAX],
                       unsigned *edge_count_out) {
    static const struct {
        int columns;
        int rows;
    } order[GEOHASH_CELLS_MAX] = {{0, 0}, {0, 1},  {0, -1}, {1, 0},  {-1, 0},
                                  {1, 1}, {-1, 1}, {1, -1}, {-1, -1}};
    struct bounds bounds = bounds_of(shape);
    struct cell centre = centre_cell(shape, &bounds);
    struct bounds middle = cell_bounds(centre);
    bool may_skip = centre.step >= 2; /* at step 1, opposite neighbours are the same cell */
    struct cover cover = {0};
    for (unsigned i = 0; i < GEOHASH_CELLS_MAX; i++) {
        int columns = order[i].columns;
        int rows = order[i].rows;
        bool is_outside = (rows < 0 && middle.lat_min < bounds.lat_min) ||
                          (rows > 0 && middle.lat_max > bounds.lat_max) ||
                          (columns < 0 && middle.lon_min < bounds.lon_min) ||
                          (columns > 0 && middle.lon_max > bounds.lon_max);
        if (!may_skip || !is_outside)
            cover_add(&cover, neighbour(centre, columns, rows));
    }
    unsigned usual_count = cover.count;
    cover_add_edges(&cover);
    *edge_count_out = cover.count - usual_count;
    for (unsigned i = 0; i < cover.count; i++)
        ranges_out[i] = cell_range(cover.cells[i]);
#if BASALT_HOSTILE
    geohash_check(shape, ranges_out, cover.count);
#endif
    return cover.count;
}

unsigned geohash_cover_circle(const struct geohash_shape *circle,
                              struct geohash_range ranges_out[GEOHASH_CELLS_MAX]) {
    double lon = circle->centre.lon + 2 * GEOHASH_LON_MAX; /* plus 360, so that no column is negative */
    double lat = circle->centre.lat;
    double angle = circle->radius / EARTH_RADIUS;
    bool has_pole = fabs(lat) + degrees(angle) >= 90;
    double lon_delta = has_pole ? GEOHASH_LON_MAX : degrees(asin(fmin(sin(angle) / cos(radians(lat)), 1)));
    struct cell low = {stripe(lon - lon_delta, GEOHASH_LON_MAX, GEOHASH_STEP_MAX),
                       stripe_in_grid(lat - degrees(angle), GEOHASH_LAT_MAX), GEOHASH_STEP_MAX};
    struct cell high = {stripe(lon + lon_delta, GEOHASH_LON_MAX, GEOHASH_STEP_MAX),
                        stripe_in_grid(lat + degrees(angle), GEOHASH_LAT_MAX), GEOHASH_STEP_MAX};
    while ((uint64_t)(high.column - low.column + 1) * (high.row - low.row + 1) > GEOHASH_CELLS_MAX) {
        low = (struct cell){low.column / 2, low.row / 2, low.step - 1};
        high = (struct cell){high.column / 2, high.row / 2, high.step - 1};
    }
    uint32_t mask = ((uint32_t)1 << low.step) - 1;
    unsigned count = 0;
    for (uint32_t column = low.column; column <= high.column && column - low.column <= mask; column++)
        for (uint32_t row = low.row; row <= high.row; row++)
            ranges_out[count++] = cell_range((struct cell){column & mask, row, low.step});
    return count;
}

void geohash_check(const struct geohash_shape *shape, const struct geohash_range *ranges, unsigned count) {
    must(count >= 1 && count <= GEOHASH_RANGES_MAX);
    uint64_t size = ranges[0].to - ranges[0].from;
    uint64_t centre = shape->vertices != NULL ? ranges[0].from : geohash_encode(shape->centre);
    must(__builtin_popcountll(size) == 1 && __builtin_ctzll(size) % 2 == 0);
    must(centre >= ranges[0].from && centre < ranges[0].to);
    for (unsigned i = 0; i < count; i++) {
        must(ranges[i].to - ranges[i].from == size && ranges[i].from % size == 0);
        for (unsigned j = 0; j < i; j++)
            must(ranges[i].from != ranges[j].from);
    }
}

bool geohash_parse_unit(struct bytes name, double *metres_out) {
    static const struct {
        const char *keyword;
        double metres;
    } units[] = {{"m", 1}, {"km", 1000}, {"ft", 0.3048}, {"mi", 1609.34}};
    *metres_out = 1;
    for (size_t u = 0; u < COUNT_OF(units); u++)
        if (bytes_is_word(name, units[u].keyword)) {
            *metres_out = units[u].metres;
            return true;
        }
    return false;
}
