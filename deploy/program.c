// The packaged program: moonctl by that name and as etcdctl, the server by any other (scripts/link-program.sh).
#include <string.h>

int moonctl_main(int count, char **arguments);
int MoonraftServer_main(int count, char **arguments);

int main(int count, char **arguments) {
    const char *slash = strrchr(arguments[0], '/');
    const char *name = slash ? slash + 1 : arguments[0];
    int is_client = strcmp(name, "moonctl") == 0 || strcmp(name, "etcdctl") == 0;
    return is_client ? moonctl_main(count, arguments) : MoonraftServer_main(count, arguments);
}
