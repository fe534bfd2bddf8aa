/* Preloaded into servers under test. Replaces the resolver, so that no query leaves the process,
 * and acts as a firewall. Files in the directory $OUTAGE control both:
 *
 *   NAME          the IP address of NAME, or "hang"; anything else fails the lookup
 *   no-ipv6-route every name also has an IPv6 address, to which there is no route
 *   block-PID-IP  the process PID cannot open new connections to IP
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dlfcn.h>
#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int has_file(const char *name) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", getenv("OUTAGE"), name);
    return access(path, F_OK) == 0;
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                struct addrinfo **found) {
    __typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    char path[4096], answer[64];
    struct in_addr parsed;
    snprintf(path, sizeof path, "%s/%s", getenv("OUTAGE"), name);
    for (;;) {
        FILE *file = fopen(path, "r");
        if (!file) return EAI_NONAME;
        if (!fgets(answer, sizeof answer, file)) answer[0] = 0;
        fclose(file);
        if (strcmp(answer, "hang") != 0) break;
        usleep(50000);
    }
    int error = inet_pton(AF_INET, answer, &parsed) ? real(answer, service, hints, found) : EAI_AGAIN;
    if (error || !has_file("no-ipv6-route")) return error;
    struct addrinfo *last = *found;
    while (last->ai_next) last = last->ai_next;
    return real("::1", service, hints, &last->ai_next);
}

int connect(int socket, const struct sockaddr *to, socklen_t length) {
    int (*real)(int, const struct sockaddr *, socklen_t) = dlsym(RTLD_NEXT, "connect");
    char path[4096], ip[INET_ADDRSTRLEN];
    if (to->sa_family == AF_INET6 && has_file("no-ipv6-route")) {
        errno = ENETUNREACH;
        return -1;
    }
    if (to->sa_family == AF_INET) {
        inet_ntop(AF_INET, &((const struct sockaddr_in *)to)->sin_addr, ip, sizeof ip);
        snprintf(path, sizeof path, "%s/block-%d-%s", getenv("OUTAGE"), getpid(), ip);
        if (access(path, F_OK) == 0) {
            errno = EHOSTUNREACH;
            return -1;
        }
    }
    return real(socket, to, length);
}
