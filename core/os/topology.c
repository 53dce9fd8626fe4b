/* topology.c: reads the machine's topology with hwloc. No other file depends on the library. */
#include "core/os/topology.h"

#include <hwloc.h>

/* The node whose memory is closest. hwloc attaches nodes to the ancestors of a CPU. */
static unsigned node_of(const struct hwloc_obj *cpu) {
    const struct hwloc_obj *object = cpu;
    while (object->memory_arity == 0)
        object = object->parent;
    while (object->type != HWLOC_OBJ_NUMANODE)
        object = object->memory_first_child;
    return object->logical_index;
}

static bool locate(hwloc_topology_t machine, struct topology_cpu *cpus, unsigned count) {
    /* Without DONT_CHANGE_BINDING, hwloc moves the thread to each x86 CPU with sched_setaffinity. */
    if (hwloc_topology_set_flags(machine, HWLOC_TOPOLOGY_FLAG_DONT_CHANGE_BINDING |
                                              HWLOC_TOPOLOGY_FLAG_INCLUDE_DISALLOWED) != 0 ||
        hwloc_topology_load(machine) != 0)
        return false;
    for (unsigned i = 0; i < count; i++) {
        hwloc_obj_t cpu = hwloc_get_pu_obj_by_os_index(machine, (unsigned)cpus[i].id);
        if (cpu == NULL)
            return false;
        hwloc_obj_t core = hwloc_get_ancestor_obj_by_type(machine, HWLOC_OBJ_CORE, cpu);
        cpus[i].node = node_of(cpu);
        cpus[i].core = (core ? core : cpu)->logical_index;
    }
    return true;
}

bool topology_locate(struct topology_cpu *cpus, unsigned count) {
    hwloc_topology_t machine;
    bool is_known = false;
    if (hwloc_topology_init(&machine) == 0) {
        is_known = locate(machine, cpus, count);
        hwloc_topology_destroy(machine);
    }
    for (unsigned i = 0; i < count && !is_known; i++)
        cpus[i] = (struct topology_cpu){.id = cpus[i].id, .core = i};
    return is_known;
}
