// The certificates and rules of connections.

#include <openssl/err.h>
#include <openssl/pem.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "internal.h"

// Authenticated ciphers with fresh keys for each connection. HTTP/2 forbids most others (RFC 9113, appendix A).
static const char default_ciphers[] = "ECDHE+AESGCM:ECDHE+CHACHA20";

// Go's order for TLS 1.3. OpenSSL would begin with SHA-384, for which few processors have instructions.
static const char default_ciphers_tls13[] = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256";

// Curves for the keys of a connection. OpenSSL computes these two fast. Others cost milliseconds, and a client could choose
// them to keep the server busy.
static const char fast_groups[] = "X25519:P-256";
// In TLS 1.2 the same list also limits the curves of certificates. The server's order decides there, so the large curves
// only serve clients that have no others.
static const char all_groups[] = "X25519:P-256:P-384:P-521";

// Seconds in which a client may resume a session.
enum { TICKET_LIFETIME = 3600 };

// By default, exit() frees OpenSSL's global state while event loops may still be using it. Only the first call of the
// library can prevent that.
__attribute__((constructor)) static void keep_state_at_exit(void) { OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL); }

void ctls_error_text(char *message, const char *otherwise) {
    unsigned long code = ERR_peek_last_error();
    const char *reason = code ? ERR_reason_error_string(code) : NULL;
    snprintf(message, CTLS_MESSAGE_BYTES, "%s", reason ? reason : otherwise);
    ERR_clear_error();
}

const char *ctls_cipher_name(const char *name, int *is_tls13) {
    *is_tls13 = strncmp(name, "TLS_", 4) == 0 && !strstr(name, "_WITH_");
    const char *found = OPENSSL_cipher_name(name);
    if (strcmp(found, "(NONE)") != 0) return found;
    // Perhaps it is already OpenSSL's own name. Words such as "ALL" select groups and are not names.
    SSL_CTX *context = SSL_CTX_new(TLS_method());
    const char *own = NULL;
    if (context && !*is_tls13 && SSL_CTX_set_cipher_list(context, name)) {
        STACK_OF(SSL_CIPHER) *ciphers = SSL_CTX_get_ciphers(context);
        for (int i = 0; i < sk_SSL_CIPHER_num(ciphers); i++) {
            const char *each = SSL_CIPHER_get_name(sk_SSL_CIPHER_value(ciphers, i));
            if (strcmp(each, name) == 0) own = each;
        }
    }
    SSL_CTX_free(context);
    ERR_clear_error();
    return own;
}

static int select_protocol(
    SSL *ssl, const unsigned char **selected, unsigned char *count, const unsigned char *offered, unsigned int length,
    void *argument) {
    (void)ssl;
    const ctls_context *context = argument;
    unsigned char *found = NULL;
    int result = SSL_select_next_proto(
        &found, count, context->protocols, (unsigned int)context->protocol_bytes, offered, length);
    if (result != OPENSSL_NPN_NEGOTIATED) return SSL_TLSEXT_ERR_ALERT_FATAL;
    *selected = found;
    return SSL_TLSEXT_ERR_OK;
}

// In TLS 1.3 OpenSSL takes any curve of its list for which the client has sent a key. So the list has the large curves only if
// the client can use no fast one.
static int prefer_fast_groups(SSL *ssl) {
    enum { P256 = 23, X25519 = 29 };
    const unsigned char *versions = NULL, *groups = NULL;
    size_t count = 0;
    int has_tls13 = 0, has_fast_group = 0;
    if (SSL_get_max_proto_version(ssl) == TLS1_2_VERSION) return 1;
    if (!SSL_client_hello_get0_ext(ssl, TLSEXT_TYPE_supported_versions, &versions, &count)) return 1;
    for (size_t i = 1; i + 1 < count; i += 2) has_tls13 |= (versions[i] << 8 | versions[i + 1]) == TLS1_3_VERSION;
    if (!SSL_client_hello_get0_ext(ssl, TLSEXT_TYPE_supported_groups, &groups, &count)) return 1;
    for (size_t i = 2; i + 1 < count; i += 2)
        has_fast_group |= groups[i] == 0 && (groups[i + 1] == P256 || groups[i + 1] == X25519);
    return !has_tls13 || !has_fast_group || SSL_set1_groups_list(ssl, fast_groups);
}

// A client of TLS 1.3 that names no mode of resumption cannot use a ticket (RFC 8446, section 4.2.9). etcd's Go client is
// one. OpenSSL 3.0 would make a ticket anyway, and decode the client's certificate a second time for it.
static void skip_useless_ticket(SSL *ssl) {
    const unsigned char *modes = NULL;
    size_t count = 0;
    if (!SSL_client_hello_get0_ext(ssl, TLSEXT_TYPE_psk_kex_modes, &modes, &count)) SSL_set_num_tickets(ssl, 0);
}

static int read_client_hello(SSL *ssl, int *alert, void *argument) {
    (void)argument;
    *alert = SSL_AD_INTERNAL_ERROR;
    skip_useless_ticket(ssl);
    return prefer_fast_groups(ssl) ? SSL_CLIENT_HELLO_SUCCESS : SSL_CLIENT_HELLO_ERROR;
}

static int set_certificate(SSL_CTX *ssl, const struct ctls_options *options, char *message, enum ctls_part *part) {
    if (options->certificate.count == 0) return 1;
    *part = CTLS_PART_CERTIFICATE;
    STACK_OF(X509) *chain = ctls_read_certificates(options->certificate);
    if (!chain) {
        snprintf(message, CTLS_MESSAGE_BYTES, "it holds no certificate in PEM format");
        return 0;
    }
    X509 *leaf = sk_X509_shift(chain);
    int is_set = SSL_CTX_use_certificate(ssl, leaf) && SSL_CTX_set1_chain(ssl, chain);
    X509_free(leaf);
    sk_X509_pop_free(chain, X509_free);
    if (!is_set) {
        ctls_error_text(message, "the certificate cannot be used");
        return 0;
    }

    *part = CTLS_PART_KEY;
    BIO *bio = BIO_new_mem_buf(options->key.start, (int)options->key.count);
    // The empty password keeps OpenSSL from asking for one on the terminal.
    EVP_PKEY *key = bio ? PEM_read_bio_PrivateKey(bio, NULL, NULL, "") : NULL;
    BIO_free(bio);
    if (!key) {
        ERR_clear_error();
        snprintf(message, CTLS_MESSAGE_BYTES, "it holds no private key in PEM format without a password");
        return 0;
    }
    ERR_clear_error();
    is_set = SSL_CTX_use_PrivateKey(ssl, key);
    EVP_PKEY_free(key);
    if (!is_set || !SSL_CTX_check_private_key(ssl)) {
        ERR_clear_error();
        snprintf(message, CTLS_MESSAGE_BYTES, "the private key does not belong to the certificate");
        return 0;
    }
    return 1;
}

static int set_authorities(
    ctls_context *context, const struct ctls_options *options, char *message, enum ctls_part *part) {
    SSL_CTX *ssl = context->ssl;
    *part = CTLS_PART_AUTHORITIES;
    X509_STORE *store = SSL_CTX_get_cert_store(ssl);
    // As in Go, each certificate of the file is trusted as an anchor, not only self-signed ones.
    X509_STORE_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN);
    if (options->authorities.count == 0) {
        if (options->verification == CTLS_VERIFY_REQUIRED) SSL_CTX_set_default_verify_paths(ssl);
        ERR_clear_error();
        return 1;
    }
    STACK_OF(X509) *authorities = ctls_read_certificates(options->authorities);
    if (!authorities) {
        snprintf(message, CTLS_MESSAGE_BYTES, "it holds no certificate in PEM format");
        return 0;
    }
    int is_set = 1;
    for (int i = 0; is_set && i < sk_X509_num(authorities); i++) {
        X509 *authority = sk_X509_value(authorities, i);
        is_set = X509_STORE_add_cert(store, authority);
        // The server tells its clients which authorities it trusts, so that they can choose a certificate.
        if (is_set && options->is_server) is_set = SSL_CTX_add_client_CA(ssl, authority);
    }
    context->authorities = authorities;
    if (!is_set) ctls_error_text(message, "a certificate cannot be used");
    return is_set;
}

static int set_rules(SSL_CTX *ssl, const struct ctls_options *options, char *message, enum ctls_part *part) {
    *part = CTLS_PART_CIPHERS;
    const char *ciphers = options->ciphers ? options->ciphers : default_ciphers;
    const char *ciphers_tls13 = options->ciphers_tls13 ? options->ciphers_tls13 : default_ciphers_tls13;
    if (!SSL_CTX_set_cipher_list(ssl, ciphers) || !SSL_CTX_set_ciphersuites(ssl, ciphers_tls13)) {
        ctls_error_text(message, "unknown cipher suite");
        return 0;
    }
    *part = CTLS_PART_OTHER;
    if (!SSL_CTX_set1_groups_list(ssl, all_groups)) {
        ctls_error_text(message, "the curves cannot be used");
        return 0;
    }
    int minimum = options->minimum_version ? options->minimum_version : TLS1_2_VERSION;
    if (!SSL_CTX_set_min_proto_version(ssl, minimum)
        || !SSL_CTX_set_max_proto_version(ssl, options->maximum_version)) {
        ctls_error_text(message, "the TLS versions cannot be used");
        return 0;
    }
    SSL_CTX_set_options(
        ssl, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_CIPHER_SERVER_PREFERENCE
                 | SSL_OP_PRIORITIZE_CHACHA);
    // Otherwise each session would keep two buffers of a whole record.
    SSL_CTX_set_mode(ssl, SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER | SSL_MODE_RELEASE_BUFFERS);

    // Each context has ticket keys of its own. When the files change there is a new context, so a ticket never outlives
    // the authorities and revocations under which its session was verified.
    SSL_CTX_set_session_cache_mode(ssl, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_num_tickets(ssl, 1);
    SSL_CTX_set_client_hello_cb(ssl, read_client_hello, NULL);
    SSL_CTX_set_timeout(ssl, TICKET_LIFETIME);
    return SSL_CTX_set_session_id_context(ssl, (const unsigned char *)"moonraft", 8);
}

static char **copy_texts(const char *const *texts, size_t count) {
    char **copies = calloc(count + 1, sizeof *copies);
    if (!copies) abort();
    for (size_t i = 0; i < count; i++) {
        copies[i] = strdup(texts[i]);
        if (!copies[i]) abort();
    }
    return copies;
}

static void free_texts(char **texts, size_t count) {
    for (size_t i = 0; texts && i < count; i++) free(texts[i]);
    free(texts);
}

ctls_context *ctls_context_create(const struct ctls_options *options, char *message, enum ctls_part *part) {
    *part = CTLS_PART_OTHER;
    snprintf(message, CTLS_MESSAGE_BYTES, "out of memory");
    ERR_clear_error();
    ctls_context *context = calloc(1, sizeof *context);
    if (!context) return NULL;
    atomic_init(&context->references, 1);
    context->is_server = options->is_server;
    context->verifies = options->verification == CTLS_VERIFY_REQUIRED;
    context->names = copy_texts(options->allowed_names, options->allowed_name_count);
    context->name_count = options->allowed_name_count;
    context->hosts = copy_texts(options->allowed_hosts, options->allowed_host_count);
    context->host_count = options->allowed_host_count;
    context->ssl = SSL_CTX_new(options->is_server ? TLS_server_method() : TLS_client_method());
    if (!context->ssl || !set_certificate(context->ssl, options, message, part)
        || !set_authorities(context, options, message, part) || !set_rules(context->ssl, options, message, part))
        goto failed;

    if (options->revocations.count > 0) {
        context->revocations = ctls_read_revocations(options->revocations);
        if (!context->revocations) {
            *part = CTLS_PART_REVOCATIONS;
            snprintf(message, CTLS_MESSAGE_BYTES, "it holds no revocation list in DER or PEM format");
            goto failed;
        }
    }
    if (context->verifies) {
        SSL_CTX_set_verify(context->ssl, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
        SSL_CTX_set_cert_verify_callback(context->ssl, ctls_verify_chain, context);
    }
    if (options->protocols.count > 0) {
        context->protocols = malloc(options->protocols.count);
        if (!context->protocols) goto failed;
        memcpy(context->protocols, options->protocols.start, options->protocols.count);
        context->protocol_bytes = options->protocols.count;
        if (options->is_server) {
            SSL_CTX_set_alpn_select_cb(context->ssl, select_protocol, context);
        } else if (SSL_CTX_set_alpn_protos(context->ssl, context->protocols, (unsigned int)context->protocol_bytes)) {
            goto failed;
        }
    }
    return context;
failed:
    ctls_context_free(context);
    return NULL;
}

void ctls_context_retain(ctls_context *context) {
    atomic_fetch_add_explicit(&context->references, 1, memory_order_relaxed);
}

void ctls_context_free(ctls_context *context) {
    if (atomic_fetch_sub_explicit(&context->references, 1, memory_order_acq_rel) != 1) return;
    SSL_CTX_free(context->ssl);
    sk_X509_pop_free(context->authorities, X509_free);
    sk_X509_CRL_pop_free(context->revocations, X509_CRL_free);
    free_texts(context->names, context->name_count);
    free_texts(context->hosts, context->host_count);
    free(context->protocols);
    free(context);
}
