/* Preloaded into a program on Linux, this starts COUNT idle threads before `main`, as OpenBLAS does.
 * With UNBLOCK, they unblock all signals. */

#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

static void *idle(void *unused) {
#ifdef UNBLOCK
    sigset_t none;
    sigemptyset(&none);
    pthread_sigmask(SIG_SETMASK, &none, NULL);
#endif
    for (;;) pause();
    return unused;
}

__attribute__((constructor)) static void start(void) {
    pthread_attr_t attributes;
    pthread_attr_init(&attributes);
    pthread_attr_setstacksize(&attributes, 256 * 1024);
    for (int started = 0; started < COUNT; started++) {
        pthread_t thread;
        if (pthread_create(&thread, &attributes, idle, NULL) != 0) abort();
    }
}
