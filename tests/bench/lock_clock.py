"""Measures the processor time that the threads of a Python process spend while they hold the interpreter lock.

Python has no counter for that, and elapsed time would include the waits of a busy machine. But CPython signals one
condition variable whenever a thread has taken the lock, and another when it releases it (`Python/ceval_gil.c`). A small
library that is preloaded reads the thread's clock at both. It needs Linux and a C compiler.
"""

import ctypes
import hashlib
import subprocess
import time
from pathlib import Path

SOURCE = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <pthread.h>
#include <time.h>

static pthread_cond_t *taken, *released;
static __thread pthread_cond_t *last;
static __thread double since;
static double total;

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
    return time.tv_sec + time.tv_nsec * 1e-9;
}

int pthread_cond_signal(pthread_cond_t *condition) {
    static int (*original)(pthread_cond_t *);
    if (!original) original = dlsym(RTLD_NEXT, "pthread_cond_signal");
    last = condition;
    if (condition == taken) since = now();
    if (condition == released && since) total += now() - since;
    return original(condition);
}

void call_with_lock(void) { taken = last; }
void call_without_lock(void) { released = last; }
double held_seconds(void) { return total; }
"""


def build(folder):
    """Compile the library, and return the path for LD_PRELOAD."""
    library = Path(folder, "lock_clock.so")
    command = ["cc", "-O2", "-shared", "-fPIC", "-x", "c", "-", "-o", library, "-ldl"]
    subprocess.run(command, input=SOURCE, text=True, check=True)
    return library


def start():
    """Return a function that gives the seconds for which the lock has been held since this call.

    The clock is tried on work that holds the lock, and on work that releases it.
    """
    library = ctypes.CDLL(None)
    library.held_seconds.restype = ctypes.c_double
    library.call_without_lock()
    ctypes.PyDLL(None).call_with_lock()

    def held_share(work, argument):
        held, spent = library.held_seconds(), time.thread_time()
        work(argument)
        return (library.held_seconds() - held) / (time.thread_time() - spent)

    assert held_share(sum, range(200_000)) > 0.9, "the clock misses time under the lock"
    assert held_share(hashlib.sha256, bytes(2**24)) < 0.1, "the clock counts time without the lock"
    before = library.held_seconds()
    return lambda: library.held_seconds() - before
