// Digests, HMAC and random bytes.
#include "ccrypto.h"

#include <limits.h>
#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/params.h>
#include <openssl/rand.h>
#include <pthread.h>

#include "internal.h"

// Finding an algorithm takes longer than hashing a short string, so each is looked up once and kept.
static EVP_MD *functions[MOONRAFT_HASH_COUNT];
static EVP_MAC *hmac;
// Each thread keeps a context for short strings, because a new one costs half as much as the hash.
static pthread_key_t thread_context;
static int has_thread_context;
static pthread_once_t once = PTHREAD_ONCE_INIT;

static const char *const names[] = {"SHA1", "SHA256", "SHA384", "SHA512", "MD5"};

static void free_context(void *context) { EVP_MD_CTX_free(context); }

static void fetch(void) {
    has_thread_context = pthread_key_create(&thread_context, free_context) == 0;
    for (int i = 0; i < MOONRAFT_HASH_COUNT; i++) functions[i] = EVP_MD_fetch(NULL, names[i], NULL);
    // FIPS mode has no MD5. S3 needs it as a checksum, which protects nothing, so it may come from a context without that mode.
    if (!functions[MOONRAFT_MD5]) functions[MOONRAFT_MD5] = EVP_MD_fetch(OSSL_LIB_CTX_new(), "MD5", "-fips");
    hmac = EVP_MAC_fetch(NULL, "HMAC", NULL);
    ERR_clear_error();
}

const EVP_MD *moonraft_md(int function) {
    pthread_once(&once, fetch);
    return function >= 0 && function < MOONRAFT_HASH_COUNT ? functions[function] : NULL;
}

int moonraft_hash(int function, const void *bytes, size_t count, uint8_t *out) {
    const EVP_MD *md = moonraft_md(function);
    if (!md) return 0;
    EVP_MD_CTX *context = has_thread_context ? pthread_getspecific(thread_context) : NULL;
    int is_kept = context != NULL;
    if (!context) {
        context = EVP_MD_CTX_new();
        is_kept = context && has_thread_context && pthread_setspecific(thread_context, context) == 0;
    }
    unsigned int length = 0;
    int done = context && EVP_DigestInit_ex2(context, md, NULL) == 1 && EVP_DigestUpdate(context, bytes, count) == 1
        && EVP_DigestFinal_ex(context, out, &length) == 1;
    if (!is_kept) EVP_MD_CTX_free(context);
    if (!done) ERR_clear_error();
    return done ? (int)length : 0;
}

moonraft_running_hash *moonraft_running_hash_create(int function) {
    const EVP_MD *md = moonraft_md(function);
    EVP_MD_CTX *context = md ? EVP_MD_CTX_new() : NULL;
    if (context && EVP_DigestInit_ex2(context, md, NULL) == 1) return context;
    EVP_MD_CTX_free(context);
    ERR_clear_error();
    return NULL;
}

int moonraft_running_hash_update(moonraft_running_hash *hash, const void *bytes, size_t count) {
    return EVP_DigestUpdate(hash, bytes, count);
}

int moonraft_running_hash_digest(const moonraft_running_hash *hash, uint8_t *out) {
    unsigned int length = 0;
    EVP_MD_CTX *copy = EVP_MD_CTX_new();
    int done = copy && EVP_MD_CTX_copy_ex(copy, hash) == 1 && EVP_DigestFinal_ex(copy, out, &length) == 1;
    EVP_MD_CTX_free(copy);
    if (!done) ERR_clear_error();
    return done ? (int)length : 0;
}

void moonraft_running_hash_free(moonraft_running_hash *hash) { EVP_MD_CTX_free(hash); }

moonraft_hmac *moonraft_hmac_create(int function, const void *key, size_t count) {
    if (!moonraft_md(function) || !hmac) return NULL;
    OSSL_PARAM parameters[] = {
        OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_DIGEST, (char *)names[function], 0),
        OSSL_PARAM_construct_end(),
    };
    EVP_MAC_CTX *context = EVP_MAC_CTX_new(hmac);
    // An empty key needs an address too: without one, OpenSSL would wait for the key.
    if (context && EVP_MAC_init(context, count ? key : "", count, parameters) == 1) return context;
    EVP_MAC_CTX_free(context);
    ERR_clear_error();
    return NULL;
}

int moonraft_hmac_code(const moonraft_hmac *key, const void *bytes, size_t count, uint8_t *out) {
    size_t length = 0;
    EVP_MAC_CTX *copy = EVP_MAC_CTX_dup(key);
    int done = copy && EVP_MAC_update(copy, bytes, count) == 1
        && EVP_MAC_final(copy, out, &length, MOONRAFT_DIGEST_BYTES) == 1;
    EVP_MAC_CTX_free(copy);
    if (!done) ERR_clear_error();
    return done ? (int)length : 0;
}

void moonraft_hmac_free(moonraft_hmac *key) { EVP_MAC_CTX_free(key); }

int moonraft_constant_time_equal(const void *a, const void *b, size_t count) {
    return CRYPTO_memcmp(a, b, count) == 0;
}

int moonraft_random(void *out, size_t count) {
    if (count <= INT_MAX && RAND_bytes(out, (int)count) == 1) return 1;
    ERR_clear_error();
    return 0;
}

void moonraft_wipe(void *bytes, size_t count) { OPENSSL_cleanse(bytes, count); }
