// Checks of the peer's certificate, besides those of OpenSSL: revocation, allowed names and hosts.

#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "internal.h"

static int has_text(const unsigned char *pattern, size_t count, const char *text, size_t length) {
    return count == length && !memchr(pattern, 0, count) && strncasecmp((const char *)pattern, text, count) == 0;
}

// Go's rules (crypto/x509, VerifyHostname): the common name is no host name, a host may end with a dot, and a star stands for
// the whole first label. X509_check_host also wants two more labels, and no underscore in the first.
static int name_matches(const ASN1_STRING *name, const char *host, int is_address) {
    const unsigned char *pattern = ASN1_STRING_get0_data(name);
    size_t count = (size_t)ASN1_STRING_length(name), length = strlen(host);
    if (length == 0 || strchr(host, '*')) return 0;
    if (has_text(pattern, count, host, length)) return 1;
    if (is_address) return 0;
    if (host[length - 1] == '.') length--;
    if (has_text(pattern, count, host, length)) return length > 0;
    size_t label = strcspn(host, ".");
    return count > 2 && pattern[0] == '*' && label > 0 && label < length
           && has_text(pattern + 1, count - 1, host + label, length - label);
}

int ctls_host_matches(X509 *certificate, const char *host) {
    enum { NOT_AN_ADDRESS = -2 };
    int result = X509_check_ip_asc(certificate, host, 0), is_match = result == 1;
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    for (int i = 0; !is_match && i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        is_match = name->type == GEN_DNS && name_matches(name->d.dNSName, host, result != NOT_AN_ADDRESS);
    }
    GENERAL_NAMES_free(names);
    return is_match;
}

unsigned char *ctls_common_name(X509 *certificate, size_t *count) {
    const X509_NAME *subject = X509_get_subject_name(certificate);
    int last = -1;
    for (int next = -1; (next = X509_NAME_get_index_by_NID(subject, NID_commonName, next)) >= 0;) last = next;
    if (last < 0) return NULL;
    unsigned char *text = NULL;
    int length = ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, last)));
    if (length < 0) return NULL;
    *count = (size_t)length;
    return text;
}

static int is_allowed_name(const ctls_context *context, X509 *leaf) {
    size_t count = 0;
    unsigned char *name = ctls_common_name(leaf, &count);
    int is_allowed = 0;
    for (size_t i = 0; name && i < context->name_count; i++)
        is_allowed |= strlen(context->names[i]) == count && memcmp(context->names[i], name, count) == 0;
    OPENSSL_free(name);
    return is_allowed;
}

static int is_allowed_host(const ctls_context *context, X509 *leaf) {
    for (size_t i = 0; i < context->host_count; i++)
        if (ctls_host_matches(leaf, context->hosts[i])) return 1;
    return 0;
}

const char *ctls_check_certificate(const ctls_context *context, X509 *certificate, int is_leaf) {
    for (int i = 0; context->revocations && i < sk_X509_CRL_num(context->revocations); i++) {
        X509_REVOKED *entry = NULL;
        // 2 means "removed from the list".
        if (X509_CRL_get0_by_cert(sk_X509_CRL_value(context->revocations, i), &entry, certificate) == 1)
            return "certificate revoked";
    }
    if (is_leaf && context->name_count > 0 && !is_allowed_name(context, certificate))
        return "the common name of the certificate is not allowed";
    if (is_leaf && context->host_count > 0 && !is_allowed_host(context, certificate))
        return "the certificate is valid for none of the allowed hosts";
    return NULL;
}

void ctls_reject_certificate(ctls_session *session, X509 *leaf, const char *reason) {
    enum { MAX_NAME_BYTES = 64 };
    session->rejected_certificate = 1;
    size_t count = 0;
    // A client knows which server it has called, but a server would only know an address.
    unsigned char *name = leaf && session->context->is_server ? ctls_common_name(leaf, &count) : NULL;
    if (count > MAX_NAME_BYTES) count = MAX_NAME_BYTES;
    // Nobody vouches for the name, and it goes into logs.
    for (size_t i = 0; i < count; i++)
        if (name[i] < ' ' || name[i] > '~') name[i] = '?';
    if (count > 0) {
        snprintf(session->failure, sizeof session->failure, "CN=%.*s: %s", (int)count, (const char *)name, reason);
    } else {
        snprintf(session->failure, sizeof session->failure, "%s", reason);
    }
    OPENSSL_free(name);
}

int ctls_verify_chain(X509_STORE_CTX *store, void *argument) {
    const ctls_context *context = argument;
    SSL *ssl = X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
    ctls_session *session = SSL_get_app_data(ssl);
    if (X509_verify_cert(store) != 1 && !ctls_find_path(store, context->authorities)) {
        const char *reason = X509_verify_cert_error_string(X509_STORE_CTX_get_error(store));
        if (context->is_server && context->verifies)
            ctls_reject_certificate(session, X509_STORE_CTX_get0_cert(store), reason);
        return 0;
    }
    STACK_OF(X509) *chain = X509_STORE_CTX_get0_chain(store);
    if (session->host && !ctls_host_matches(sk_X509_value(chain, 0), session->host)) {
        X509_STORE_CTX_set_error(store, X509_V_ERR_HOSTNAME_MISMATCH);
        return 0;
    }
    for (int i = 0; i < sk_X509_num(chain); i++) {
        const char *refusal = ctls_check_certificate(context, sk_X509_value(chain, i), i == 0);
        if (!refusal) continue;
        ctls_reject_certificate(session, sk_X509_value(chain, 0), refusal);
        // Tells OpenSSL to send the alert "bad certificate".
        X509_STORE_CTX_set_error(store, X509_V_ERR_CERT_REJECTED);
        return 0;
    }
    return 1;
}

int ctls_session_is_trusted(ctls_session *session, ctls_context *context) {
    if (session->context == context || !context->verifies) return 1;
    X509_STORE_CTX *store = X509_STORE_CTX_new();
    int is_trusted = store
                     && X509_STORE_CTX_init(
                         store, SSL_CTX_get_cert_store(context->ssl), SSL_get0_peer_certificate(session->ssl),
                         SSL_get_peer_cert_chain(session->ssl))
                     && X509_STORE_CTX_set_default(store, context->is_server ? "ssl_client" : "ssl_server")
                     && X509_STORE_CTX_set_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx(), session->ssl)
                     && ctls_verify_chain(store, context);
    if (!is_trusted && !session->failure[0])
        snprintf(session->failure, sizeof session->failure, "the certificate is no longer trusted");
    X509_STORE_CTX_free(store);
    ERR_clear_error();
    return is_trusted;
}

// ---- names in the peer's certificate ----

int ctls_peer_has_hosts(const ctls_session *session) {
    X509 *leaf = SSL_get0_peer_certificate(session->ssl);
    GENERAL_NAMES *names = leaf ? X509_get_ext_d2i(leaf, NID_subject_alt_name, NULL, NULL) : NULL;
    int found = 0;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        int type = sk_GENERAL_NAME_value(names, i)->type;
        found |= type == GEN_DNS || type == GEN_IPADD;
    }
    GENERAL_NAMES_free(names);
    return found;
}

int ctls_peer_uri(const ctls_session *session, char *out, size_t capacity, double *expires) {
    X509 *leaf = session->context->verifies ? SSL_get0_peer_certificate(session->ssl) : NULL;
    struct tm end = {0};
    if (!leaf || !ASN1_TIME_to_tm(X509_get0_notAfter(leaf), &end)) return 0;
    *expires = (double)timegm(&end);
    GENERAL_NAMES *names = X509_get_ext_d2i(leaf, NID_subject_alt_name, NULL, NULL);
    int count = 0, is_copied = 0;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        if (name->type != GEN_URI) continue;
        count++;
        const unsigned char *text = ASN1_STRING_get0_data(name->d.uniformResourceIdentifier);
        size_t length = (size_t)ASN1_STRING_length(name->d.uniformResourceIdentifier);
        if (length == 0 || length >= capacity || memchr(text, 0, length)) continue;
        memcpy(out, text, length);
        out[length] = 0;
        is_copied = 1;
    }
    GENERAL_NAMES_free(names);
    return count == 1 && is_copied;
}

int ctls_peer_host_name(const ctls_session *session, int index, char *out, size_t capacity) {
    X509 *leaf = SSL_get0_peer_certificate(session->ssl);
    GENERAL_NAMES *names = leaf ? X509_get_ext_d2i(leaf, NID_subject_alt_name, NULL, NULL) : NULL;
    int found = 0;
    for (int i = 0; i < sk_GENERAL_NAME_num(names) && index >= 0; i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        if (name->type != GEN_DNS) continue;
        const unsigned char *text = ASN1_STRING_get0_data(name->d.dNSName);
        size_t length = (size_t)ASN1_STRING_length(name->d.dNSName);
        if (length == 0 || memchr(text, '*', length) || memchr(text, 0, length)) continue;
        if (index-- > 0 || length >= capacity) continue;
        memcpy(out, text, length);
        out[length] = 0;
        found = 1;
    }
    GENERAL_NAMES_free(names);
    return found;
}

int ctls_peer_is_valid_for(const ctls_session *session, const char *host) {
    X509 *leaf = SSL_get0_peer_certificate(session->ssl);
    return leaf ? ctls_host_matches(leaf, host) : 0;
}
