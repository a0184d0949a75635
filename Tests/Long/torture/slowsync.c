/* Runs a program whose syncs can be delayed: slowsync CONTROL PROGRAM [ARGUMENT...]
 *
 * faultfs.c cannot do that to etcd, because Go calls the kernel without the C library. Here a seccomp filter hands each
 * fsync and fdatasync to a child process, which lets it continue later (seccomp_unotify(2), Linux 5.5). This needs no
 * privileges, and the program keeps the process id. The driver (slowsync.py) also maps the file CONTROL.
 */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* More than the threads of a member that sync at the same time. */
enum { MAX_WAITING_SYNCS = 8 };

static struct {
    _Atomic int32_t delay_ms; /* a change also affects the syncs that already wait */
    _Atomic int32_t delayed;  /* how many syncs had to wait */
} *control;
static int listener;
static pthread_mutex_t receiving = PTHREAD_MUTEX_INITIALIZER;

static int64_t now_us(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000 + time.tv_nsec / 1000;
}

static void *delay_syncs(void *unused) {
    for (;;) {
        struct seccomp_notif call = {0};
        pthread_mutex_lock(&receiving);
        int error = ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) == 0 ? 0 : errno;
        pthread_mutex_unlock(&receiving);
        /* A signal has interrupted the sync, and its caller repeats it. */
        if (error == ENOENT || error == EINTR) continue;
        if (error) errx(1, "cannot receive a sync: errno %d", error);

        if (control->delay_ms > 0) control->delayed++;
        int64_t begun = now_us(), left;
        while ((left = begun + control->delay_ms * 1000LL - now_us()) > 0) usleep(left < 10000 ? left : 10000);
        struct seccomp_notif_resp response = {.id = call.id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
        ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
    }
    return unused;
}

int main(int count, char **arguments) {
    if (count < 3) errx(2, "usage: slowsync CONTROL PROGRAM [ARGUMENT...]");
    control = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, open(arguments[1], O_RDWR | O_CLOEXEC), 0);
    if (control == MAP_FAILED) err(1, "%s", arguments[1]);

    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    listener = (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter);
    if (listener < 0) err(1, "seccomp");

    pid_t program = getpid(), child = fork();
    if (child < 0) err(1, "fork");
    if (child > 0) {
        execv(arguments[2], arguments + 2);
        err(1, "%s", arguments[2]);
    }
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != program) return 0;
    pthread_t thread;
    for (int i = 1; i < MAX_WAITING_SYNCS; i++) pthread_create(&thread, NULL, delay_syncs, NULL);
    delay_syncs(NULL);
}
