// Exposes the system's libzstd (Debian: libzstd-dev) to Swift.
#ifndef MOONRAFT_CZSTD_SHIM_H
#define MOONRAFT_CZSTD_SHIM_H

#include <zstd.h>

#endif
