#define _GNU_SOURCE
#include "cterminal.h"

#include <signal.h>
#include <stddef.h>
#include <termios.h>
#include <unistd.h>

static const int ending_signals[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM};
enum { ending_signal_count = sizeof ending_signals / sizeof *ending_signals };

static struct termios visible;
static struct sigaction earlier[ending_signal_count];

static void show_and_end(int signal) {
    tcsetattr(STDIN_FILENO, TCSAFLUSH, &visible);
    // SA_RESETHAND has restored the default action, which ends the process when this handler returns.
    raise(signal);
}

int moonraft_terminal_hide_input(void) {
    if (tcgetattr(STDIN_FILENO, &visible) != 0) {
        return -1;
    }
    struct sigaction action = {.sa_handler = show_and_end, .sa_flags = (int)SA_RESETHAND};
    sigemptyset(&action.sa_mask);
    for (size_t index = 0; index < ending_signal_count; index++) {
        sigaction(ending_signals[index], &action, &earlier[index]);
    }
    struct termios hidden = visible;
    hidden.c_lflag &= ~(tcflag_t)ECHO;
    // A stopped process would leave the terminal without echo.
    hidden.c_cc[VSUSP] = _POSIX_VDISABLE;
    return tcsetattr(STDIN_FILENO, TCSAFLUSH, &hidden);
}

void moonraft_terminal_show_input(void) {
    tcsetattr(STDIN_FILENO, TCSAFLUSH, &visible);
    for (size_t index = 0; index < ending_signal_count; index++) {
        sigaction(ending_signals[index], &earlier[index], NULL);
    }
}
