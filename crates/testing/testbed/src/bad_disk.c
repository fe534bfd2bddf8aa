/* Preloaded into servers: the symbolic links "fails", "hangs" and "slow" in the directory SWITCHES each name a
 * directory, below which every fsync has that fault. The link "delay" has the microseconds of a slow one. */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int applies(const char *link, int fd) {
    char dir[PATH_MAX], file[PATH_MAX], descriptor[32];
    ssize_t length = readlink(link, dir, sizeof dir);
    snprintf(descriptor, sizeof descriptor, "/proc/self/fd/%d", fd);
    return length > 0 && readlink(descriptor, file, sizeof file) >= length && memcmp(dir, file, length) == 0;
}

static int sync_badly(long call, int fd) {
    while (applies(SWITCHES "/hangs", fd)) usleep(100000);
    char delay[32] = "";
    if (applies(SWITCHES "/slow", fd) && readlink(SWITCHES "/delay", delay, sizeof delay - 1) > 0) usleep(atoi(delay));
    if (applies(SWITCHES "/fails", fd)) {
        errno = EIO;
        return -1;
    }
    return syscall(call, fd);
}

int fsync(int fd) { return sync_badly(SYS_fsync, fd); }
int fdatasync(int fd) { return sync_badly(SYS_fdatasync, fd); }
