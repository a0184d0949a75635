// HTTP requests by libcurl, also with AWS's signatures or as gRPC, and XML by expat. Swift cannot call libcurl's variadic functions.
#ifndef MOONRAFT_CCURL_H
#define MOONRAFT_CCURL_H

#include <stddef.h>

// A client that keeps its connections. One thread at a time may use it.
typedef struct moonraft_curl moonraft_curl;

// NULL if libcurl cannot start.
moonraft_curl *moonraft_curl_create(void);
void moonraft_curl_free(moonraft_curl *client);
// Makes the current request fail within about a second, and all later ones at once. Any thread may call it.
void moonraft_curl_cancel(moonraft_curl *client);
// Closes the connections. Call it between requests, before anything is added to the next one.
void moonraft_curl_disconnect(moonraft_curl *client);

// These add to the next request. `scope` is "aws:amz:REGION:SERVICE".
void moonraft_curl_add_header(moonraft_curl *client, const char *line);
void moonraft_curl_sign(moonraft_curl *client, const char *scope, const char *key_id, const char *secret);
void moonraft_curl_trust(moonraft_curl *client, const char *authorities_file);
void moonraft_curl_identify(moonraft_curl *client, const char *certificate_file, const char *key_file);
// Trusts these authorities instead of the system's. One of the two may be NULL.
void moonraft_curl_trust_only(moonraft_curl *client, const char *authorities_file, const char *authorities_directory);
// The same with the contents of PEM files, which are copied. A connection that was made with others is not used again.
void moonraft_curl_trust_only_pem(moonraft_curl *client, const void *authorities, size_t count);
void moonraft_curl_identify_pem(
    moonraft_curl *client, const void *certificate, size_t certificate_count, const void *key, size_t key_count);
// Uses these addresses instead of asking DNS: "HOST:PORT:ADDRESS,ADDRESS".
void moonraft_curl_resolve(moonraft_curl *client, const char *entry);
// Connects to this "HOST:PORT" or socket, whatever the URL says. The certificate must still have the URL's host.
void moonraft_curl_connect_to(moonraft_curl *client, const char *authority);
void moonraft_curl_connect_to_socket(moonraft_curl *client, const char *path);
// Accepts any certificate.
void moonraft_curl_skip_verification(moonraft_curl *client);
// Limits the whole request, and the wait for the response's body. The latter is checked about once a second.
void moonraft_curl_limit_time(moonraft_curl *client, long total_milliseconds, long body_milliseconds);
// Ignores the variables that name a proxy.
void moonraft_curl_bypass_proxy(moonraft_curl *client);
// HTTP/2 without an upgrade, as gRPC needs it.
void moonraft_curl_use_http2(moonraft_curl *client);

// Its pointers are valid until the next request.
typedef struct {
    // 0 if there was no complete response. `error` says why.
    long status;
    const char *error;
    // The status, even if the body is incomplete or too long; 0 without a complete head.
    long head_status;
    // The errno of a connection that could not be opened, or 0.
    int connect_errno;
    int is_tls_error;
    // Whether the time ran out after the request had begun to leave.
    int is_unanswered;
    // What Retry-After asks for, as a number or as a date; 0 without one, or if the date has passed.
    long retry_after_seconds;
    // The absolute address that a redirect names; empty without one.
    const char *location;
    // Whether a repeated request would have the same error, such as a certificate that is not trusted.
    int is_error_permanent;
    // The values of these headers, with their white space; empty without one.
    const char *etag;
    const char *content_range;
    const char *bucket_region;
    // From the headers or the trailers; -1 without one.
    int grpc_status;
    const void *body;
    size_t count;
} moonraft_curl_response;

// Blocks until the response is complete, or no byte has moved for `silence_seconds`. It follows no redirects, and takes
// proxies from the usual variables. Only PUT and POST send the body.
moonraft_curl_response moonraft_curl_send(
    moonraft_curl *client, const char *method, const char *url, const void *body, size_t count, size_t max_response_bytes,
    long silence_seconds);

// Calls `found` at the end of each element, with its name and the text since the last tag. Returns 0 if the XML is malformed.
int moonraft_xml_elements(
    const void *xml, int count, void *context, void (*found)(void *context, const char *name, const char *text, size_t count));

#endif
