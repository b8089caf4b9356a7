/* With LD_PRELOAD, this imitates AppArmor on Ubuntu 24.04: unshare succeeds, and the id maps are refused. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <string.h>

int open64(const char *path, int flags, ...) {
    if ((flags & O_ACCMODE) != O_RDONLY && strcmp(path, "/proc/self/uid_map") == 0) {
        errno = EACCES;
        return -1;
    }
    va_list rest;
    va_start(rest, flags);
    int mode = va_arg(rest, int);
    va_end(rest);
    return openat(AT_FDCWD, path, flags, mode);
}
