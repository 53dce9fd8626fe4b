/* ts_aggregate.c: the aggregators.
 *
 * Each keeps the same state that RedisTimeSeries saves for a rule, such as a sum and a sum of squares. A bucket that is
 * still being filled can therefore move to Redis and back in an RDB file. */
#include "core/types/timeseries/ts_aggregate.h"

#include <float.h>
#include <math.h>

static const char *const names[][2] = {
    [TS_MIN] = {"min", "MIN"},
    [TS_MAX] = {"max", "MAX"},
    [TS_SUM] = {"sum", "SUM"},
    [TS_AVG] = {"avg", "AVG"},
    [TS_COUNT] = {"count", "COUNT"},
    [TS_FIRST] = {"first", "FIRST"},
    [TS_LAST] = {"last", "LAST"},
    [TS_RANGE] = {"range", "RANGE"},
    [TS_STD_P] = {"std.p", "STD.P"},
    [TS_STD_S] = {"std.s", "STD.S"},
    [TS_VAR_P] = {"var.p", "VAR.P"},
    [TS_VAR_S] = {"var.s", "VAR.S"},
    [TS_TWA] = {"twa", "TWA"},
    [TS_COUNTNAN] = {"countnan", "COUNTNAN"},
    [TS_COUNTALL] = {"countall", "COUNTALL"},
};

enum ts_aggregator ts_aggregate_find(struct bytes name) {
    for (enum ts_aggregator aggregator = TS_MIN; aggregator <= TS_COUNTALL; aggregator++)
        if (bytes_is_word(name, names[aggregator][0]))
            return aggregator;
    return TS_AGGREGATOR_NONE;
}

const char *ts_aggregate_name(enum ts_aggregator aggregator, bool is_upper_case) {
    return names[aggregator][is_upper_case];
}

struct ts_state ts_aggregate_new(enum ts_aggregator aggregator) {
    struct ts_state state = {.aggregator = (uint8_t)aggregator, .value = aggregator == TS_LAST ? NAN : 0};
    if (aggregator == TS_MIN || aggregator == TS_MAX || aggregator == TS_RANGE) {
        state.value = -DBL_MAX;
        state.other = DBL_MAX;
    }
    return state;
}

void ts_aggregate_reset(struct ts_state *state) {
    if (state->aggregator == TS_LAST)
        state->has_samples = false;
    else
        *state = ts_aggregate_new(state->aggregator);
}

/* ---- the time-weighted average ---- */

static double span(int64_t from, int64_t to) {
    return from <= to ? (double)((uint64_t)to - (uint64_t)from) : -(double)((uint64_t)from - (uint64_t)to);
}

double ts_aggregate_interpolate(struct ts_sample a, struct ts_sample b, int64_t time) {
    struct ts_sample older = a.time < b.time ? a : b, newer = a.time < b.time ? b : a;
    return older.value + span(older.time, time) * (newer.value - older.value) / span(older.time, newer.time);
}

static void extend_area(struct ts_state *state, struct ts_sample to) {
    state->value += (state->point.value + to.value) * fabs(span(state->point.time, to.time)) / 2;
    state->point = to;
}

static void add_weighted(struct ts_state *state, struct ts_sample sample) {
    if (state->has_samples) {
        extend_area(state, sample);
    } else if (state->has_before) {
        state->point =
            (struct ts_sample){state->since, ts_aggregate_interpolate(state->point, sample, state->since)};
        extend_area(state, sample);
    } else {
        state->point = sample;
        state->since = sample.time;
    }
    state->count++;
}

void ts_aggregate_enter(struct ts_state *state, struct ts_sample before, int64_t edge) {
    if (state->aggregator != TS_TWA)
        return;
    state->has_before = true;
    state->point = before;
    state->since = edge;
}

void ts_aggregate_leave(struct ts_state *state, struct ts_sample after, int64_t edge) {
    if (state->aggregator == TS_TWA && state->has_samples)
        extend_area(state, (struct ts_sample){edge, ts_aggregate_interpolate(state->point, after, edge)});
}

/* ---- all aggregators ---- */

static void add_to_mean(struct ts_state *state, double value) {
    double count = (double)++state->count;
    if (LIKELY(!state->is_mean) &&
        (LIKELY(isfinite(state->value + value)) || !isfinite(state->value) || isinf(value))) {
        state->value += value;
        return;
    }
    long double sum = state->is_mean ? (long double)state->value * (count - 1) : state->value;
    state->value = (double)(sum / count + (long double)value / count);
    state->is_mean = true;
}

void ts_aggregate_add(struct ts_state *state, struct ts_sample sample) {
    double value = sample.value;
    if (state->aggregator != TS_COUNTALL && (bool)isnan(value) != (state->aggregator == TS_COUNTNAN))
        return;
    switch ((enum ts_aggregator)state->aggregator) {
    case TS_AGGREGATOR_NONE: break;
    case TS_MIN:
    case TS_MAX:
    case TS_RANGE:
        if (state->aggregator != TS_MIN && (value > state->value || !state->has_samples))
            state->value = value;
        if (state->aggregator != TS_MAX && (value < state->other || !state->has_samples))
            state->other = value;
        break;
    case TS_SUM: state->value += value; break;
    case TS_AVG: add_to_mean(state, value); break;
    case TS_COUNT:
    case TS_COUNTNAN:
    case TS_COUNTALL: state->value++; break;
    case TS_FIRST: state->value = state->has_samples ? state->value : value; break;
    case TS_LAST: state->value = value; break;
    case TS_STD_P:
    case TS_STD_S:
    case TS_VAR_P:
    case TS_VAR_S:
        state->value += value;
        state->other += value * value;
        state->count++;
        break;
    case TS_TWA: add_weighted(state, sample); break;
    }
    state->has_samples = true;
}

/* The mean of (x - mean)^2, expanded. Rounding can make that negative. */
static double variance(const struct ts_state *state, bool is_sample) {
    double sum = state->value, count = (double)state->count, mean = sum / count;
    if (is_sample && state->count == 1)
        return 0;
    double result = (state->other - 2 * sum * sum / count + mean * mean * count) / count;
    return result < 0 ? 0 : is_sample ? result * count / (count - 1) : result;
}

double ts_aggregate_result(const struct ts_state *state) {
    enum ts_aggregator aggregator = state->aggregator;
    double result = state->value;
    switch (aggregator) {
    case TS_AGGREGATOR_NONE:
    case TS_SUM:
    case TS_COUNT:
    case TS_COUNTNAN:
    case TS_COUNTALL:
    case TS_LAST: return result;
    case TS_MAX:
    case TS_FIRST: break;
    case TS_MIN: result = state->other; break;
    case TS_RANGE: result -= state->other; break;
    case TS_AVG: result /= state->is_mean ? 1 : (double)state->count; break;
    case TS_STD_P:
    case TS_STD_S: result = sqrt(variance(state, aggregator == TS_STD_S)); break;
    case TS_VAR_P:
    case TS_VAR_S: result = variance(state, aggregator == TS_VAR_S); break;
    case TS_TWA:
        result = state->since == state->point.time ? state->point.value
                                                   : result / fabs(span(state->since, state->point.time));
        break;
    }
    return state->has_samples ? result : NAN;
}
