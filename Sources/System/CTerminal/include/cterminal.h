// The terminal: hidden input, and the alternate screen. Its state is restored however the process ends.
#ifndef MOONRAFT_CTERMINAL_H
#define MOONRAFT_CTERMINAL_H

// Stops the terminal on standard input from showing what is typed, until moonraft_terminal_show_input is called or a
// signal ends the process. Returns -1 if standard input is not a terminal. For one thread at a time.
int moonraft_terminal_hide_input(void);

void moonraft_terminal_show_input(void);

// Reads the size of a terminal in characters. Returns -1, and leaves the values, if the descriptor is not a terminal or
// does not know its size.
int moonraft_terminal_size(int descriptor, int *_Nonnull columns, int *_Nonnull rows);

// Takes the whole screen: shows an empty one in place of the present one, without a cursor, and delivers each key at
// once and without echo. Standard input and output must be the terminal. Returns -1 if they are not.
//
// The screen returns to what it was with moonraft_screen_release, and when the process exits, crashes or is ended by a signal.
// While the process is suspended (Ctrl-Z), the shell has the old screen. For one thread at a time.
int moonraft_screen_take(void);

void moonraft_screen_release(void);

#endif
