// The key agreement and the cipher of the age format.
#include "ccrypto.h"

#include <openssl/err.h>
#include <openssl/evp.h>

static int derive(EVP_PKEY *own, const uint8_t *peer, uint8_t *out) {
    size_t length = MOONRAFT_X25519_BYTES;
    EVP_PKEY *other = EVP_PKEY_new_raw_public_key(EVP_PKEY_X25519, NULL, peer, MOONRAFT_X25519_BYTES);
    EVP_PKEY_CTX *context = other ? EVP_PKEY_CTX_new(own, NULL) : NULL;
    int done = context && EVP_PKEY_derive_init(context) == 1 && EVP_PKEY_derive_set_peer(context, other) == 1
        && EVP_PKEY_derive(context, out, &length) == 1;
    EVP_PKEY_CTX_free(context);
    EVP_PKEY_free(other);
    return done;
}

int moonraft_x25519(const uint8_t *secret, const uint8_t *peer, uint8_t *out) {
    size_t length = MOONRAFT_X25519_BYTES;
    EVP_PKEY *own = EVP_PKEY_new_raw_private_key(EVP_PKEY_X25519, NULL, secret, MOONRAFT_X25519_BYTES);
    int done = own && (peer ? derive(own, peer, out) : EVP_PKEY_get_raw_public_key(own, out, &length) == 1);
    EVP_PKEY_free(own);
    if (!done) ERR_clear_error();
    return done;
}

int moonraft_seal(const uint8_t *key, const uint8_t *nonce, const uint8_t *plain, int count, uint8_t *sealed) {
    int length = 0;
    EVP_CIPHER_CTX *context = EVP_CIPHER_CTX_new();
    int done = context && EVP_EncryptInit_ex(context, EVP_chacha20_poly1305(), NULL, key, nonce) == 1
        && (count == 0 || EVP_EncryptUpdate(context, sealed, &length, plain, count) == 1)
        && EVP_EncryptFinal_ex(context, sealed + count, &length) == 1
        && EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, MOONRAFT_TAG_BYTES, sealed + count) == 1;
    EVP_CIPHER_CTX_free(context);
    if (!done) ERR_clear_error();
    return done;
}

int moonraft_unseal(const uint8_t *key, const uint8_t *nonce, const uint8_t *sealed, int count, uint8_t *plain) {
    int length = 0;
    uint8_t nothing[1];
    EVP_CIPHER_CTX *context = EVP_CIPHER_CTX_new();
    int done = context && EVP_DecryptInit_ex(context, EVP_chacha20_poly1305(), NULL, key, nonce) == 1
        && (count == 0 || EVP_DecryptUpdate(context, plain, &length, sealed, count) == 1)
        && EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, MOONRAFT_TAG_BYTES, (void *)(sealed + count)) == 1
        && EVP_DecryptFinal_ex(context, nothing, &length) == 1;
    EVP_CIPHER_CTX_free(context);
    if (!done) ERR_clear_error();
    return done;
}
