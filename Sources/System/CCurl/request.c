#include "ccurl.h"

#include <curl/curl.h>
#include <pthread.h>
#include <stdio.h>

#include "buffer.h"

struct moonraft_curl {
    CURL *handle;
    struct curl_slist *headers;
    buffer body;
    size_t max_body_bytes;
    char etag[256];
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
    free(client->body.bytes);
    free(client);
}

void moonraft_curl_add_header(moonraft_curl *client, const char *line) {
    struct curl_slist *longer = curl_slist_append(client->headers, line);
    if (longer) client->headers = longer;
}

void moonraft_curl_sign(moonraft_curl *client, const char *scope, const char *key_id, const char *secret) {
    curl_easy_setopt(client->handle, CURLOPT_AWS_SIGV4, scope);
    curl_easy_setopt(client->handle, CURLOPT_USERNAME, key_id);
    curl_easy_setopt(client->handle, CURLOPT_PASSWORD, secret);
}

void moonraft_curl_trust(moonraft_curl *client, const char *authorities_file) {
    curl_easy_setopt(client->handle, CURLOPT_CAINFO, authorities_file);
}

static size_t take_body(char *bytes, size_t size, size_t count, void *context) {
    moonraft_curl *client = context;
    count *= size;
    return count <= client->max_body_bytes - client->body.count && buffer_append(&client->body, bytes, count) ? count : 0;
}

static size_t take_header(char *line, size_t size, size_t count, void *context) {
    moonraft_curl *client = context;
    count *= size;
    if (count > 5 && count < sizeof client->etag && curl_strnequal(line, "etag:", 5)) {
        snprintf(client->etag, sizeof client->etag, "%.*s", (int)count - 5, line + 5);
    }
    return count;
}

moonraft_curl_response moonraft_curl_send(
    moonraft_curl *client, const char *method, const char *url, const void *body, size_t count, size_t max_response_bytes,
    long silence_seconds) {
    CURL *handle = client->handle;
    client->body.count = 0;
    client->max_body_bytes = max_response_bytes;
    client->etag[0] = client->error[0] = 0;
    curl_easy_setopt(handle, CURLOPT_URL, url);
    curl_easy_setopt(handle, CURLOPT_CUSTOMREQUEST, method);
    if (method[0] == 'P') {
        curl_easy_setopt(handle, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)count);
        curl_easy_setopt(handle, CURLOPT_POSTFIELDS, count ? body : "");
    }
    curl_easy_setopt(handle, CURLOPT_HTTPHEADER, client->headers);
    curl_easy_setopt(handle, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    curl_easy_setopt(handle, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(handle, CURLOPT_CONNECTTIMEOUT, silence_seconds);
    curl_easy_setopt(handle, CURLOPT_LOW_SPEED_LIMIT, 1L);
    curl_easy_setopt(handle, CURLOPT_LOW_SPEED_TIME, silence_seconds);
    curl_easy_setopt(handle, CURLOPT_WRITEFUNCTION, take_body);
    curl_easy_setopt(handle, CURLOPT_WRITEDATA, client);
    curl_easy_setopt(handle, CURLOPT_HEADERFUNCTION, take_header);
    curl_easy_setopt(handle, CURLOPT_HEADERDATA, client);
    curl_easy_setopt(handle, CURLOPT_ERRORBUFFER, client->error);

    CURLcode code = curl_easy_perform(handle);
    moonraft_curl_response response = {
        .error = client->error[0] ? client->error : curl_easy_strerror(code),
        .etag = client->etag,
        .body = client->body.bytes,
        .count = client->body.count,
    };
    if (code == CURLE_OK) curl_easy_getinfo(handle, CURLINFO_RESPONSE_CODE, &response.status);
    // This forgets the options, and keeps the connections.
    curl_easy_reset(handle);
    curl_slist_free_all(client->headers);
    client->headers = NULL;
    return response;
}
