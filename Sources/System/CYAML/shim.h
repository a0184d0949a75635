// Exposes the system's libyaml (Debian: libyaml-dev) to Swift.
#ifndef MOONRAFT_CYAML_SHIM_H
#define MOONRAFT_CYAML_SHIM_H

#include <yaml.h>

#endif
