/* With LD_PRELOAD, makes a process leak 4 KiB a second. It shows that the soak test finds a leak. */
#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>

static void *volatile lost;

static void *leak(void *unused) {
    for (;;) {
        lost = malloc(4096);
        sleep(1);
    }
    return unused;
}

__attribute__((constructor)) static void start(void) {
    pthread_t thread;
    pthread_create(&thread, NULL, leak, NULL);
}
