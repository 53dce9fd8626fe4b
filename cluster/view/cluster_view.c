/* cluster_view.c: allocates a view. Flat arrays make it about 100 KB, and every lookup one load. */
#include "cluster/view/cluster_view.h"

#include "core/base/mem.h"

struct cluster_view *cluster_view_new(unsigned node_count) {
    must(node_count >= 1 && node_count <= CLUSTER_VIEW_NONE);
    struct cluster_view *view = mem_zalloc(sizeof *view + node_count * sizeof view->nodes[0]);
    view->node_count = node_count;
    view->primary = view->paused_for = CLUSTER_VIEW_NONE;
    for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT; slot++)
        view->owner[slot] = view->migrating_to[slot] = view->importing_from[slot] = CLUSTER_VIEW_NONE;
    return view;
}

bool cluster_view_has_other_primary(const struct cluster_view *view) {
    for (unsigned i = CLUSTER_VIEW_MYSELF + 1; i < view->node_count; i++) {
        const struct cluster_view_node *node = &view->nodes[i];
        if (i != view->primary && (node->has_slots || (node->is_primary && !node->is_failed)))
            return true;
    }
    return false;
}
