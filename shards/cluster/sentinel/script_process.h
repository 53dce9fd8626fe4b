/* script_process.h: the script functions of struct sentinel_env, which documents them. ctx is unused. */
#pragma once

#include "cluster/sentinel/sentinel.h"

bool script_process_is_executable(void *ctx, const char *path);
int script_process_start(void *ctx, char *const *argv);
bool script_process_poll(void *ctx, int pid, struct sentinel_script_exit *exit_out);
void script_process_kill(void *ctx, int pid);
