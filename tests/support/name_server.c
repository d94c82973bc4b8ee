/* Preloaded into a client, this replaces the name server. A look-up of a name that starts with
 * "hung" never returns, and appends a byte to the file $LOOK_UPS. Any other name is 127.0.0.1,
 * after 20 ms, so that the look-ups for several masters always overlap. The name "both" is
 * also 127.0.0.2. */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    if (strncmp(name, "hung", 4) == 0) {
        int file = open(getenv("LOOK_UPS"), O_WRONLY | O_APPEND);
        if (write(file, ".", 1) != 1) abort();
        close(file);
        for (;;) pause();
    }
    usleep(20000);
    __typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    int error = real("127.0.0.1", service, hints, found);
    if (error != 0 || strcmp(name, "both") != 0) return error;
    while (*found != NULL) found = &(*found)->ai_next;
    return real("127.0.0.2", service, hints, found);
}
