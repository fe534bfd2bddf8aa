/* Preloaded into servers under test: writes to files whose path contains FILES proceed at MEGABYTES per second. */
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pwrite64(int file, const void *bytes, size_t count, off_t offset) {
    char link[64], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, FILES)) usleep(count / MEGABYTES);
    return syscall(SYS_pwrite64, file, bytes, count, offset);
}
