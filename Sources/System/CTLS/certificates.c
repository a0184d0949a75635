// Reads certificate files and makes certificates.

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/pkcs12.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "internal.h"

static BIO *reader(struct ctls_bytes bytes) {
    return bytes.count > 0 && bytes.count <= INT32_MAX ? BIO_new_mem_buf(bytes.start, (int)bytes.count) : NULL;
}

// Null if there is no certificate, or if one is broken.
STACK_OF(X509) *ctls_read_certificates(struct ctls_bytes pem) {
    BIO *bio = reader(pem);
    STACK_OF(X509) *found = sk_X509_new_null();
    while (bio && found) {
        X509 *certificate = PEM_read_bio_X509(bio, NULL, NULL, "");
        if (!certificate) break;
        if (!sk_X509_push(found, certificate)) {
            X509_free(certificate);
            break;
        }
    }
    unsigned long error = ERR_peek_last_error();
    int is_end = ERR_GET_LIB(error) == ERR_LIB_PEM && ERR_GET_REASON(error) == PEM_R_NO_START_LINE;
    ERR_clear_error();
    BIO_free(bio);
    if (is_end && sk_X509_num(found) > 0) return found;
    sk_X509_pop_free(found, X509_free);
    return NULL;
}

STACK_OF(X509_CRL) *ctls_read_revocations(struct ctls_bytes lists) {
    STACK_OF(X509_CRL) *found = sk_X509_CRL_new_null();
    BIO *bio = reader(lists);
    X509_CRL *list = bio ? d2i_X509_CRL_bio(bio, NULL) : NULL;
    BIO_free(bio);
    int is_end = list != NULL;
    if (list) {
        sk_X509_CRL_push(found, list);
    } else {
        ERR_clear_error();
        bio = reader(lists);
        while (bio && (list = PEM_read_bio_X509_CRL(bio, NULL, NULL, ""))) sk_X509_CRL_push(found, list);
        unsigned long error = ERR_peek_last_error();
        is_end = ERR_GET_LIB(error) == ERR_LIB_PEM && ERR_GET_REASON(error) == PEM_R_NO_START_LINE;
        BIO_free(bio);
    }
    ERR_clear_error();
    if (is_end && sk_X509_CRL_num(found) > 0) return found;
    sk_X509_CRL_pop_free(found, X509_CRL_free);
    return NULL;
}

static int64_t unix_time(const ASN1_TIME *time) {
    struct tm parts = {0};
    return time && ASN1_TIME_to_tm(time, &parts) ? (int64_t)timegm(&parts) : 0;
}

int ctls_certificate_info(struct ctls_bytes pem, size_t index, struct ctls_certificate_info *info) {
    STACK_OF(X509) *all = ctls_read_certificates(pem);
    int is_found = all && index < (size_t)sk_X509_num(all);
    if (is_found) {
        X509 *certificate = sk_X509_value(all, (int)index);
        info->expires = unix_time(X509_get0_notAfter(certificate));
        is_found = X509_digest(certificate, EVP_sha256(), info->fingerprint, NULL);
        size_t count = 0;
        unsigned char *name = ctls_common_name(certificate, &count);
        if (name && count > 0) {
            snprintf(info->name, sizeof info->name, "%.*s", (int)count, (const char *)name);
        } else {
            X509_NAME_oneline(X509_get_subject_name(certificate), info->name, sizeof info->name);
        }
        OPENSSL_free(name);
    }
    sk_X509_pop_free(all, X509_free);
    return is_found;
}

int64_t ctls_revocations_expiry(struct ctls_bytes lists) {
    STACK_OF(X509_CRL) *all = ctls_read_revocations(lists);
    int64_t first = 0;
    for (int i = 0; i < sk_X509_CRL_num(all); i++) {
        int64_t next = unix_time(X509_CRL_get0_nextUpdate(sk_X509_CRL_value(all, i)));
        if (next != 0 && (first == 0 || next < first)) first = next;
    }
    sk_X509_CRL_pop_free(all, X509_CRL_free);
    return first;
}

// ---- new certificates ----

// The clock of a peer may be behind.
enum { BACKDATED_SECONDS = 300 };

static int add_extension(X509 *certificate, X509 *issuer, int kind, const char *value) {
    X509V3_CTX context;
    X509V3_set_ctx_nodb(&context);
    X509V3_set_ctx(&context, issuer, certificate, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, &context, kind, value);
    int is_added = extension && X509_add_ext(certificate, extension, -1);
    X509_EXTENSION_free(extension);
    return is_added;
}

static int add_hosts(X509 *certificate, const char *const *hosts, size_t count) {
    GENERAL_NAMES *names = sk_GENERAL_NAME_new_null();
    int is_good = names != NULL;
    for (size_t i = 0; is_good && i < count; i++) {
        GENERAL_NAME *name = GENERAL_NAME_new();
        ASN1_OCTET_STRING *address = a2i_IPADDRESS(hosts[i]);
        if (name && address) {
            GENERAL_NAME_set0_value(name, GEN_IPADD, address);
        } else if (name) {
            ASN1_IA5STRING *text = ASN1_IA5STRING_new();
            if (text) ASN1_STRING_set(text, hosts[i], -1);
            GENERAL_NAME_set0_value(name, GEN_DNS, text);
        }
        is_good = name && sk_GENERAL_NAME_push(names, name);
    }
    if (is_good && count > 0) is_good = X509_add1_ext_i2d(certificate, NID_subject_alt_name, names, 0, 0) == 1;
    GENERAL_NAMES_free(names);
    return is_good;
}

static int set_fields(X509 *certificate, EVP_PKEY *key, const char *common_name, int64_t valid_seconds) {
    unsigned char serial[16];
    if (RAND_bytes(serial, sizeof serial) != 1) return 0;
    serial[0] &= 0x7f;
    BIGNUM *number = BN_bin2bn(serial, sizeof serial, NULL);
    int is_good = number && BN_to_ASN1_INTEGER(number, X509_get_serialNumber(certificate));
    BN_free(number);
    X509_NAME *name = X509_get_subject_name(certificate);
    return is_good && X509_set_version(certificate, X509_VERSION_3)
           && X509_time_adj_ex(X509_getm_notBefore(certificate), 0, -BACKDATED_SECONDS, NULL)
           && X509_time_adj_ex(
               X509_getm_notAfter(certificate), (int)(valid_seconds / 86400), (long)(valid_seconds % 86400), NULL)
           && X509_NAME_add_entry_by_txt(name, "O", MBSTRING_ASC, (const unsigned char *)"moonraft", -1, -1, 0)
           && (!*common_name
               || X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_UTF8, (const unsigned char *)common_name, -1, -1, 0))
           && X509_set_pubkey(certificate, key);
}

// A certificate that signs itself is an authority.
static int sign(X509 *certificate, const char *usages, X509 *issuer, EVP_PKEY *issuer_key) {
    int is_authority = issuer == certificate;
    const char *key_usage =
        is_authority ? "critical,digitalSignature,keyEncipherment,keyCertSign,cRLSign" : "critical,digitalSignature";
    return X509_check_private_key(issuer, issuer_key) && X509_set_issuer_name(certificate, X509_get_subject_name(issuer))
           && add_extension(certificate, issuer, NID_basic_constraints, is_authority ? "critical,CA:TRUE" : "CA:FALSE")
           && add_extension(certificate, issuer, NID_key_usage, key_usage)
           && add_extension(certificate, issuer, NID_ext_key_usage, usages)
           && add_extension(certificate, issuer, NID_subject_key_identifier, "hash")
           && (is_authority || add_extension(certificate, issuer, NID_authority_key_identifier, "keyid,issuer"))
           && X509_sign(certificate, issuer_key, EVP_sha256());
}

static int sign_by(X509 *certificate, const char *usages, struct ctls_bytes issuer_pem, struct ctls_bytes key_pem) {
    BIO *issuer_text = reader(issuer_pem);
    BIO *key_text = reader(key_pem);
    X509 *issuer = issuer_text ? PEM_read_bio_X509(issuer_text, NULL, NULL, NULL) : NULL;
    // The empty passphrase keeps OpenSSL from asking on the terminal.
    EVP_PKEY *key = key_text ? PEM_read_bio_PrivateKey(key_text, NULL, NULL, "") : NULL;
    int is_signed = issuer && key && sign(certificate, usages, issuer, key);
    EVP_PKEY_free(key);
    X509_free(issuer);
    BIO_free(key_text);
    BIO_free(issuer_text);
    return is_signed;
}

static char *text_of(BIO *bio) {
    char *bytes = NULL;
    long count = BIO_get_mem_data(bio, &bytes);
    return count > 0 ? strndup(bytes, (size_t)count) : NULL;
}

int ctls_make_certificate(
    const char *common_name, const char *const *hosts, size_t host_count, const char *usages, int64_t valid_seconds,
    struct ctls_bytes issuer, struct ctls_bytes issuer_key, char **certificate, char **key, char *message) {
    *certificate = NULL;
    *key = NULL;
    EVP_PKEY *made = EVP_EC_gen("P-256");
    X509 *x509 = X509_new();
    BIO *certificate_text = BIO_new(BIO_s_mem());
    BIO *key_text = BIO_new(BIO_s_mem());
    int is_good = made && x509 && certificate_text && key_text && set_fields(x509, made, common_name, valid_seconds)
                  && add_hosts(x509, hosts, host_count)
                  && (issuer.count > 0 ? sign_by(x509, usages, issuer, issuer_key) : sign(x509, usages, x509, made))
                  && PEM_write_bio_X509(certificate_text, x509)
                  && PEM_write_bio_PrivateKey(key_text, made, NULL, NULL, 0, NULL, NULL);
    if (is_good) {
        *certificate = text_of(certificate_text);
        *key = text_of(key_text);
    } else {
        ctls_error_text(message, "the certificate cannot be made");
    }
    BIO_free(certificate_text);
    BIO_free(key_text);
    X509_free(x509);
    EVP_PKEY_free(made);
    return is_good && *certificate && *key ? 0 : -1;
}

size_t ctls_make_pkcs12(
    struct ctls_bytes certificate_pem, struct ctls_bytes key_pem, const char *name, const char *password,
    unsigned char *out, size_t capacity, char *message) {
    STACK_OF(X509) *chain = ctls_read_certificates(certificate_pem);
    BIO *key_text = reader(key_pem);
    EVP_PKEY *key = key_text ? PEM_read_bio_PrivateKey(key_text, NULL, NULL, "") : NULL;
    // The zeros select OpenSSL's default ciphers and iterations.
    PKCS12 *bundle = chain && key ? PKCS12_create(password, name, key, sk_X509_value(chain, 0), NULL, 0, 0, 0, 0, 0) : NULL;
    int count = bundle ? i2d_PKCS12(bundle, NULL) : 0;
    int is_good = count > 0 && (size_t)count <= capacity && i2d_PKCS12(bundle, &out) == count;
    if (!is_good) ctls_error_text(message, "the PKCS #12 file cannot be made");
    PKCS12_free(bundle);
    EVP_PKEY_free(key);
    BIO_free(key_text);
    sk_X509_pop_free(chain, X509_free);
    return is_good ? (size_t)count : 0;
}
