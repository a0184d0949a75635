#ifndef MOONRAFT_CTLS_INTERNAL_H
#define MOONRAFT_CTLS_INTERNAL_H

#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include "include/ctls.h"

struct ctls_context {
    SSL_CTX *ssl;
    // Null if the system's authorities are trusted.
    STACK_OF(X509) *authorities;
    STACK_OF(X509_CRL) *revocations;
    char **names;
    size_t name_count;
    char **hosts;
    size_t host_count;
    unsigned char *protocols;
    size_t protocol_bytes;
    int is_server;
    int verifies;
    _Atomic int references;
};

struct ctls_session {
    SSL *ssl;
    ctls_context *context;
    // The name for which the server's certificate must be valid; null for an address, which OpenSSL checks.
    char *host;
    // The input of the current call.
    const unsigned char *input;
    size_t input_count;
    // Where ctls_encrypt wants its records. Other output goes to `output`.
    unsigned char *target;
    size_t target_count;
    size_t target_capacity;
    unsigned char *output;
    size_t output_count;
    size_t output_capacity;
    int rejected_certificate;
    int failed;
    char failure[CTLS_MESSAGE_BYTES];
    char *peer_name;
    size_t peer_name_count;
};

void ctls_context_retain(ctls_context *context);

// The method of the BIO between a session and its buffers; null if there is no memory.
BIO_METHOD *ctls_bio_method(void);

// Notes why the peer's certificate is rejected. A server adds its common name. `leaf` may be null.
void ctls_reject_certificate(ctls_session *session, X509 *leaf, const char *reason);
// Called by OpenSSL to verify a certificate chain.
int ctls_verify_chain(X509_STORE_CTX *store, void *context);
// Verifies a chain that X509_verify_cert has rejected, with the issuers that Go would choose. Returns 1 if it is valid.
int ctls_find_path(X509_STORE_CTX *request, STACK_OF(X509) *authorities);
// The checks that follow those of OpenSSL, for each certificate of a chain. Returns null, or the reason to reject it.
const char *ctls_check_certificate(const ctls_context *context, X509 *certificate, int is_leaf);

int ctls_host_matches(X509 *certificate, const char *host);
// The last common name of a subject, in UTF-8, or null. Free it with OPENSSL_free.
unsigned char *ctls_common_name(X509 *certificate, size_t *count);

STACK_OF(X509) *ctls_read_certificates(struct ctls_bytes pem);
STACK_OF(X509_CRL) *ctls_read_revocations(struct ctls_bytes lists);

// Writes OpenSSL's latest error, or `otherwise`, and empties the queue of errors.
void ctls_error_text(char *message, const char *otherwise);

#endif
