#include "csupport.h"

#include <arpa/nameser.h>
#include <netinet/in.h>
#include <resolv.h>
#include <string.h>

int moonraft_srv_query(const char *name, uint8_t *answer, int capacity) {
    struct __res_state state;
    memset(&state, 0, sizeof state);
    if (res_ninit(&state) != 0) {
        return -1;
    }
    int length = res_nquery(&state, name, ns_c_in, ns_t_srv, answer, capacity);
    res_nclose(&state);
    // A longer response is cut.
    return length > capacity ? capacity : length;
}

int moonraft_srv_parse(const uint8_t *answer, int length, struct moonraft_srv *records, int capacity) {
    // Priority, weight and port precede the name.
    enum { FIXED_BYTES = 6 };
    ns_msg message;
    if (ns_initparse(answer, length, &message) != 0) {
        return -1;
    }
    int count = 0;
    for (int index = 0; index < ns_msg_count(message, ns_s_an) && count < capacity; index++) {
        ns_rr record;
        if (ns_parserr(&message, ns_s_an, index, &record) != 0) {
            return -1;
        }
        if (ns_rr_type(record) != ns_t_srv || ns_rr_rdlen(record) <= FIXED_BYTES) {
            continue;
        }
        const uint8_t *data = ns_rr_rdata(record);
        struct moonraft_srv *found = &records[count];
        found->priority = (uint16_t)ns_get16(data);
        found->weight = (uint16_t)ns_get16(data + 2);
        found->port = (uint16_t)ns_get16(data + 4);
        if (dn_expand(ns_msg_base(message), ns_msg_end(message), data + FIXED_BYTES, found->target,
                      sizeof found->target) < 0) {
            return -1;
        }
        count++;
    }
    return count;
}
