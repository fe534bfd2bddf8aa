/* Preloaded into servers under test: large writes to files proceed at 32 MB/s. */
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pwrite64(int file, const void *bytes, size_t count, off_t offset) {
    if (count >= 256 << 10) usleep(count / 32);
    return syscall(SYS_pwrite64, file, bytes, count, offset);
}
