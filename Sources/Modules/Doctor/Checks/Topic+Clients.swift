import FoundationEssentials
import MoonraftMetrics
import MoonraftModuleKit
import MoonraftProgress
import MoonraftText

// The checks of clients and their requests.

extension Topic {
    private static let longLockWaitSeconds: Int64 = 20

    static let clients: [Topic] = [
        // Runbook: Common causes are a loop without a pause, and repeated lists without a cache. The client may also
        // only have moved here from another member.
        //
        // `moonctl top` and the view Load of the console rank users, addresses, prefixes and plugins. The numbers of a
        // small client can be too low, and watches count for no prefix.
        Topic(
            .clients,
            title: "One client causes the load",
            checks: [
                Check(
                    name: "client-floods", severity: .warning,
                    advice:
                        """
                        Stop or fix that client if the load is not intended. Meanwhile the other clients keep \
                        their shares.
                        """,
                    leadsTo: [.flood, .delay], followsFrom: [.needlessLoad],
                    detector: .member(
                        onRecord { member in
                            let isAudited = member.latest[.pluginCalls].keys.contains {
                                $0["hook"] == "audit"
                            }
                            return member.flood.map { [$0.symptom(isAudited: isAudited)] } ?? []
                        }),
                    alerts: [
                        Alert(
                            "MoonraftClientFloods", .info, for: "5m",
                            Alert.failing("client-floods"),
                            summary: "One client has multiplied the load of {{ $labels.instance }}.")
                    ]),
                Check(
                    name: "client-slowed", severity: .warning,
                    advice:
                        """
                        The member is overloaded, and delays the clients that use more than their share. Reduce \
                        their load, or give them a higher weight in [fairness].
                        """,
                    command: "moonctl top",
                    leadsTo: [.delay], followsFrom: [.flood, .needlessLoad, .delay],
                    detector: .member { member in
                        let delays = member.minute.increases(.clientDelaySeconds, by: "client").filter { $0.value >= 5 }
                        let rejections = member.minute.increases(.clientRejections, by: "client")
                        return Set(delays.keys).union(rejections.keys).map { client in
                            let effects = [
                                delays[client].map { "have waited \(Quantity.period($0)) in all" },
                                rejections[client].map { "were rejected \(Quantity.whole($0)) times" },
                            ]
                            let name = client.replacing(":", with: " ", maxReplacements: 1)
                            return Symptom(
                                "The \(name) is being slowed: its requests \(effects.compactMap { $0 }.listed) in the last minute.",
                                party: client,
                                overFor: member.timeSinceEnd { window in
                                    [.clientDelaySeconds, .clientRejections].reduce(0) {
                                        $0 + (window.increases($1, by: "client")[client] ?? 0)
                                    }
                                })
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftClientSlowed", .info, for: "15m",
                            Alert.failing("client-slowed"),
                            summary: "{{ $labels.instance }} delays or rejects the requests of a client.")
                    ]),
            ]),
        Topic(
            .clients,
            title: "A watcher is stuck",
            checks: [
                Check(
                    name: "watcher-stuck", severity: .warning,
                    advice:
                        """
                        Its client does not read its events, or reads too slowly. Restart that client. The next \
                        compaction may end the watch.
                        """,
                    command: "moonctl top",
                    leadsTo: [.heldMemory],
                    detector: .member(
                        onRecord { member in
                            member.watchers.filter { $0.seconds >= 5 }.map { watcher in
                                let client =
                                    watcher.user.isEmpty ? watcher.peer : "the user \(watcher.user) at \(watcher.peer)"
                                let text =
                                    "A watcher of \(client) is stuck: it lacks \(watcher.behind) revisions, and has not gained on them for \(Quantity.period(watcher.seconds))."
                                return Symptom(text, key: watcher.key)
                            }
                        }),
                    alerts: [
                        Alert(
                            "MoonraftWatcherStuck", .warning, for: "10m",
                            Alert.failing("watcher-stuck"),
                            summary: "A watcher on {{ $labels.instance }} does not catch up.")
                    ])
            ]),
        // Runbook: A holder that hangs but still renews its lease keeps its lock for ever. Find the holder, and end the
        // lock:
        //
        //     moonctl list locks
        //     moonctl end lock jobs/nightly
        //
        // The holder learns of that only at its next renewal, so stop it first if it may still be working. `list` and
        // `end` also take elections, leases, watchers and connections, and cover all members.
        //
        // The list has the locks of etcd's services, its Go client, the Swift library and python-etcd3. For other
        // conventions, such as those of tooz, etcd3gw or Patroni, with which it has not been tested,
        // `moonctl list leases PREFIX` finds the owner of a key.
        Topic(
            .clients,
            title: "Clients wait for a lock",
            checks: [
                Check(
                    name: "lock-held", severity: .info,
                    advice:
                        "If the holder hangs, stop it, and end its lock. Standbys that wait for a lock by design need nothing.",
                    command: "moonctl list locks",
                    detector: .anyMember(
                        onRecord { member in
                            member.contendedLocks.compactMap { lock in
                                guard let first = lock.waiters.first, first.ageSeconds >= longLockWaitSeconds else {
                                    return nil
                                }
                                let holder = lock.user.isEmpty ? "A client" : "The user \(lock.user)"
                                let waiters = lock.waiting == 1 ? "1 client waits" : "\(lock.waiting) clients wait"
                                return Symptom(
                                    """
                                    \(holder) holds a lock with the lease \(String(lock.lease, radix: 16)), and \(waiters). \
                                    The next one has waited \(Quantity.period(Double(first.ageSeconds))).
                                    """, key: lock.key)
                            }
                        }),
                    alerts: [
                        Alert(
                            "MoonraftLockHeld", .info, for: "15m", Alert.failing("lock-held"),
                            summary: "Clients have waited long for a lock.")
                    ])
            ]),
        // Runbook: The calls of these clients succeed, so their own logs and the metrics of errors show nothing.
        // `silent-trouble` names the client and the sign:
        //
        // | Sign | From | What helps |
        // |---|---|---|
        // | A lease expires while its client is connected, or is renewed after its end | one lease that was renewed twice, or two late renewals | The client hangs or renews too rarely, and has lost its keys and locks |
        // | The comparisons of transactions fail again on the same key within a second | 5 a second, and half of the calls | Read the key again and wait before a retry, or use a lock |
        // | Writes store the same value again within 250 ms | 5 a second, and half of the calls | Skip such writes. A controller may be reacting to its own events |
        // | The same read repeats | 100 a second | Watch the keys |
        // | The same range of 500 keys or 1 MiB is listed again | every 2 s | List once, and then watch |
        // | The same watcher is created again | 10 a second | Keep the watch open |
        // | Plugins send warnings | 15 a minute | Fix the client before the rule is enforced |
        //
        // A rate must last for ten seconds. The first two signs are warnings, and the others only information. To find
        // repetitions, each event loop examines about 250 requests a second, so a busy member can miss a rare one.
        Topic(
            .clients,
            title: "A client is in trouble without an error",
            checks: [
                Check(
                    name: "silent-trouble", severity: .warning, advice: "",
                    detector: .member(
                        onRecord { member in
                            member.outcomes.incidents.filter(\.cause.isSilent).map { $0.symptom(on: member) }
                        }),
                    alerts: [
                        Alert(
                            "MoonraftSilentTrouble", .info, for: "15m", Alert.failing("silent-trouble"),
                            summary:
                                "A client of {{ $labels.instance }} loses leases, repeats requests in vain or gets warnings."
                        )
                    ])
            ]),
        // Runbook: `moonctl doctor` names the client, the reason or plugin, and what changed just before. In the
        // metrics, the code shows where the problem is:
        //
        // | Code | Usual reason |
        // |---|---|
        // | Unavailable | There is no leader, or it changed. The client retries. |
        // | ResourceExhausted | [The database is full](#the-database-is-full), or a request reached one of the [limits](../operating/sizing.md#limits). |
        // | DeadlineExceeded | The client did not wait long enough for a large range, or the disk is slow. |
        // | Unknown, `too many requests` | There is more work than one of the limits allows. |
        // | PermissionDenied | The user lacks a permission. [The log says which](../operating/security.md#required-permissions). |
        // | Unauthenticated | A token is no longer valid, for example because the member was restarted. The client logs in again. |
        // | InvalidArgument, `user name is empty` | A client does not log in although authentication is enabled. |
        Topic(
            .clients,
            title: "Requests are slow or fail",
            signs: ["etcdGRPCRequestsSlow", "etcdHighNumberOfFailedGRPCRequests", "etcdHighNumberOfFailedProposals"],
            checks: [
                Check(
                    name: "requests-slow", severity: .warning,
                    advice: "The slowest requests show where their time went.",
                    command: "moonctl top",

                    detector: .member(
                        onRecord { member in
                            member.outcomes.incidents.filter { $0.cause == .slow }.map {
                                $0.symptom(on: member, member.busiest)
                            }
                        }),
                    alerts: [
                        Alert(
                            "MoonraftRequestsSlow", .warning, for: "10m", Alert.failing("requests-slow"),
                            summary: "Calls to {{ $labels.instance }} are slow.")
                    ]),
                Check(
                    name: "logins-slow", severity: .warning,
                    advice:
                        "Passwords are checked one after the other. A client should log in once, and keep its token.",
                    command: "moonctl top --by time",
                    followsFrom: [.starved],
                    detector: .member(
                        onRecord { member in
                            let logins = member.minute.histogram(.requestDuration) {
                                $0["type"] == "Authenticate"
                            }
                            let count = logins?.count(above: 2) ?? 0
                            return when(
                                count >= 20,
                                Symptom(
                                    "\(count) logins have taken more than 2 s in the last minute.\(member.busiest)",
                                    overFor: member.timeSinceEnd(of: .requestDuration, above: 2))
                            )
                        }),
                    alerts: [
                        Alert(
                            "MoonraftLoginsSlow", .warning, for: "10m",
                            Alert.failing("logins-slow"),
                            summary: "Logins on {{ $labels.instance }} take seconds.")
                    ]),
                Check(
                    name: "requests-fail", severity: .warning,
                    advice: "Fix the client. The runbook explains the errors.",
                    command: "moonctl top",

                    detector: .member(
                        onRecord { member in
                            member.outcomes.incidents.filter { $0.cause != .slow && !$0.cause.isSilent }.map {
                                $0.symptom(on: member)
                            }
                        }),
                    alerts: [
                        Alert(
                            "MoonraftRequestsFail", .warning, for: "5m", Alert.failing("requests-fail"),
                            summary: "Calls or connections to {{ $labels.instance }} fail.")
                    ]),
            ]),
    ]
}

extension MemberRecord {
    /// A sentence about the client whose requests take most of the time. Empty if it sends too little to be the cause.
    fileprivate var busiest: String {
        let now = load.now
        guard let (subject, amounts, share) = now.busiestClient(by: \.seconds),
            amounts.requests >= 10 * now.seconds || amounts.bytes >= 1e6 * now.seconds
        else { return "" }
        return " The requests of the \(subject.text) take \(Quantity.percent(share)) of the time of all."
    }
}

extension Flood {
    fileprivate func symptom(isAudited: Bool) -> Symptom {
        let rates = "\(Quantity.whole(requests)) requests and \(Quantity.size(bytes)) a second"
        let name = ShellWord.quoted(String(decoding: subject.name, as: UTF8.self))
        let filter = subject.kind == .user ? "--by" : "--address"
        return Symptom(
            "The \(subject.text) floods the member with \(rates). That is \(Quantity.percent(share)) of its load.",
            key: Data(prefix),
            command: isAudited ? "moonctl audit \(filter) \(name) --since 5m" : "moonctl top",
            party: "\(subject.kind):\(String(decoding: subject.name, as: UTF8.self))")
    }
}

extension LoadTable.Subject {
    /// `user alice`
    fileprivate var text: String { "\(kind) \(String(decoding: name, as: UTF8.self))" }
}
