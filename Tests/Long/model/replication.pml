/* Commit offers, early apply, and reads that a follower's request confirms, with three voters
 * (docs/internals/replication.md). README.md says what is abstracted, and why. */

/* The planted bugs, each with the property that it must violate. -DBUG=NAME selects one. */
#define OFFER_BEFORE_LEADER_SYNCS   1  /* violates applied_entries_survive */
#define OFFER_TAKEN_BEFORE_SYNC     2  /* violates applied_entries_survive */
#define OFFER_OUTLIVES_TERM         3  /* violates applied_entries_survive */
#define OFFER_FOR_ANY_ENTRY         4  /* violates same_entries */
#define NOTICE_FOR_ANY_ENTRY        5  /* violates same_entries */
#define RECEIVED_COUNTS_AS_STORED   6  /* violates applied_entries_survive */
#define DATABASE_BEFORE_SYNC        7  /* violates database_within_log */
#define READ_IGNORES_OFFERS         8  /* violates reads_are_fresh */
#define READ_OF_ANY_TERM            9  /* violates reads_are_fresh */
#ifndef BUG
#define BUG 0
#endif

#define MEMBERS 3
#define TERMS 3
#define ENTRIES 2
#define NOBODY MEMBERS
#define MIN(a, b) ((a) < (b) -> (a) : (b))
#define MAX(a, b) ((a) > (b) -> (a) : (b))

/* What the leader of a term has sent. It never shrinks, so a message can arrive late, twice or never. */
typedef Term {
    byte leader = NOBODY;       /* NOBODY again when it has stepped down */
    byte entry[ENTRIES + 1];    /* its log: the term of each entry, or 0 */
    byte commit;
    byte offer[MEMBERS];
    byte match[MEMBERS]         /* the acknowledgements, with its own sync */
}
Term sent[TERMS + 1];
byte lastTerm = 1;

/* By Raft's log matching property, the last entry determines a whole log. */
typedef Log { byte term = 1; byte length }
#define ENTRY(l, i) ((i) <= l.length -> sent[l.term].entry[i] : 0)

Log log[MEMBERS], diskLog[MEMBERS];
byte term[MEMBERS] = 1, diskTerm[MEMBERS] = 1;
byte stable[MEMBERS];           /* the log is durable up to here */

/* What clients may have seen: the entries that any member has applied. */
byte seen[ENTRIES + 1], seenLength;

/* There is a process for each member m, term t and index k. */
#define next ((m + 1) % MEMBERS)
#define third ((m + 2) % MEMBERS)
#define LEADS (sent[t].leader == m)
#define FOLLOWS (term[m] == t && !LEADS)
/* The first leader has committed its first entry, at index 0. */
#define HAS_COMMITTED_IN_TERM (sent[t].entry[sent[t].commit] == t)

/* A failed assertion prints the name of its property. */
#define CHECK(property, condition) property = (condition); assert(property)
hidden byte same_entries, applied_entries_survive, database_within_log, reads_are_fresh;
hidden byte i;

/* Early apply: a member serves committed entries at once, but writes its database only as far as its log is durable. */
inline apply(index) {
    for (i : 1 .. index) {
        CHECK(same_entries, i > seenLength || seen[i] == ENTRY(log[m], i));
        seen[i] = ENTRY(log[m], i);
        CHECK(database_within_log, i > stable[m] && BUG != DATABASE_BEFORE_SYNC || ENTRY(diskLog[m], i) == seen[i])
    }
    seenLength = MAX(seenLength, index)
}

inline stepDown(who) {
    if
    :: sent[term[who]].leader == who ->
        sent[term[who]].leader = NOBODY;
        for (i : 0 .. MEMBERS - 1) { sent[term[who]].match[i] = 0 }
    :: else
    fi
}

inline acknowledge(who) {
    if
    :: log[who].term == term[who] && sent[term[who]].leader != NOBODY -> sent[term[who]].match[who] = log[who].length
    :: else
    fi
}

inline sync(who) {
    diskTerm[who] = term[who];
    diskLog[who].term = log[who].term;
    diskLog[who].length = log[who].length;
    stable[who] = log[who].length
}

inline crash() {
    stepDown(m);
    term[m] = diskTerm[m];
    log[m].term = diskLog[m].term;
    log[m].length = diskLog[m].length;
    stable[m] = log[m].length
}

inline append(index) {
    log[m].term = sent[t].entry[index];
    log[m].length = index;
    stable[m] = MIN(stable[m], index - 1)
}

/* An election is one step. It can happen at any time, so it also stands for a fast election on false evidence. */
#define CAN_WIN(voter) (t == lastTerm + 1 && log[m].length == k - 1 && \
    (log[m].term > log[voter].term || log[m].term == log[voter].term && log[m].length >= log[voter].length))
inline win(voter) {
    CHECK(applied_entries_survive, ENTRY(log[m], seenLength) == seen[seenLength]);
    stepDown(m); term[m] = t; sync(m);
    stepDown(voter); term[voter] = t; sync(voter);
    lastTerm = t;
    sent[t].leader = m;
    for (i : 0 .. k - 1) { sent[t].entry[i] = ENTRY(log[m], i) }
    sent[t].entry[k] = t;
    append(k)
}

/* RaftCore.commitIndex(completedBy:) */
#define LEADER_HAS (BUG == OFFER_BEFORE_LEADER_SYNCS -> log[m].length : sent[t].match[m])
#define MAY_OFFER(peer, other) (LEADS && HAS_COMMITTED_IN_TERM && \
    k > MAX(sent[t].offer[peer], sent[t].commit) && k <= MAX(LEADER_HAS, sent[t].match[other]))
/* RaftCore.commitOfferedEntries */
#define HAS_OFFER (k <= sent[t].offer[m] && (FOLLOWS || BUG == OFFER_OUTLIVES_TERM && term[m] > t))
#define TAKES_OFFER (HAS_OFFER && (k <= stable[m] || BUG == OFFER_TAKEN_BEFORE_SYNC) && \
    (ENTRY(log[m], k) == term[m] || BUG == OFFER_FOR_ANY_ENTRY && k <= log[m].length))
/* RaftCore.handleCommitted, which needs no acknowledgement */
#define TAKES_NOTICE (FOLLOWS && k <= sent[t].commit && (ENTRY(log[m], k) == t || BUG == NOTICE_FOR_ANY_ENTRY && k <= log[m].length))
/* RaftCore.maxCommitIndex */
#define READ_INDEX (BUG == READ_IGNORES_OFFERS -> sent[t].commit : MAX(sent[t].commit, MAX(sent[t].offer[next], sent[t].offer[third])))

proctype member(byte m, t, k) {
    do
    /* Plain Raft */
    :: d_step { CAN_WIN(next) -> win(next) }
    :: d_step { CAN_WIN(third) -> win(third) }
    :: d_step { k == 1 && term[m] < t && t <= lastTerm -> stepDown(m); term[m] = t }
    :: d_step { LEADS && log[m].length == k - 1 -> sent[t].entry[k] = t; append(k) }
    :: d_step {
        FOLLOWS && sent[t].entry[k] && ENTRY(log[m], k) != sent[t].entry[k] &&
        ENTRY(log[m], k - 1) == sent[t].entry[k - 1] ->
        append(k);
        if :: BUG == RECEIVED_COUNTS_AS_STORED -> acknowledge(m) :: else fi
    }
    :: d_step { k == 1 && term[m] == t -> sync(m); acknowledge(m) }
    :: d_step { k == 1 && term[m] == t -> crash() }
    :: d_step {
        LEADS && k > sent[t].commit && (sent[t].match[0] >= k) + (sent[t].match[1] >= k) + (sent[t].match[2] >= k) >= 2 &&
        sent[t].entry[k] == t ->
        sent[t].commit = k; apply(k)
    }

    /* Commit offers */
    :: d_step { MAY_OFFER(next, third) -> sent[t].offer[next] = k }
    :: d_step { MAY_OFFER(third, next) -> sent[t].offer[third] = k }
    :: d_step { TAKES_OFFER -> apply(k) }

    /* Early apply */
    :: d_step { TAKES_NOTICE -> apply(k) }

    /* A follower's read request, to which the leader responds without a round of heartbeats. The read index only grows, so
     * the request that arrives at once is the worst case. */
    :: d_step {
        k == 1 && LEADS && HAS_COMMITTED_IN_TERM && (term[next] == t || term[third] == t || BUG == READ_OF_ANY_TERM) ->
        CHECK(reads_are_fresh, READ_INDEX >= seenLength)
    }
    od
}

init {
    byte n;
    atomic {
        sent[1].leader = 0; sent[1].entry[0] = 1; seen[0] = 1;
        for (n : 0 .. MEMBERS * TERMS * ENTRIES - 1) { run member(n % MEMBERS, n / MEMBERS % TERMS + 1, n / MEMBERS / TERMS + 1) }
    }
}
