// What the files of this target share.
#ifndef MOONRAFT_CCRYPTO_INTERNAL_H
#define MOONRAFT_CCRYPTO_INTERNAL_H

#include <openssl/evp.h>

// The algorithm of a `MOONRAFT_SHA…`; NULL if libcrypto does not have it.
const EVP_MD *moonraft_md(int function);

#endif
