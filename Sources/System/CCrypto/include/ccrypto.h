// Digests, message authentication, random bytes, encryption and signatures, computed by OpenSSL's libcrypto.
//
// Swift includes only this header, and never one of OpenSSL's. Every function is thread-safe, except that a running
// hash belongs to one thread. Functions that can fail leave nothing in OpenSSL's queue of errors, because TLS reads it.
#ifndef MOONRAFT_CCRYPTO_H
#define MOONRAFT_CCRYPTO_H

#include <stddef.h>
#include <stdint.h>

// ---- Digests ----

enum {
    MOONRAFT_SHA1,
    MOONRAFT_SHA256,
    MOONRAFT_SHA384,
    MOONRAFT_SHA512,
    MOONRAFT_MD5,
    MOONRAFT_HASH_COUNT,
};

// The size of the longest digest. Every `out` below has room for it.
#define MOONRAFT_DIGEST_BYTES 64

// Returns the length of the digest, or 0 if libcrypto cannot compute it.
int moonraft_hash(int function, const void *bytes, size_t count, uint8_t *out);

// A hash that takes its input in chunks.
typedef struct evp_md_ctx_st moonraft_running_hash;

moonraft_running_hash *moonraft_running_hash_create(int function);
int moonraft_running_hash_update(moonraft_running_hash *hash, const void *bytes, size_t count);
// The digest of the input so far, as `moonraft_hash` returns it. More input may follow.
int moonraft_running_hash_digest(const moonraft_running_hash *hash, uint8_t *out);
void moonraft_running_hash_free(moonraft_running_hash *hash);

// ---- Message authentication ----

// A key for HMAC. It is prepared once, which costs as much as its use.
typedef struct evp_mac_ctx_st moonraft_hmac;

moonraft_hmac *moonraft_hmac_create(int function, const void *key, size_t count);
// Returns the length of the code, or 0.
int moonraft_hmac_code(const moonraft_hmac *key, const void *bytes, size_t count, uint8_t *out);
void moonraft_hmac_free(moonraft_hmac *key);

// ---- Secrets ----

// Whether two strings of the same length are equal, in a time that does not depend on their bytes.
int moonraft_constant_time_equal(const void *a, const void *b, size_t count);
// Returns 0 if the system gives no random bytes.
int moonraft_random(void *out, size_t count);
void moonraft_wipe(void *bytes, size_t count);

// ---- Encryption ----

#define MOONRAFT_X25519_BYTES 32
#define MOONRAFT_TAG_BYTES 16

// X25519 (RFC 7748). Without `peer` it computes the public key. Returns 0 if `peer` has a low order.
int moonraft_x25519(const uint8_t *secret, const uint8_t *peer, uint8_t *out);

// ChaCha20-Poly1305 (RFC 8439) with a key of 32 bytes and a nonce of 12. The sealed text is the plain one followed by a tag.
// `count` is the length of the plain text in both. They return 1, or 0 for a wrong tag.
int moonraft_seal(const uint8_t *key, const uint8_t *nonce, const uint8_t *plain, int count, uint8_t *sealed);
int moonraft_unseal(const uint8_t *key, const uint8_t *nonce, const uint8_t *sealed, int count, uint8_t *plain);

// ---- Keys ----

// A public key, or a private key with its public half.
typedef struct evp_pkey_st moonraft_key;

enum {
    MOONRAFT_KEY_OTHER,
    MOONRAFT_KEY_RSA,
    MOONRAFT_KEY_P256,
    MOONRAFT_KEY_P384,
    MOONRAFT_KEY_P521,
    MOONRAFT_KEY_ED25519,
};

typedef struct {
    const uint8_t *start;
    size_t count;
} moonraft_bytes;

// These return NULL if the text or the numbers are not a key of a known kind. All numbers are big endian.

// The first block of the text: a public key, an RSA public key or a certificate.
moonraft_key *moonraft_key_from_public_pem(const void *text, size_t count);
// A private key without a password.
moonraft_key *moonraft_key_from_private_pem(const void *text, size_t count);
// `n` and `e`; for a private key also `d`, `p`, `q`, `dp`, `dq` and `qi`.
moonraft_key *moonraft_key_from_rsa(const moonraft_bytes *numbers, int count);
// `d` is empty for a public key.
moonraft_key *moonraft_key_from_curve(int kind, moonraft_bytes x, moonraft_bytes y, moonraft_bytes d);
moonraft_key *moonraft_key_from_ed25519(moonraft_bytes key, int is_private);
moonraft_key *moonraft_key_generate(int kind);

void moonraft_key_free(moonraft_key *key);

int moonraft_key_kind(const moonraft_key *key);
int moonraft_key_bits(const moonraft_key *key);

enum {
    MOONRAFT_RSA_N,
    MOONRAFT_RSA_E,
    MOONRAFT_CURVE_X,
    MOONRAFT_CURVE_Y,
};

// The length of a public number of the key, which is written to `out`; 0 if it has none, or if there is no room.
int moonraft_key_number(const moonraft_key *key, int number, uint8_t *out, size_t capacity);
// The length of the key as PEM; 0 if there is no room.
int moonraft_key_pem(const moonraft_key *key, int is_private, char *out, size_t capacity);

// ---- Signatures ----

// Signatures have the form of JSON web tokens (RFC 7518): on a curve, two numbers of the curve's size.
// The longest is that of an RSA key with 16,384 bits.
#define MOONRAFT_SIGNATURE_BYTES 2048

// `function` is ignored for Ed25519, and `is_pss` for everything but RSA. Returns 1 if the signature is valid.
int moonraft_verify(
    moonraft_key *key, int function, int is_pss, moonraft_bytes message, moonraft_bytes signature);
// Returns the length of the signature, or 0.
int moonraft_sign(moonraft_key *key, int function, int is_pss, moonraft_bytes message, uint8_t *out);

#endif
