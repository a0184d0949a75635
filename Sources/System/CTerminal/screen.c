#define _GNU_SOURCE
#include "cterminal.h"

#include <errno.h>
#include <signal.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

int moonraft_terminal_size(int descriptor, int *columns, int *rows) {
    struct winsize size;
    if (ioctl(descriptor, TIOCGWINSZ, &size) != 0 || size.ws_col == 0 || size.ws_row == 0) {
        return -1;
    }
    *columns = size.ws_col;
    *rows = size.ws_row;
    return 0;
}

// Crashes are among them: a Swift program that traps ends with SIGILL or SIGTRAP.
static const int ending_signals[] = {SIGHUP, SIGINT,  SIGQUIT, SIGTERM, SIGPIPE, SIGILL,
                                     SIGTRAP, SIGABRT, SIGBUS,  SIGFPE,  SIGSEGV};
enum { ending_signal_count = sizeof ending_signals / sizeof *ending_signals };

static struct termios ordinary;
static struct sigaction earlier[ending_signal_count];
static struct sigaction earlier_stop;
static int is_taken;

// The alternate screen, and the cursor.
static const char enter[] = "\033[?1049h\033[?25l\033[H\033[2J";
static const char leave[] = "\033[0m\033[?25h\033[?1049l";

// These two only make calls that are allowed in signal handlers.
static void show(const char *text) {
    size_t left = strlen(text);
    while (left > 0) {
        ssize_t count = write(STDOUT_FILENO, text, left);
        if (count < 0 && errno != EINTR) {
            return;
        }
        if (count > 0) {
            text += count;
            left -= (size_t)count;
        }
    }
}

static void set_keys_raw(void) {
    struct termios raw = ordinary;
    // Ctrl-C, Ctrl-\ and Ctrl-Z still send their signals.
    raw.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
    raw.c_cc[VMIN] = 1;
    raw.c_cc[VTIME] = 0;
    tcsetattr(STDIN_FILENO, TCSANOW, &raw);
}

static void give_back(void) {
    show(leave);
    tcsetattr(STDIN_FILENO, TCSAFLUSH, &ordinary);
}

static void give_back_and_end(int signal) {
    give_back();
    // SA_RESETHAND has restored the default action, which ends the process when this handler returns.
    raise(signal);
}

static void give_back_and_stop(int signal) {
    (void)signal;
    int error = errno;
    give_back();
    raise(SIGSTOP);
    // Here the process continues in the foreground.
    set_keys_raw();
    show(enter);
    errno = error;
}

int moonraft_screen_take(void) {
    static int is_registered;
    if (!isatty(STDOUT_FILENO) || tcgetattr(STDIN_FILENO, &ordinary) != 0) {
        return -1;
    }
    struct sigaction action = {.sa_handler = give_back_and_end, .sa_flags = (int)SA_RESETHAND};
    sigemptyset(&action.sa_mask);
    for (size_t index = 0; index < ending_signal_count; index++) {
        sigaction(ending_signals[index], &action, &earlier[index]);
    }
    struct sigaction stop = {.sa_handler = give_back_and_stop, .sa_flags = SA_RESTART};
    sigemptyset(&stop.sa_mask);
    sigaction(SIGTSTP, &stop, &earlier_stop);
    if (!is_registered) {
        atexit(moonraft_screen_release);
        is_registered = 1;
    }
    is_taken = 1;
    set_keys_raw();
    show(enter);
    return 0;
}

void moonraft_screen_release(void) {
    if (!is_taken) {
        return;
    }
    is_taken = 0;
    give_back();
    for (size_t index = 0; index < ending_signal_count; index++) {
        sigaction(ending_signals[index], &earlier[index], NULL);
    }
    sigaction(SIGTSTP, &earlier_stop, NULL);
}
