/* The fast election among the four followers of five voters (RaftCore+Suspicion.swift).
 * It decides only who campaigns, and when. replication.pml shows that an election is safe at any time. */

/* The planted bugs, each with the property that it must violate. -DBUG=NAME selects one. */
#define TRUSTING_MEMBER_GRANTS      1  /* violates majority_suspects */
#define CAMPAIGN_WITHOUT_WAITING    2  /* violates only_the_best_campaigns */
#define RANK_IGNORES_LOG            3  /* violates no_timer_is_needed */
#define WINNER_STAYS_SILENT         4  /* violates no_timer_is_needed */
#ifndef BUG
#define BUG 0
#endif

#define FOLLOWERS 4
#define QUORUM 3
/* The lowest id has a shorter log, and the id decides between the two longest. */
#define LENGTH(a) (a == 1 || a == 2)
#define BEST 1
#define OUTRANKS(a, b) (LENGTH(a) == LENGTH(b) || BUG == RANK_IGNORES_LOG -> a < b : LENGTH(a) > LENGTH(b))

typedef Follower {
    bool suspects, hasYielded, campaigns;
    bool asks[FOLLOWERS];       /* its pre-vote requests in flight */
    byte responses = 1, grants = 1;
    bool hasResponse[FOLLOWERS]
}
Follower f[FOLLOWERS];
byte suspecting;
/* If so, all followers notice it within the wait for responses. Otherwise any of them has false evidence, and waits end. */
bool isLeaderDead;

#define CHECK(property, condition) property = (condition); assert(property)
hidden byte majority_suspects, only_the_best_campaigns, no_timer_is_needed;
hidden byte i;

#define SEEKS_SUCCESSION (f[m].suspects && !f[m].hasYielded && !f[m].campaigns)

/* RaftCore.acceptHigherTerm, contest and respondToVote */
inline receiveRequest(rival) {
    f[rival].asks[m] = false;
    if
    :: f[m].campaigns || !f[m].suspects && BUG != TRUSTING_MEMBER_GRANTS -> skip
    :: SEEKS_SUCCESSION && OUTRANKS(m, rival) -> f[m].asks[rival] = f[m].asks[rival] || BUG != WINNER_STAYS_SILENT
    :: else ->
        f[m].hasYielded = f[m].suspects;
        if
        :: !f[rival].hasResponse[m] ->
            f[rival].hasResponse[m] = true;
            f[rival].responses++;
            f[rival].grants = f[rival].grants + (LENGTH(rival) >= LENGTH(m))
        :: else
        fi
    fi
}

proctype follower(byte m) {
end:
    do
    /* RaftCore.reportGone */
    :: d_step {
        !f[m].suspects ->
        for (i : 0 .. FOLLOWERS - 1) { f[m].asks[i] = (i != m) }
        f[m].suspects = true;
        suspecting++
    }
    :: d_step { f[0].asks[m] -> receiveRequest(0) }
    :: d_step { f[1].asks[m] -> receiveRequest(1) }
    :: d_step { f[2].asks[m] -> receiveRequest(2) }
    :: d_step { f[3].asks[m] -> receiveRequest(3) }
    /* Suspicion.isConfirmed. In the worst case, the others get the vote requests too late to keep from campaigning. */
    :: d_step {
        SEEKS_SUCCESSION && f[m].grants >= QUORUM &&
        (f[m].responses == FOLLOWERS || !isLeaderDead || BUG == CAMPAIGN_WITHOUT_WAITING) ->
        CHECK(majority_suspects, suspecting >= QUORUM);
        CHECK(only_the_best_campaigns, m == BEST || !isLeaderDead);
        f[m].campaigns = true
    }
    od
}

init {
    if :: skip :: isLeaderDead = true fi;
    atomic { run follower(0); run follower(1); run follower(2); run follower(3) }
    /* Spin's `timeout` means that nothing else can happen. */
    atomic { timeout -> CHECK(no_timer_is_needed, f[0].campaigns || f[1].campaigns || f[2].campaigns || f[3].campaigns) }
}
