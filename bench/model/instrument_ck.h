/* instrument_ck.h: makes libck's loads and stores of pointers atomic operations. Without its assembly they are plain
 * accesses between compiler barriers, at which the model would not switch cores. */
#pragma once

#include <ck_pr.h>

#define ck_pr_md_load_ptr(from)     __atomic_load_n((void *const *)(const void *)(from), __ATOMIC_RELAXED)
#define ck_pr_md_store_ptr(to, ptr) __atomic_store_n((const void **)(void *)(to), (ptr), __ATOMIC_RELAXED)
