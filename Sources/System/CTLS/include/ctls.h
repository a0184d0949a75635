// TLS on OpenSSL 3. Swift sees only this header, never OpenSSL's.
//
// A context holds certificates and rules. It never changes after it was made, so threads may share it. A session is one
// connection; one thread at a time may use it. Nothing here touches a socket: the caller passes the bytes in and out.
#ifndef MOONRAFT_CTLS_H
#define MOONRAFT_CTLS_H

#include <stddef.h>
#include <stdint.h>

typedef struct ctls_context ctls_context;
typedef struct ctls_session ctls_session;

struct ctls_bytes {
    const void *_Nullable start;
    size_t count;
};

// Room for an error message with its terminating zero.
enum { CTLS_MESSAGE_BYTES = 512 };

// ---- contexts ----

enum ctls_version { CTLS_ANY_VERSION = 0, CTLS_1_2 = 0x0303, CTLS_1_3 = 0x0304 };

enum ctls_verification {
    // Requests no certificate (server), or accepts any (client).
    CTLS_VERIFY_NONE = 0,
    // The peer must show a certificate that passes all checks.
    CTLS_VERIFY_REQUIRED = 1,
};

// The part of the options to which an error belongs.
enum ctls_part {
    CTLS_PART_OTHER = 0,
    CTLS_PART_CERTIFICATE,
    CTLS_PART_KEY,
    CTLS_PART_AUTHORITIES,
    CTLS_PART_REVOCATIONS,
    CTLS_PART_CIPHERS,
};

struct ctls_options {
    int is_server;
    // PEM: the certificate, then its intermediates. Empty: none (clients only).
    struct ctls_bytes certificate;
    struct ctls_bytes key;
    // PEM: the authorities that may sign the peer's certificate. Empty: those of the system.
    struct ctls_bytes authorities;
    // One list in DER, or any number in PEM. Empty: none.
    struct ctls_bytes revocations;
    enum ctls_verification verification;
    enum ctls_version minimum_version;
    enum ctls_version maximum_version;
    // Names of OpenSSL, separated by colons; null: the default.
    const char *_Nullable ciphers;           // up to TLS 1.2
    const char *_Nullable ciphers_tls13;     // TLS 1.3
    // Protocols for ALPN in order of preference, each with its length in front. Empty: no ALPN.
    struct ctls_bytes protocols;
    // The peer's certificate must carry one of these common names, or be valid for one of these hosts or addresses.
    const char *_Nullable const *_Nullable allowed_names;
    size_t allowed_name_count;
    const char *_Nullable const *_Nullable allowed_hosts;
    size_t allowed_host_count;
};

// Returns null on failure, with the reason in `message` and the part at fault in `part`.
ctls_context *_Nullable ctls_context_create(
    const struct ctls_options *_Nonnull options, char *_Nonnull message, enum ctls_part *_Nonnull part);
void ctls_context_free(ctls_context *_Nonnull context);

// OpenSSL's name of a cipher suite that is given by its standard or OpenSSL name; null if OpenSSL does not have it.
// `is_tls13` says which of the two lists it belongs to.
const char *_Nullable ctls_cipher_name(const char *_Nonnull name, int *_Nonnull is_tls13);

// ---- sessions ----

// `host` is the name or address that the server's certificate must be valid for; null: it is not compared, and always
// null for a server. The session keeps the context alive.
ctls_session *_Nullable ctls_session_create(ctls_context *_Nonnull context, const char *_Nullable host);
void ctls_session_free(ctls_session *_Nonnull session);

enum ctls_status {
    // Continues when more input arrives.
    CTLS_WANTS_INPUT = 0,
    // The handshake is complete.
    CTLS_DONE,
    // The output buffer is full; call again with another one.
    CTLS_WANTS_ROOM,
    // The peer has ended the connection cleanly.
    CTLS_ENDED,
    // See ctls_session_failure.
    CTLS_FAILED,
};

// Provides input. The bytes must stay valid until the last call of ctls_handshake or ctls_decrypt that shall read them.
void ctls_set_input(ctls_session *_Nonnull session, const void *_Nullable bytes, size_t count);
// Bytes of the input that have not been read. Only a handshake leaves some: what follows it.
size_t ctls_unread_input(const ctls_session *_Nonnull session);

enum ctls_status ctls_handshake(ctls_session *_Nonnull session);

// Decrypts input into `out` and adds the number of bytes written to `count`.
enum ctls_status ctls_decrypt(
    ctls_session *_Nonnull session, void *_Nonnull out, size_t capacity, size_t *_Nonnull count);

// Room that ctls_encrypt needs for `count` bytes.
size_t ctls_encrypted_size(size_t count);
// Encrypts everything into `out`, in as few records as possible, and stores the number of bytes written in `written`.
// Returns 0, or -1 if the session has failed.
int ctls_encrypt(
    ctls_session *_Nonnull session, const void *_Nonnull bytes, size_t count, void *_Nonnull out, size_t capacity,
    size_t *_Nonnull written);

// Creates the close_notify alert; it goes to the output of the session.
void ctls_close(ctls_session *_Nonnull session);

// The session's own output: handshake messages, alerts, the close. Valid until the next call for this session.
struct ctls_bytes ctls_output(const ctls_session *_Nonnull session);
void ctls_clear_output(ctls_session *_Nonnull session);

// ---- what is known about a session ----

// Why it failed, in a few words.
const char *_Nonnull ctls_session_failure(const ctls_session *_Nonnull session);
// Whether the peer failed this side's checks of its certificate.
int ctls_session_rejected_certificate(const ctls_session *_Nonnull session);
// Whether the peer of an open session also passes the checks of a newer context. If not, the session's failure says why.
int ctls_session_is_trusted(ctls_session *_Nonnull session, ctls_context *_Nonnull context);
// The last common name of the peer's verified certificate, in UTF-8. `start` is null if there is none.
struct ctls_bytes ctls_peer_name(ctls_session *_Nonnull session);
struct ctls_bytes ctls_protocol(const ctls_session *_Nonnull session);
int ctls_is_resumed(const ctls_session *_Nonnull session);
const char *_Nonnull ctls_version_name(const ctls_session *_Nonnull session);
const char *_Nonnull ctls_session_cipher(const ctls_session *_Nonnull session);

// ---- addresses in the peer's certificate ----

// Copies the URI of the peer's verified certificate, and its expiry in seconds since 1970. Returns 0 unless it has exactly one
// URI, and that fits.
int ctls_peer_uri(const ctls_session *_Nonnull session, char *_Nonnull out, size_t capacity, double *_Nonnull expires);
// Whether the peer's certificate names any address or host besides its subject.
int ctls_peer_has_hosts(const ctls_session *_Nonnull session);
// Copies its DNS name number `index`, not counting wildcards. Returns 0 if there is none, or if it does not fit.
int ctls_peer_host_name(const ctls_session *_Nonnull session, int index, char *_Nonnull out, size_t capacity);
// Whether it is valid for this host name or address.
int ctls_peer_is_valid_for(const ctls_session *_Nonnull session, const char *_Nonnull host);

// ---- certificate files ----

struct ctls_certificate_info {
    // Unix time.
    int64_t expires;
    // The common name, or the whole subject; cut if it is longer.
    char name[128];
    // The SHA-256 of the certificate.
    unsigned char fingerprint[32];
};

// Describes certificate `index` of a PEM file. Returns 0 if the file has fewer.
int ctls_certificate_info(
    struct ctls_bytes pem, size_t index, struct ctls_certificate_info *_Nonnull info);
// When the first of the revocation lists should have been replaced; 0 if none says so.
int64_t ctls_revocations_expiry(struct ctls_bytes lists);

// Makes a key and a certificate for these host names and addresses, both in PEM. The caller frees them with free(3).
// `usages` are extended key usages in OpenSSL's syntax. Without an issuer, the certificate signs itself and is an authority.
// Returns 0, or -1 with the reason in `message`.
int ctls_make_certificate(
    const char *_Nonnull common_name, const char *_Nullable const *_Nullable hosts, size_t host_count,
    const char *_Nonnull usages, int64_t valid_seconds, struct ctls_bytes issuer, struct ctls_bytes issuer_key,
    char *_Nullable *_Nonnull certificate, char *_Nullable *_Nonnull key, char *_Nonnull message);

// Packs a certificate and its key into a PKCS #12 file. Returns its length, or 0 with the reason in `message`.
size_t ctls_make_pkcs12(
    struct ctls_bytes certificate_pem, struct ctls_bytes key_pem, const char *_Nonnull name,
    const char *_Nonnull password, unsigned char *_Nonnull out, size_t capacity, char *_Nonnull message);

#endif
