#include "ccurl.h"

#include <curl/curl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <time.h>

#include "buffer.h"

#if !CURL_AT_LEAST_VERSION(7, 77, 0)
#error "Moonraft needs libcurl 7.77 or later, which takes certificates from memory."
#endif

enum { MAX_HEADER_BYTES = 256, MAX_URL_BYTES = 8 << 10, MAX_UNSENT_BYTES = 16 << 10, MAX_CONNECT_SECONDS = 10 };

struct moonraft_curl {
    CURL *handle;
    struct curl_slist *headers;
    struct curl_slist *addresses;
    struct curl_slist *destination;
    atomic_int is_cancelled;
    long head_status;
    // In milliseconds; 0: no limit.
    long body_timeout;
    long long head_time;
    buffer body;
    size_t max_body_bytes;
    int uses_http2;
    int grpc_status;
    char etag[MAX_HEADER_BYTES];
    char content_range[MAX_HEADER_BYTES];
    char bucket_region[MAX_HEADER_BYTES];
    char retry_after[MAX_HEADER_BYTES];
    char location[MAX_URL_BYTES];
    char error[CURL_ERROR_SIZE];
};

static pthread_once_t once = PTHREAD_ONCE_INIT;

static void initialize(void) { curl_global_init(CURL_GLOBAL_DEFAULT); }

moonraft_curl *moonraft_curl_create(void) {
    pthread_once(&once, initialize);
    moonraft_curl *client = calloc(1, sizeof *client);
    if (client && (client->handle = curl_easy_init())) return client;
    free(client);
    return NULL;
}

void moonraft_curl_free(moonraft_curl *client) {
    curl_easy_cleanup(client->handle);
    curl_slist_free_all(client->headers);
    curl_slist_free_all(client->addresses);
    curl_slist_free_all(client->destination);
    free(client->body.bytes);
    free(client);
}

void moonraft_curl_cancel(moonraft_curl *client) { atomic_store(&client->is_cancelled, 1); }

void moonraft_curl_add_header(moonraft_curl *client, const char *line) {
    struct curl_slist *longer = curl_slist_append(client->headers, line);
    if (longer) client->headers = longer;
}

void moonraft_curl_sign(moonraft_curl *client, const char *scope, const char *key_id, const char *secret) {
    curl_easy_setopt(client->handle, CURLOPT_AWS_SIGV4, scope);
    curl_easy_setopt(client->handle, CURLOPT_USERNAME, key_id);
    curl_easy_setopt(client->handle, CURLOPT_PASSWORD, secret);
}

void moonraft_curl_disconnect(moonraft_curl *client) {
    CURL *fresh = curl_easy_init();
    if (!fresh) return;
    curl_easy_cleanup(client->handle);
    client->handle = fresh;
}

void moonraft_curl_trust(moonraft_curl *client, const char *authorities_file) {
    curl_easy_setopt(client->handle, CURLOPT_CAINFO, authorities_file);
}

void moonraft_curl_identify(moonraft_curl *client, const char *certificate_file, const char *key_file) {
    curl_easy_setopt(client->handle, CURLOPT_SSLCERT, certificate_file);
    curl_easy_setopt(client->handle, CURLOPT_SSLKEY, key_file);
}

void moonraft_curl_trust_only(moonraft_curl *client, const char *authorities_file, const char *authorities_directory) {
    curl_easy_setopt(client->handle, CURLOPT_CAINFO, authorities_file);
    curl_easy_setopt(client->handle, CURLOPT_CAPATH, authorities_directory);
}

static void set_blob(moonraft_curl *client, CURLoption option, const void *bytes, size_t count) {
    struct curl_blob blob = {.data = (void *)bytes, .len = count, .flags = CURL_BLOB_COPY};
    curl_easy_setopt(client->handle, option, &blob);
}

void moonraft_curl_trust_only_pem(moonraft_curl *client, const void *authorities, size_t count) {
    moonraft_curl_trust_only(client, NULL, NULL);
    set_blob(client, CURLOPT_CAINFO_BLOB, authorities, count);
}

void moonraft_curl_identify_pem(
    moonraft_curl *client, const void *certificate, size_t certificate_count, const void *key, size_t key_count) {
    set_blob(client, CURLOPT_SSLCERT_BLOB, certificate, certificate_count);
    set_blob(client, CURLOPT_SSLKEY_BLOB, key, key_count);
}

void moonraft_curl_resolve(moonraft_curl *client, const char *entry) {
    curl_slist_free_all(client->addresses);
    client->addresses = curl_slist_append(NULL, entry);
    curl_easy_setopt(client->handle, CURLOPT_RESOLVE, client->addresses);
}

void moonraft_curl_connect_to(moonraft_curl *client, const char *authority) {
    char entry[MAX_URL_BYTES];
    snprintf(entry, sizeof entry, "::%s", authority);
    curl_slist_free_all(client->destination);
    client->destination = curl_slist_append(NULL, entry);
    curl_easy_setopt(client->handle, CURLOPT_CONNECT_TO, client->destination);
}

void moonraft_curl_connect_to_socket(moonraft_curl *client, const char *path) {
    curl_easy_setopt(client->handle, CURLOPT_UNIX_SOCKET_PATH, path);
}

void moonraft_curl_skip_verification(moonraft_curl *client) {
    curl_easy_setopt(client->handle, CURLOPT_SSL_VERIFYPEER, 0L);
    curl_easy_setopt(client->handle, CURLOPT_SSL_VERIFYHOST, 0L);
}

void moonraft_curl_limit_time(moonraft_curl *client, long total_milliseconds, long body_milliseconds) {
    curl_easy_setopt(client->handle, CURLOPT_TIMEOUT_MS, total_milliseconds);
    client->body_timeout = body_milliseconds;
}

void moonraft_curl_bypass_proxy(moonraft_curl *client) { curl_easy_setopt(client->handle, CURLOPT_PROXY, ""); }

void moonraft_curl_use_http2(moonraft_curl *client) { client->uses_http2 = 1; }

static long long monotonic_milliseconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

static int should_abort(void *context, curl_off_t to_receive, curl_off_t received, curl_off_t to_send, curl_off_t sent) {
    moonraft_curl *client = context;
    if (atomic_load(&client->is_cancelled)) return 1;
    return client->body_timeout && client->head_status && monotonic_milliseconds() - client->head_time >= client->body_timeout;
}

// libcurl's own CURLINFO_RETRY_AFTER takes some numbers for dates.
static long seconds_to_wait(const char *retry_after) {
    char *end;
    long seconds = strtol(retry_after, &end, 10);
    if (end == retry_after) seconds = curl_getdate(retry_after, NULL) - time(NULL);
    return seconds > 0 ? seconds : 0;
}

static size_t take_body(char *bytes, size_t size, size_t count, void *context) {
    moonraft_curl *client = context;
    count *= size;
    return count <= client->max_body_bytes - client->body.count && buffer_append(&client->body, bytes, count) ? count : 0;
}

// Copies the value if the line begins with `name`.
static void keep_header(const char *line, size_t count, const char *name, char value[MAX_HEADER_BYTES]) {
    size_t start = strlen(name);
    if (count > start && count < MAX_HEADER_BYTES && curl_strnequal(line, name, start)) {
        snprintf(value, MAX_HEADER_BYTES, "%.*s", (int)(count - start), line + start);
    }
}

static size_t take_header(char *line, size_t size, size_t count, void *context) {
    moonraft_curl *client = context;
    count *= size;
    keep_header(line, count, "etag:", client->etag);
    keep_header(line, count, "content-range:", client->content_range);
    keep_header(line, count, "x-amz-bucket-region:", client->bucket_region);
    keep_header(line, count, "retry-after:", client->retry_after);
    if (count > 0 && (line[0] == '\r' || line[0] == '\n')) {
        long status = 0;
        curl_easy_getinfo(client->handle, CURLINFO_RESPONSE_CODE, &status);
        client->head_status = status >= 200 ? status : 0;
        client->head_time = monotonic_milliseconds();
    }
    char number[8];
    if (count > 12 && curl_strnequal(line, "grpc-status:", 12)) {
        snprintf(number, sizeof number, "%.*s", count < 20 ? (int)count - 12 : 7, line + 12);
        client->grpc_status = atoi(number);
    }
    return count;
}

// libcurl counts bytes as sent when the kernel takes them. If the kernel took megabytes at once, a slow line would look silent
// while it carries them.
static int limit_unsent_bytes(void *context, curl_socket_t descriptor, curlsocktype purpose) {
    int bytes = MAX_UNSENT_BYTES;
    setsockopt(descriptor, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes, sizeof bytes);
    return CURL_SOCKOPT_OK;
}

static int is_about_tls(CURLcode code) {
    return code == CURLE_SSL_CONNECT_ERROR || code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CERTPROBLEM
        || code == CURLE_SSL_CACERT_BADFILE;
}

static int is_permanent(CURLcode code) {
    return code == CURLE_UNSUPPORTED_PROTOCOL || code == CURLE_URL_MALFORMAT || code == CURLE_PEER_FAILED_VERIFICATION
        || code == CURLE_SSL_CACERT_BADFILE || code == CURLE_WRITE_ERROR;
}

moonraft_curl_response moonraft_curl_send(
    moonraft_curl *client, const char *method, const char *url, const void *body, size_t count, size_t max_response_bytes,
    long silence_seconds) {
    CURL *handle = client->handle;
    client->body.count = 0;
    client->max_body_bytes = max_response_bytes;
    client->etag[0] = client->content_range[0] = client->bucket_region[0] = client->retry_after[0] = client->error[0] = 0;
    client->head_status = 0;
    client->grpc_status = -1;
    curl_easy_setopt(handle, CURLOPT_URL, url);
    curl_easy_setopt(handle, CURLOPT_CUSTOMREQUEST, method);
    if (method[0] == 'P') {
        curl_easy_setopt(handle, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)count);
        curl_easy_setopt(handle, CURLOPT_POSTFIELDS, count ? body : "");
    }
    curl_easy_setopt(handle, CURLOPT_HTTPHEADER, client->headers);
    curl_easy_setopt(handle, CURLOPT_HTTP_VERSION, (long)(client->uses_http2 ? CURL_HTTP_VERSION_2_PRIOR_KNOWLEDGE : CURL_HTTP_VERSION_1_1));
    // libcurl 7.88 fails the second request on an HTTP/2 connection without TLS.
    if (client->uses_http2 && curl_strnequal(url, "http:", 5)) curl_easy_setopt(handle, CURLOPT_FORBID_REUSE, 1L);
    curl_easy_setopt(handle, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(handle, CURLOPT_CONNECTTIMEOUT, silence_seconds < MAX_CONNECT_SECONDS ? silence_seconds : (long)MAX_CONNECT_SECONDS);
    curl_easy_setopt(handle, CURLOPT_SOCKOPTFUNCTION, limit_unsent_bytes);
    curl_easy_setopt(handle, CURLOPT_LOW_SPEED_LIMIT, 1L);
    curl_easy_setopt(handle, CURLOPT_LOW_SPEED_TIME, silence_seconds);
    curl_easy_setopt(handle, CURLOPT_WRITEFUNCTION, take_body);
    curl_easy_setopt(handle, CURLOPT_WRITEDATA, client);
    curl_easy_setopt(handle, CURLOPT_HEADERFUNCTION, take_header);
    curl_easy_setopt(handle, CURLOPT_HEADERDATA, client);
    curl_easy_setopt(handle, CURLOPT_SUPPRESS_CONNECT_HEADERS, 1L);
    curl_easy_setopt(handle, CURLOPT_XFERINFOFUNCTION, should_abort);
    curl_easy_setopt(handle, CURLOPT_XFERINFODATA, client);
    curl_easy_setopt(handle, CURLOPT_NOPROGRESS, 0L);
    curl_easy_setopt(handle, CURLOPT_ERRORBUFFER, client->error);

    CURLcode code = atomic_load(&client->is_cancelled) ? CURLE_ABORTED_BY_CALLBACK : curl_easy_perform(handle);
    char *location = NULL;
    long request_bytes = 0, connect_errno = 0;
    if (code == CURLE_COULDNT_CONNECT) curl_easy_getinfo(handle, CURLINFO_OS_ERRNO, &connect_errno);
    curl_easy_getinfo(handle, CURLINFO_REDIRECT_URL, &location);
    curl_easy_getinfo(handle, CURLINFO_REQUEST_SIZE, &request_bytes);
    snprintf(client->location, MAX_URL_BYTES, "%s", location && strlen(location) < MAX_URL_BYTES ? location : "");
    moonraft_curl_response response = {
        .error = client->error[0] ? client->error : curl_easy_strerror(code),
        .head_status = client->head_status,
        .connect_errno = (int)connect_errno,
        .is_tls_error = is_about_tls(code),
        .is_unanswered = code == CURLE_OPERATION_TIMEDOUT && request_bytes > 0,
        .retry_after_seconds = seconds_to_wait(client->retry_after),
        .location = client->location,
        .is_error_permanent = is_permanent(code),
        .etag = client->etag,
        .content_range = client->content_range,
        .bucket_region = client->bucket_region,
        .grpc_status = client->grpc_status,
        .body = client->body.bytes,
        .count = client->body.count,
    };
    if (code == CURLE_OK) curl_easy_getinfo(handle, CURLINFO_RESPONSE_CODE, &response.status);
    // This forgets the options, and keeps the connections.
    curl_easy_reset(handle);
    curl_slist_free_all(client->headers);
    client->headers = NULL;
    client->uses_http2 = 0;
    client->body_timeout = 0;
    return response;
}
