/* Output buffer limits, and the size from which they are checked. */
#include "core/config/sections/clients.h"
#include "shards/storage/memory/output_limit.h"

#include <criterion/criterion.h>

Test(output_limit, hard_limit_is_inclusive) {
    struct config_output_limit limit = {.hard_bytes = 100};
    int64_t since = 0;
    cr_assert_not(output_limit_is_over(&limit, 99, 5, &since));
    cr_assert(output_limit_is_over(&limit, 100, 5, &since));
    cr_assert_eq(since, 0);
}

Test(output_limit, zero_means_unlimited) {
    struct config_output_limit limit = {0};
    int64_t since = 0;
    cr_assert_not(output_limit_is_over(&limit, SIZE_MAX, INT64_MAX, &since));
}

Test(output_limit, soft_limit_must_be_exceeded_continuously) {
    struct config_output_limit limit = {.soft_bytes = 100, .soft_seconds = 2};
    static const struct {
        int64_t at_ms;
        size_t bytes;
        bool is_over;
    } steps[] = {
        {1000, 99, false},  {2000, 100, false}, {3500, 500, false}, {4000, 99, false},
        {4100, 100, false}, {6000, 100, false}, {6100, 100, false}, {6101, 100, true},
    };
    int64_t since = 0;
    for (size_t i = 0; i < COUNT_OF(steps); i++)
        cr_assert_eq(output_limit_is_over(&limit, steps[i].bytes, steps[i].at_ms, &since), steps[i].is_over,
                     "step %zu", i);
}

Test(output_limit, checks_start_at_the_smallest_limit) {
    struct config config;
    config_init_defaults(&config);
    cr_assert_eq(output_limit_check_bytes(&config, false), 8388608 - 1); /* pubsub's soft limit */
    config_clients_mut(&config)->client_output_buffer_limit = (struct config_output_limits){0};
    cr_assert_eq(output_limit_check_bytes(&config, false), SIZE_MAX);
    config_clients_mut(&config)->client_output_buffer_limit.of[CONFIG_CLASS_NORMAL].hard_bytes = 5000;
    cr_assert_eq(output_limit_check_bytes(&config, false), 4999);
    config_clients_mut(&config)->client_output_buffer_limit.of[CONFIG_CLASS_NORMAL].hard_bytes = 1 << 20;
    cr_assert_eq(output_limit_check_bytes(&config, true), OUTPUT_LIMIT_UNAUTH_BYTES);
    config_deinit(&config);
}
