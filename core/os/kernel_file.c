/* kernel_file.c: opens the file for every number, because the kernel generates its contents. */
#include "core/os/kernel_file.h"

#include "core/io/io_system.h"

#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

FILE *kernel_file_open(const char *directory, const char *name) {
    char path[PATH_MAX];
    int fd;
    if (snprintf(path, sizeof path, "%s/%s", directory, name) >= PATH_MAX ||
        io_fs_open(io_system_fs(), path, O_RDONLY, 0, &fd) != ERR_OK)
        return NULL;
    FILE *file = fdopen(fd, "r");
    if (file == NULL)
        io_fs_close(io_system_fs(), fd);
    return file;
}

uint64_t kernel_file_column(const char *directory, const char *name, unsigned column) {
    long long number = 0;
    FILE *file = kernel_file_open(directory, name);
    if (!file)
        return 0;
    bool is_read = true;
    for (unsigned i = 0; is_read && i <= column; i++)
        is_read = fscanf(file, "%lld", &number) == 1;
    fclose(file);
    return is_read && number > 0 ? (uint64_t)number : 0;
}

uint64_t kernel_file_field(const char *directory, const char *name, const char *field) {
    char line[256];
    long long number = 0;
    size_t len = strlen(field);
    FILE *file = kernel_file_open(directory, name);
    if (!file)
        return 0;
    while (number == 0 && fgets(line, sizeof line, file))
        if (strncmp(line, field, len) == 0 && line[len] == ' ')
            number = strtoll(line + len, NULL, 10);
    fclose(file);
    return number > 0 ? (uint64_t)number : 0;
}
