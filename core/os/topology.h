/* topology.h: where CPUs lie in the machine: NUMA nodes, cores and hardware threads. */
#pragma once

struct topology_cpu {
    int id;        /* the kernel's number */
    unsigned node; /* NUMA node, counted from 0 */
    unsigned core; /* physical core, counted from 0; the cores of a node are consecutive */
};

/* Fills in `node` and `core` for each `id`. Returns false if the topology cannot be read or lacks one of the CPUs; all
 * are then separate cores of node 0. Only reads files, so any system call filter allows it. The environment variables
 * HWLOC_SYNTHETIC and HWLOC_XMLFILE substitute another machine. */
bool topology_locate(struct topology_cpu *cpus, unsigned count);
