/* workloads.c: the table of workloads. */
#include "test/sim/harness/harness.h"

extern const struct workload workload_ring, workload_lock, workload_whole, workload_expiry,
    workload_overwrite, workload_private, workload_history, workload_noise, workload_large, workload_messages,
    workload_expiring;

const struct workload *const harness_workloads[] = {
    &workload_registers, &workload_causal,    &workload_ring,     &workload_lock,    &workload_whole,
    &workload_expiry,    &workload_overwrite, &workload_private,  &workload_history, &workload_noise,
    &workload_large,     &workload_messages,  &workload_expiring, &workload_walks,   NULL,
};
