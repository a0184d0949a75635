// Keys: from PEM, from numbers, new ones, and back.
#include <limits.h>
#include <openssl/bn.h>
#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/param_build.h>
#include <openssl/pem.h>
#include <openssl/x509.h>
#include <string.h>

#include "ccrypto.h"

static const struct {
    int kind;
    const char *group;
    size_t bytes;
} curves[] = {
    {MOONRAFT_KEY_P256, "prime256v1", 32},
    {MOONRAFT_KEY_P384, "secp384r1", 48},
    {MOONRAFT_KEY_P521, "secp521r1", 66},
};
enum { CURVES = sizeof curves / sizeof curves[0] };

int moonraft_key_kind(const moonraft_key *key) {
    switch (EVP_PKEY_get_base_id(key)) {
    case EVP_PKEY_RSA: return MOONRAFT_KEY_RSA;
    case EVP_PKEY_ED25519: return MOONRAFT_KEY_ED25519;
    case EVP_PKEY_EC: break;
    default: return MOONRAFT_KEY_OTHER;
    }
    char group[32] = "";
    size_t length = 0;
    if (EVP_PKEY_get_group_name(key, group, sizeof group, &length) == 1) {
        for (int i = 0; i < CURVES; i++) {
            if (strcmp(group, curves[i].group) == 0) return curves[i].kind;
        }
    }
    ERR_clear_error();
    return MOONRAFT_KEY_OTHER;
}

int moonraft_key_bits(const moonraft_key *key) { return EVP_PKEY_get_bits(key); }

// Whether the public numbers of an RSA key can be used. Odd numbers only, and an exponent of at most 33 bits: larger
// ones make each verification slow, and no tool creates them.
static int is_sound_rsa(const EVP_PKEY *key) {
    BIGNUM *n = NULL, *e = NULL;
    int is_sound = EVP_PKEY_get_bn_param(key, OSSL_PKEY_PARAM_RSA_N, &n) == 1
        && EVP_PKEY_get_bn_param(key, OSSL_PKEY_PARAM_RSA_E, &e) == 1 && BN_is_odd(n) && BN_is_odd(e) && !BN_is_one(e)
        && BN_num_bits(e) <= 33 && BN_ucmp(n, e) > 0;
    BN_free(n);
    BN_free(e);
    return is_sound;
}

// Returns the key if it is of a known kind, and frees any other.
static EVP_PKEY *accepted(EVP_PKEY *key) {
    int kind = key ? moonraft_key_kind(key) : MOONRAFT_KEY_OTHER;
    if (kind == MOONRAFT_KEY_OTHER || (kind == MOONRAFT_KEY_RSA && !is_sound_rsa(key))) {
        EVP_PKEY_free(key);
        key = NULL;
    }
    ERR_clear_error();
    return key;
}

// ---- PEM ----

// Fails instead of prompting on the terminal.
static int no_password(char *out, int size, int for_writing, void *context) {
    (void)out, (void)size, (void)for_writing, (void)context;
    return -1;
}

moonraft_key *moonraft_key_from_public_pem(const void *text, size_t count) {
    BIO *input = count <= INT_MAX ? BIO_new_mem_buf(text, (int)count) : NULL;
    char *name = NULL, *header = NULL;
    unsigned char *bytes = NULL;
    long length = 0;
    EVP_PKEY *key = NULL;
    if (input && PEM_read_bio(input, &name, &header, &bytes, &length) == 1) {
        const unsigned char *cursor = bytes;
        if (strcmp(name, PEM_STRING_PUBLIC) == 0) {
            key = d2i_PUBKEY(NULL, &cursor, length);
        } else if (strcmp(name, PEM_STRING_RSA_PUBLIC) == 0) {
            key = d2i_PublicKey(EVP_PKEY_RSA, NULL, &cursor, length);
        } else if (strcmp(name, PEM_STRING_X509) == 0) {
            X509 *certificate = d2i_X509(NULL, &cursor, length);
            if (certificate) key = X509_get_pubkey(certificate);
            X509_free(certificate);
        }
    }
    OPENSSL_free(name);
    OPENSSL_free(header);
    OPENSSL_free(bytes);
    BIO_free(input);
    return accepted(key);
}

moonraft_key *moonraft_key_from_private_pem(const void *text, size_t count) {
    BIO *input = count <= INT_MAX ? BIO_new_mem_buf(text, (int)count) : NULL;
    EVP_PKEY *key = input ? PEM_read_bio_PrivateKey(input, NULL, no_password, NULL) : NULL;
    BIO_free(input);
    return accepted(key);
}

int moonraft_key_pem(const moonraft_key *key, int is_private, char *out, size_t capacity) {
    // Memory that is wiped when it is freed.
    BIO *output = BIO_new(BIO_s_secmem());
    int done = output
        && (is_private ? PEM_write_bio_PKCS8PrivateKey(output, key, NULL, NULL, 0, NULL, NULL)
                       : PEM_write_bio_PUBKEY(output, key))
            == 1;
    char *text = NULL;
    long length = done ? BIO_get_mem_data(output, &text) : 0;
    if (length < 0 || (size_t)length > capacity) length = 0;
    if (length > 0) memcpy(out, text, (size_t)length);
    BIO_free(output);
    ERR_clear_error();
    return (int)length;
}

// ---- Numbers ----

static EVP_PKEY *from_parameters(const char *type, int is_private, OSSL_PARAM_BLD *builder) {
    OSSL_PARAM *parameters = builder ? OSSL_PARAM_BLD_to_param(builder) : NULL;
    EVP_PKEY_CTX *context = EVP_PKEY_CTX_new_from_name(NULL, type, NULL);
    EVP_PKEY *key = NULL;
    if (!parameters || !context || EVP_PKEY_fromdata_init(context) != 1
        || EVP_PKEY_fromdata(context, &key, is_private ? EVP_PKEY_KEYPAIR : EVP_PKEY_PUBLIC_KEY, parameters) != 1) {
        key = NULL;
    }
    EVP_PKEY_CTX_free(context);
    OSSL_PARAM_free(parameters);
    return accepted(key);
}

// More digits than any RSA key that is accepted.
enum { MAXIMUM_NUMBER = 4096 };

static BIGNUM *number(moonraft_bytes bytes) {
    if (bytes.count > MAXIMUM_NUMBER) return NULL;
    return BN_bin2bn(bytes.start, (int)bytes.count, NULL);
}

moonraft_key *moonraft_key_from_rsa(const moonraft_bytes *numbers, int count) {
    static const char *const names[] = {
        OSSL_PKEY_PARAM_RSA_N,         OSSL_PKEY_PARAM_RSA_E,         OSSL_PKEY_PARAM_RSA_D,
        OSSL_PKEY_PARAM_RSA_FACTOR1,   OSSL_PKEY_PARAM_RSA_FACTOR2,   OSSL_PKEY_PARAM_RSA_EXPONENT1,
        OSSL_PKEY_PARAM_RSA_EXPONENT2, OSSL_PKEY_PARAM_RSA_COEFFICIENT1,
    };
    if (count != 2 && count != 8) return NULL;
    OSSL_PARAM_BLD *builder = OSSL_PARAM_BLD_new();
    BIGNUM *values[8] = {NULL};
    int done = builder != NULL;
    for (int i = 0; done && i < count; i++) {
        values[i] = number(numbers[i]);
        done = values[i] && OSSL_PARAM_BLD_push_BN(builder, names[i], values[i]) == 1;
    }
    EVP_PKEY *key = done ? from_parameters("RSA", count == 8, builder) : NULL;
    OSSL_PARAM_BLD_free(builder);
    for (int i = 0; i < count; i++) BN_clear_free(values[i]);
    ERR_clear_error();
    return key;
}

moonraft_key *moonraft_key_from_curve(int kind, moonraft_bytes x, moonraft_bytes y, moonraft_bytes d) {
    int curve = 0;
    while (curve < CURVES && curves[curve].kind != kind) curve++;
    if (curve == CURVES) return NULL;
    size_t size = curves[curve].bytes;
    if (x.count != size || y.count != size || (d.count != 0 && d.count != size)) return NULL;
    unsigned char point[1 + 2 * 66] = {POINT_CONVERSION_UNCOMPRESSED};
    memcpy(point + 1, x.start, size);
    memcpy(point + 1 + size, y.start, size);
    OSSL_PARAM_BLD *builder = OSSL_PARAM_BLD_new();
    BIGNUM *secret = d.count ? number(d) : NULL;
    int done = builder && (!d.count || secret)
        && OSSL_PARAM_BLD_push_utf8_string(builder, OSSL_PKEY_PARAM_GROUP_NAME, curves[curve].group, 0) == 1
        && OSSL_PARAM_BLD_push_octet_string(builder, OSSL_PKEY_PARAM_PUB_KEY, point, 1 + 2 * size) == 1
        && (!secret || OSSL_PARAM_BLD_push_BN(builder, OSSL_PKEY_PARAM_PRIV_KEY, secret) == 1);
    // OpenSSL rejects a point that is not on the curve.
    EVP_PKEY *key = done ? from_parameters("EC", secret != NULL, builder) : NULL;
    OSSL_PARAM_BLD_free(builder);
    BN_clear_free(secret);
    ERR_clear_error();
    return key;
}

moonraft_key *moonraft_key_from_ed25519(moonraft_bytes key, int is_private) {
    return accepted(
        is_private ? EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, key.start, key.count)
                   : EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, key.start, key.count));
}

int moonraft_key_number(const moonraft_key *key, int number, uint8_t *out, size_t capacity) {
    int kind = moonraft_key_kind(key);
    if (kind == MOONRAFT_KEY_ED25519) {
        size_t length = capacity;
        int done = number == MOONRAFT_CURVE_X && EVP_PKEY_get_raw_public_key(key, out, &length) == 1;
        ERR_clear_error();
        return done ? (int)length : 0;
    }
    static const char *const names[] = {
        OSSL_PKEY_PARAM_RSA_N, OSSL_PKEY_PARAM_RSA_E, OSSL_PKEY_PARAM_EC_PUB_X, OSSL_PKEY_PARAM_EC_PUB_Y};
    if (number < 0 || number > 3) return 0;
    BIGNUM *value = NULL;
    int length = 0;
    if (EVP_PKEY_get_bn_param(key, names[number], &value) == 1) {
        length = BN_num_bytes(value);
        // Coordinates have a fixed size, with zeros in front.
        for (int i = 0; i < CURVES; i++) {
            if (curves[i].kind == kind) length = (int)curves[i].bytes;
        }
        if ((size_t)length > capacity || BN_bn2binpad(value, out, length) != length) length = 0;
    }
    BN_free(value);
    ERR_clear_error();
    return length;
}

// ---- Lifetime ----

moonraft_key *moonraft_key_generate(int kind) {
    if (kind == MOONRAFT_KEY_RSA) return accepted(EVP_PKEY_Q_keygen(NULL, NULL, "RSA", (size_t)2048));
    if (kind == MOONRAFT_KEY_ED25519) return accepted(EVP_PKEY_Q_keygen(NULL, NULL, "ED25519"));
    for (int i = 0; i < CURVES; i++) {
        if (curves[i].kind == kind) return accepted(EVP_PKEY_Q_keygen(NULL, NULL, "EC", curves[i].group));
    }
    return NULL;
}

void moonraft_key_free(moonraft_key *key) { EVP_PKEY_free(key); }
