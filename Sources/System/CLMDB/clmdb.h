// The LMDB C interface as installed by Debian's liblmdb-dev.
#ifndef MOONRAFT_CLMDB_H
#define MOONRAFT_CLMDB_H

#include <lmdb.h>

#if MDB_VERSION_MAJOR != 0 || MDB_VERSION_MINOR != 9
#error "Moonraft needs LMDB 0.9. Later versions have another file format."
#endif

#endif
