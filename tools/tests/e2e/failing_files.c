/* For LD_PRELOAD: lets single operations on the files below FAIL_BELOW fail with EIO, and appends a line for each to FAIL_LOG.
 * Operations only count while that file exists.
 *
 * With FAIL_AT=N, the Nth operation of the process fails. Otherwise only the threads that read MinIO's volume are affected, and the Nth
 * operation on the keys and receipts of the bucket `fail-N` fails. Each request also repeats a few operations on other files. Of these,
 * some fail at a distance that is a prime, so that each has its turn. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <linux/fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>

/* Their headers would also declare the functions that are replaced. */
long readlink(const char *, char *, size_t);
int access(const char *, int);
int dirfd(void *);

#define BUCKETS_MAX 1000
#define OTHERS_DISTANCE 53
#define OTHERS_MAX 20

static atomic_int counts[BUCKETS_MAX];

static int fails(const char *operation, int descriptor, const char *name) {
    char path[8192] = "", link[64], thread[16];
    const char *at = getenv("FAIL_AT");
    prctl(PR_GET_NAME, thread);
    if (!name || (!at && strcmp(thread, "minio-volume") != 0)) return 0;
    snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    if (name[0] != '/' && readlink(link, path, 4095) < 0) return 0;
    strncat(path, name, 4095);
    if (strstr(path, getenv("FAIL_BELOW")) != path || access(getenv("FAIL_LOG"), 0) != 0) return 0;
    const char *mark = strstr(path, "fail-");
    int bucket = mark && !at && (strchr(mark, '/') || strcmp(operation, "statx") != 0 || !name[0]) ? atoi(mark + strlen("fail-")) : 0;
    int count = ++counts[bucket % BUCKETS_MAX];
    if (at || bucket) {
        if (count != (at ? atoi(at) : bucket)) return 0;
    } else if (count % OTHERS_DISTANCE != 0 || count / OTHERS_DISTANCE > OTHERS_MAX) {
        return 0;
    }
    FILE *log = fopen(getenv("FAIL_LOG"), "a");
    fprintf(log, "%s %s\n", operation, path);
    fclose(log);
    errno = EIO;
    return 1;
}

/* All of these take at most five integers or pointers. */
#define REPLACE(function, descriptor, name, failure)                             \
    long failing_##function(long, long, long, long, long) __asm__(#function);    \
    long failing_##function(long a, long b, long c, long d, long e) {            \
        static long (*_Atomic real)(long, long, long, long, long);               \
        int before = errno;                                                      \
        if (!real) real = dlsym(RTLD_NEXT, #function);                           \
        if (fails(#function, descriptor, (const char *)(name))) return failure;  \
        errno = before;                                                          \
        return real(a, b, c, d, e);                                              \
    }

REPLACE(open64, AT_FDCWD, a, -1)
REPLACE(opendir, AT_FDCWD, a, 0)
REPLACE(realpath, AT_FDCWD, a, 0)
REPLACE(rename, AT_FDCWD, a, -1)
REPLACE(unlink, AT_FDCWD, a, -1)
REPLACE(rmdir, AT_FDCWD, a, -1)
REPLACE(stat64, AT_FDCWD, a, -1)
REPLACE(lstat64, AT_FDCWD, a, -1)
REPLACE(statx, a, b, -1)
REPLACE(readdir64, dirfd((void *)a), "", 0)
REPLACE(read, a, "", -1)
REPLACE(pread64, a, "", -1)
REPLACE(pwrite64, a, "", -1)
REPLACE(fsync, a, "", -1)
