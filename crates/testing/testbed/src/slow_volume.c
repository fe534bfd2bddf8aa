/* A FUSE file system with one file, /volume: a copy of an image in memory. Each write and each read takes a
 * fixed time, and they run in parallel, as on network block storage. Flushes take none.
 *
 * Usage: slow_volume IMAGE MOUNT_POINT WRITE_NANOSECONDS READ_NANOSECONDS */
#define FUSE_USE_VERSION 31
#include <errno.h>
#include <fcntl.h>
#include <fuse.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

/* The most reads and writes in progress. The kernel's default is 12. */
#define REQUESTS_MAX 256
#define NANOSECONDS 1000000000

static char *volume;
static off_t volume_bytes;
static long write_ns, read_ns;

/* Copies bytes, and returns when so much time has passed since the call. */
static void copy_within(long nanoseconds, char *to, const char *from, size_t count) {
    struct timespec end;
    clock_gettime(CLOCK_MONOTONIC, &end);
    end.tv_nsec += nanoseconds;
    end.tv_sec += end.tv_nsec / NANOSECONDS;
    end.tv_nsec %= NANOSECONDS;
    memcpy(to, from, count);
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {}
}

static void *init(struct fuse_conn_info *connection, struct fuse_config *config) {
    connection->max_background = connection->congestion_threshold = REQUESTS_MAX;
    config->attr_timeout = config->entry_timeout = 1e6;
    return NULL;
}

static int attributes(const char *path, struct stat *status, struct fuse_file_info *file) {
    int is_volume = strcmp(path, "/volume") == 0;
    if (!is_volume && strcmp(path, "/") != 0) return -ENOENT;
    status->st_mode = is_volume ? S_IFREG | 0600 : S_IFDIR | 0700;
    status->st_nlink = 1;
    status->st_size = is_volume ? volume_bytes : 0;
    return 0;
}

static int read_at(const char *path, char *bytes, size_t count, off_t at, struct fuse_file_info *file) {
    if (at >= volume_bytes) return 0;
    if (count > (size_t)(volume_bytes - at)) count = volume_bytes - at;
    copy_within(read_ns, bytes, volume + at, count);
    return count;
}

static int write_at(const char *path, const char *bytes, size_t count, off_t at, struct fuse_file_info *file) {
    if (at + (off_t)count > volume_bytes) return -ENOSPC;
    copy_within(write_ns, volume + at, bytes, count);
    return count;
}

int main(int count, char **arguments) {
    if (count != 5) return 2;
    int image = open(arguments[1], O_RDONLY);
    volume_bytes = lseek(image, 0, SEEK_END);
    volume = mmap(NULL, volume_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_NORESERVE, image, 0);
    if (volume == MAP_FAILED) return perror(arguments[1]), 1;
    /* Reading ahead would fill the page cache with the holes of the image. */
    madvise(volume, volume_bytes, MADV_RANDOM);
    write_ns = atol(arguments[3]);
    read_ns = atol(arguments[4]);
    prctl(PR_SET_TIMERSLACK, 1);
    /* From 3.12, libfuse has only 10 threads by default. Earlier releases have no limit, and refuse the option. */
    char *threads = fuse_version() >= 312 ? "-omax_threads=256" : "-omax_idle_threads=256";
    char *options[] = {arguments[0], "-f", threads, arguments[2]};
    struct fuse_operations operations = {.init = init, .getattr = attributes, .read = read_at, .write = write_at};
    return fuse_main(4, options, &operations, NULL);
}
