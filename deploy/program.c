// The packaged program: moonctl by that name, the server by any other (scripts/package.sh).
#include <string.h>

int moonctl_main(int count, char **arguments);
int moonraft_main(int count, char **arguments);

int main(int count, char **arguments) {
    const char *slash = strrchr(arguments[0], '/');
    const char *name = slash ? slash + 1 : arguments[0];
    return strcmp(name, "moonctl") == 0 ? moonctl_main(count, arguments) : moonraft_main(count, arguments);
}
