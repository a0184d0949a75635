// One TLS connection. OpenSSL reads the caller's input and writes into the caller's buffer, without copies between.

#include <openssl/err.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "internal.h"

enum {
    MAXIMUM_RECORD_BYTES = 16384,
    // Header, explicit nonce, type and tag; with room for the padding of CBC.
    RECORD_OVERHEAD_BYTES = 5 + 16 + 1 + 64 + 16,
};

// ---- the BIO ----

static int append_output(ctls_session *session, const char *bytes, size_t count) {
    if (session->output_count + count > session->output_capacity) {
        size_t capacity = session->output_capacity < 2048 ? 4096 : 2 * session->output_capacity;
        while (capacity < session->output_count + count) capacity *= 2;
        unsigned char *larger = realloc(session->output, capacity);
        if (!larger) return -1;
        session->output = larger;
        session->output_capacity = capacity;
    }
    memcpy(session->output + session->output_count, bytes, count);
    session->output_count += count;
    return 0;
}

static int bio_write(BIO *bio, const char *bytes, int count) {
    ctls_session *session = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    if (!session || count <= 0) return -1;
    size_t length = (size_t)count;
    // Records must stay in order, so once something went to `output`, the rest follows it.
    if (session->output_count == 0 && session->target_capacity - session->target_count >= length) {
        memcpy(session->target + session->target_count, bytes, length);
        session->target_count += length;
        return count;
    }
    return append_output(session, bytes, length) == 0 ? count : -1;
}

static int bio_read(BIO *bio, char *bytes, int room) {
    ctls_session *session = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    if (!session || room <= 0) return -1;
    if (session->input_count == 0) {
        BIO_set_retry_read(bio);
        return -1;
    }
    size_t count = session->input_count < (size_t)room ? session->input_count : (size_t)room;
    memcpy(bytes, session->input, count);
    session->input += count;
    session->input_count -= count;
    return (int)count;
}

static long bio_control(BIO *bio, int command, long number, void *pointer) {
    (void)bio, (void)number, (void)pointer;
    return command == BIO_CTRL_FLUSH ? 1 : 0;
}

static BIO_METHOD *method;

static void make_method(void) {
    BIO_METHOD *made = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "moonraft");
    if (!made) return;
    BIO_meth_set_write(made, bio_write);
    BIO_meth_set_read(made, bio_read);
    BIO_meth_set_ctrl(made, bio_control);
    method = made;
}

BIO_METHOD *ctls_bio_method(void) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, make_method);
    return method;
}

// ---- lifetime ----

ctls_session *ctls_session_create(ctls_context *context, const char *host) {
    BIO_METHOD *bio_method = ctls_bio_method();
    ctls_session *session = calloc(1, sizeof *session);
    if (!bio_method || !session) goto failed;
    session->ssl = SSL_new(context->ssl);
    BIO *bio = session->ssl ? BIO_new(bio_method) : NULL;
    if (!bio) goto failed;
    BIO_set_data(bio, session);
    BIO_set_init(bio, 1);
    SSL_set_bio(session->ssl, bio, bio);
    SSL_set_app_data(session->ssl, session);
    if (context->is_server) {
        SSL_set_accept_state(session->ssl);
    } else {
        SSL_set_connect_state(session->ssl);
        if (host) {
            // SNI holds names only (RFC 6066, section 3).
            int is_address = X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(session->ssl), host);
            if (!is_address && (!(session->host = strdup(host)) || !SSL_set_tlsext_host_name(session->ssl, host)))
                goto failed;
            ERR_clear_error();
        }
    }
    ctls_context_retain(context);
    session->context = context;
    return session;
failed:
    ERR_clear_error();
    if (session) SSL_free(session->ssl);
    if (session) free(session->host);
    free(session);
    return NULL;
}

void ctls_session_free(ctls_session *session) {
    SSL_free(session->ssl);
    ctls_context_free(session->context);
    OPENSSL_free(session->peer_name);
    free(session->host);
    free(session->output);
    free(session);
}

// ---- failures ----

static enum ctls_status fail(ctls_session *session, const char *reason) {
    if (!session->failed) {
        session->failed = 1;
        long verified = SSL_get_verify_result(session->ssl);
        if (session->failure[0]) {
            // Verification has already written the reason.
        } else if (verified != X509_V_OK && session->context->verifies) {
            session->rejected_certificate = 1;
            snprintf(session->failure, sizeof session->failure, "%s", X509_verify_cert_error_string(verified));
        } else if (ERR_GET_REASON(ERR_peek_last_error()) == SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE) {
            session->rejected_certificate = 1;
            snprintf(session->failure, sizeof session->failure, "the peer showed no certificate");
        } else if (reason) {
            snprintf(session->failure, sizeof session->failure, "%s", reason);
        } else {
            ctls_error_text(session->failure, "the connection ended early");
        }
    }
    ERR_clear_error();
    return CTLS_FAILED;
}

static enum ctls_status evaluate(ctls_session *session, int result) {
    switch (SSL_get_error(session->ssl, result)) {
    case SSL_ERROR_WANT_READ: return CTLS_WANTS_INPUT;
    case SSL_ERROR_ZERO_RETURN: return CTLS_ENDED;
    default: return fail(session, NULL);
    }
}

// ---- input and output ----

void ctls_set_input(ctls_session *session, const void *bytes, size_t count) {
    session->input = bytes;
    session->input_count = count;
}

size_t ctls_unread_input(const ctls_session *session) { return session->input_count; }

// A resumed session skips the verification. Its ticket was made under the same rules (see new_ssl_context), but time
// has passed.
static const char *check_resumed(ctls_session *session) {
    if (!session->context->verifies || !SSL_session_reused(session->ssl) || !session->context->is_server) return NULL;
    X509 *leaf = SSL_get0_peer_certificate(session->ssl);
    if (!leaf) return "the resumed session has no certificate";
    if (X509_cmp_current_time(X509_get0_notAfter(leaf)) <= 0) return "certificate has expired";
    return ctls_check_certificate(session->context, leaf, 1);
}

enum ctls_status ctls_handshake(ctls_session *session) {
    if (session->failed) return CTLS_FAILED;
    ERR_clear_error();
    int result = SSL_do_handshake(session->ssl);
    if (result != 1) {
        enum ctls_status status = evaluate(session, result);
        return status == CTLS_ENDED ? fail(session, "the peer closed the connection") : status;
    }
    const char *refusal = check_resumed(session);
    if (refusal) {
        ctls_reject_certificate(session, SSL_get0_peer_certificate(session->ssl), refusal);
        return fail(session, NULL);
    }
    return CTLS_DONE;
}

enum ctls_status ctls_decrypt(ctls_session *session, void *out, size_t capacity, size_t *count) {
    if (session->failed) return CTLS_FAILED;
    ERR_clear_error();
    while (*count < capacity) {
        size_t length = 0;
        int result = SSL_read_ex(session->ssl, (unsigned char *)out + *count, capacity - *count, &length);
        if (result != 1) return evaluate(session, result);
        *count += length;
    }
    return CTLS_WANTS_ROOM;
}

size_t ctls_encrypted_size(size_t count) {
    return count + (count / MAXIMUM_RECORD_BYTES + 1) * RECORD_OVERHEAD_BYTES;
}

int ctls_encrypt(
    ctls_session *session, const void *bytes, size_t count, void *out, size_t capacity, size_t *written) {
    *written = 0;
    if (session->failed) return -1;
    if (count == 0) return 0;
    ERR_clear_error();
    session->target = out;
    session->target_count = 0;
    session->target_capacity = capacity;
    size_t taken = 0;
    int result = SSL_write_ex(session->ssl, bytes, count, &taken);
    *written = session->target_count;
    session->target = NULL;
    session->target_count = 0;
    session->target_capacity = 0;
    if (result == 1) return 0;
    fail(session, NULL);
    return -1;
}

void ctls_close(ctls_session *session) {
    // In the middle of a handshake there is nothing to end.
    if (session->failed || !SSL_is_init_finished(session->ssl)) return;
    ERR_clear_error();
    SSL_shutdown(session->ssl);
    ERR_clear_error();
}

struct ctls_bytes ctls_output(const ctls_session *session) {
    return (struct ctls_bytes){session->output, session->output_count};
}

void ctls_clear_output(ctls_session *session) {
    free(session->output);
    session->output = NULL;
    session->output_count = 0;
    session->output_capacity = 0;
}

// ---- session information ----

const char *ctls_session_failure(const ctls_session *session) { return session->failure; }

int ctls_session_rejected_certificate(const ctls_session *session) { return session->rejected_certificate; }

struct ctls_bytes ctls_peer_name(ctls_session *session) {
    X509 *leaf = SSL_get0_peer_certificate(session->ssl);
    if (!session->peer_name && leaf && session->context->verifies)
        session->peer_name = (char *)ctls_common_name(leaf, &session->peer_name_count);
    return (struct ctls_bytes){session->peer_name, session->peer_name_count};
}

struct ctls_bytes ctls_protocol(const ctls_session *session) {
    const unsigned char *name = NULL;
    unsigned int count = 0;
    SSL_get0_alpn_selected(session->ssl, &name, &count);
    return (struct ctls_bytes){name, count};
}

int ctls_is_resumed(const ctls_session *session) { return SSL_session_reused(session->ssl); }

const char *ctls_version_name(const ctls_session *session) { return SSL_get_version(session->ssl); }

const char *ctls_session_cipher(const ctls_session *session) {
    return SSL_CIPHER_get_name(SSL_get_current_cipher(session->ssl));
}
