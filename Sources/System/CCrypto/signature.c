// Signatures as JSON web tokens hold them.
#include <limits.h>
#include <openssl/bn.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/rsa.h>

#include "ccrypto.h"
#include "internal.h"

// Bytes of one number of a signature on the key's curve; 0 for other keys.
static int number_bytes(int kind) {
    switch (kind) {
    case MOONRAFT_KEY_P256: return 32;
    case MOONRAFT_KEY_P384: return 48;
    case MOONRAFT_KEY_P521: return 66;
    default: return 0;
    }
}

// OpenSSL's form of a signature on a curve, to be freed; NULL if the numbers do not have the right size.
static unsigned char *der_from_numbers(moonraft_bytes signature, int size, int *length) {
    if (signature.count != 2 * (size_t)size) return NULL;
    BIGNUM *r = BN_bin2bn(signature.start, size, NULL);
    BIGNUM *s = BN_bin2bn(signature.start + size, size, NULL);
    ECDSA_SIG *pair = ECDSA_SIG_new();
    unsigned char *der = NULL;
    if (r && s && pair && ECDSA_SIG_set0(pair, r, s) == 1) {
        // The pair owns the numbers now.
        *length = i2d_ECDSA_SIG(pair, &der);
    } else {
        BN_free(r);
        BN_free(s);
    }
    ECDSA_SIG_free(pair);
    return der;
}

static int numbers_from_der(const unsigned char *der, size_t length, int size, uint8_t *out) {
    ECDSA_SIG *pair = d2i_ECDSA_SIG(NULL, &der, (long)length);
    int done = pair && BN_bn2binpad(ECDSA_SIG_get0_r(pair), out, size) == size
        && BN_bn2binpad(ECDSA_SIG_get0_s(pair), out + size, size) == size;
    ECDSA_SIG_free(pair);
    return done ? 2 * size : 0;
}

// RFC 7518 requires a salt as long as the digest.
static int set_padding(EVP_PKEY_CTX *context, int kind, int is_pss) {
    if (kind != MOONRAFT_KEY_RSA) return 1;
    if (!is_pss) return EVP_PKEY_CTX_set_rsa_padding(context, RSA_PKCS1_PADDING) == 1;
    return EVP_PKEY_CTX_set_rsa_padding(context, RSA_PKCS1_PSS_PADDING) == 1
        && EVP_PKEY_CTX_set_rsa_pss_saltlen(context, RSA_PSS_SALTLEN_DIGEST) == 1;
}

int moonraft_verify(
    moonraft_key *key, int function, int is_pss, moonraft_bytes message, moonraft_bytes signature) {
    int kind = moonraft_key_kind(key);
    const EVP_MD *md = kind == MOONRAFT_KEY_ED25519 ? NULL : moonraft_md(function);
    if (!md && kind != MOONRAFT_KEY_ED25519) return 0;
    unsigned char *der = NULL;
    int size = number_bytes(kind);
    if (size) {
        int length = 0;
        der = der_from_numbers(signature, size, &length);
        if (!der || length <= 0) return ERR_clear_error(), 0;
        signature = (moonraft_bytes){der, (size_t)length};
    }
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    EVP_PKEY_CTX *options = NULL;
    int is_valid = context && EVP_DigestVerifyInit(context, &options, md, NULL, key) == 1
        && set_padding(options, kind, is_pss)
        && EVP_DigestVerify(context, signature.start, signature.count, message.start, message.count) == 1;
    EVP_MD_CTX_free(context);
    OPENSSL_free(der);
    ERR_clear_error();
    return is_valid;
}

int moonraft_sign(moonraft_key *key, int function, int is_pss, moonraft_bytes message, uint8_t *out) {
    int kind = moonraft_key_kind(key);
    const EVP_MD *md = kind == MOONRAFT_KEY_ED25519 ? NULL : moonraft_md(function);
    if (!md && kind != MOONRAFT_KEY_ED25519) return 0;
    unsigned char signature[MOONRAFT_SIGNATURE_BYTES];
    size_t length = sizeof signature;
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    EVP_PKEY_CTX *options = NULL;
    int done = context && EVP_DigestSignInit(context, &options, md, NULL, key) == 1
        && set_padding(options, kind, is_pss)
        && EVP_DigestSign(context, signature, &length, message.start, message.count) == 1;
    EVP_MD_CTX_free(context);
    int size = number_bytes(kind);
    if (done && size) {
        length = (size_t)numbers_from_der(signature, length, size, out);
    } else if (done) {
        for (size_t i = 0; i < length; i++) out[i] = signature[i];
    }
    ERR_clear_error();
    return done ? (int)length : 0;
}
