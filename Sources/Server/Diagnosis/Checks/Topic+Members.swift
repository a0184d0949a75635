import MoonraftAdminWire
import MoonraftProgress

// The checks of members and of the connections between them.

extension Topic {
    static let members: [Topic] = [
        Topic(
            title: "No leader",
            signs: ["etcdNoLeader", "etcdInsufficientMembers", "`etcdserver: no leader`"],
            checks: [
                Check(
                    name: Moonraftpb_Finding.noQuorum, severity: .critical,
                    advice:
                        """
                        Start the members that are down; nothing is lost while they are away. If they run, they may have a \
                        quorum of their own, so check the peer port between the machines.
                        """,
                    command: "moonctl endpoint health",
                    detector: .cluster { members in
                        let voters = members.filter { !$0.isLearner }
                        let stalled = voters.filter { $0.gauges[MemberRecord.stalledGauge] != nil }.map(\.name)
                        let missing = voters.filter { !$0.responds }.map(\.name) + stalled
                        let cause =
                            stalled.isEmpty
                            ? "cannot be reached" : stalled == missing ? "have stalled" : "are down or have stalled"
                        let text =
                            "No quorum, so nothing can be written here: \(missing.listed) of the \(voters.count) voters \(cause)."
                        // A leader has heard from a majority a moment ago, even if that is too busy for a query.
                        let isLed = stalled.isEmpty && members.contains { $0.state.leader == $0.id && $0.id != 0 }
                        return when(2 * missing.count >= voters.count && !isLed, Symptom(text, members: []))
                    },
                    alerts: [
                        Alert(
                            "MoonraftNoQuorum", .critical, for: "1m",
                            """
                            2 * sum by (job) (up{job=~".*(moonraft|etcd).*"}) <= count by (job)
                            (up{job=~".*(moonraft|etcd).*"}) unless on (job) etcd_server_has_leader == 1
                            """,
                            summary: "No majority of the members responds, so nothing can be written.")
                    ]),
                Check(
                    name: "no-leader", severity: .critical,
                    advice:
                        #"A majority of the members must run and reach each other. Look for "peer" in their logs."#,
                    command: "moonctl endpoint health",
                    detector: .member { member in
                        when(
                            member.metrics.now.value("etcd_server_has_leader") == 0,
                            "No leader is known, so writes and linearizable reads fail.")
                    },
                    alerts: [
                        Alert(
                            "MoonraftNoLeader", .critical, for: "1m",
                            "etcd_server_has_leader == 0",
                            summary: "{{ $labels.instance }} knows of no leader.")
                    ]),
            ]),
        Topic(
            title: "A member is down",
            signs: ["etcdMembersDown"],
            checks: [
                Check(
                    name: "member-down", severity: .warning,
                    advice:
                        """
                        If it runs, its page /readyz and its log say why it takes no part. Otherwise start it again with its \
                        data directory, or replace it if that is gone.
                        """,
                    command: "moonctl endpoint health --cluster",
                    detector: .cluster { members in
                        members.filter { !$0.responds }.map { member in
                            // A member publishes its name when it first starts.
                            let id = String(member.id, radix: 16)
                            guard member.name == id else {
                                return Symptom(
                                    "The member does not respond (\(member.problem)).", members: [member.name])
                            }
                            return Symptom(
                                "The member was added, but has never started. Remove it if it never will.",
                                members: [id],
                                command: "moonctl member remove \(id)")
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftMemberDown", .warning, for: "3m",
                            #"up{job=~".*(moonraft|etcd).*"} == 0"#,
                            summary: "{{ $labels.instance }} does not respond.")
                    ])
            ]),
        Topic(
            title: "A member has stalled",
            signs: ["`this member has stopped applying`"],
            checks: [
                Check(
                    name: "member-stalled", severity: .critical,
                    advice:
                        """
                        Look at the kernel's log and at the volume. The member serves again as soon as the disk \
                        responds.
                        """,
                    detector: .member { member in
                        when(
                            member.isStalled,
                            "The member has stopped applying, probably because its disk hangs.")
                    },
                    alerts: [
                        Alert(
                            "MoonraftStalled", .critical, for: "1m",
                            "moonraft_stalled == 1",
                            summary: "{{ $labels.instance }} has stopped applying, probably because its disk hangs.")
                    ]),
                Check(
                    name: "member-silent", severity: .warning,
                    advice:
                        """
                        The member runs an older release, or its disk or its processors hold it up. Look at its \
                        log.
                        """,
                    command: "moonctl endpoint status --cluster -w table",
                    detector: .cluster { members in
                        members.filter { $0.responds && !$0.problem.isEmpty }.map {
                            Symptom("The member runs, but reports nothing (\($0.problem)).", members: [$0.name])
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftMemberSilent", .warning, for: "5m",
                            "moonraft_monitor_age_seconds > 60",
                            summary:
                                "{{ $labels.instance }} has not examined itself for {{ humanizeDuration $value }}.")
                    ]),
            ]),
        Topic(
            title: "A member has another history",
            signs: ["`this member belongs to another history`"],
            checks: [
                Check(
                    name: "other-history", severity: .critical,
                    advice:
                        """
                        Keep its data directory, because it may have the only copy of some writes. Then follow \
                        the runbook.
                        """,
                    detector: .member { member in
                        when(
                            member.isSet("moonraft_serving", "state", "other_history"),
                            "The member has another history than its cluster, and serves nobody.")
                    },
                    alerts: [
                        Alert(
                            "MoonraftOtherHistory", .critical,
                            #"moonraft_serving{state="other_history"} == 1"#,
                            summary: "{{ $labels.instance }} has another history than its cluster, and serves nobody.")
                    ])
            ]),
        Topic(
            title: "The cluster serves no clients yet",
            checks: [
                Check(
                    name: "not-serving", severity: .warning,
                    advice: "Finish what the cluster waits for. The page /readyz says more.",
                    detector: .anyMember { member in
                        let reasons = [
                            "forming": "more members", "awaiting_migration": "a migration",
                            "importing": "the end of an import", "awaiting_users": "its users",
                        ]
                        return reasons.filter { member.isSet("moonraft_serving", "state", $0.key) }.map {
                            "Clients are not served, because the cluster waits for \($0.value)."
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftNotServing", .warning, for: "1h",
                            #"moonraft_check_failing{check="not-serving"} == 1"#,
                            summary: "{{ $labels.instance }} serves no clients, because its cluster is not ready.")
                    ])
            ]),
        Topic(
            title: "The leader changes often",
            signs: ["etcdHighNumberOfLeaderChanges"],
            checks: [
                Check(
                    name: "leader-changes", severity: .warning,
                    advice:
                        """
                        The members do not hear from the leader in time. Look for a slow disk, starved \
                        processors or a bad network.
                        """,
                    command: "moonctl top",
                    detector: .anyMember { member in
                        let count = member.metrics.window(.seconds(900)).increase(
                            "etcd_server_leader_changes_seen_total")
                        return when(
                            count > 3,
                            "The leader has changed \(Quantity.whole(count)) times in the last quarter of an hour.")
                    },
                    alerts: [
                        Alert(
                            "MoonraftLeaderChanges", .warning,
                            "max by (job) (increase(etcd_server_leader_changes_seen_total[15m])) > 3",
                            summary: #"The leader changed {{ printf "%.0f" $value }} times in 15 minutes."#)
                    ]),
                Check(
                    name: "heartbeats-late", severity: .warning,
                    advice: "Give the member more processor time, or move the leadership.",
                    command: Check.moveLeader,
                    detector: .member { member in
                        let count = member.minute.increase("etcd_server_heartbeat_send_failures_total")
                        return when(
                            count > 10,
                            "The leader was too busy to send \(Quantity.whole(count)) heartbeats on time in the last minute."
                        )
                    },
                    alerts: [
                        Alert(
                            "MoonraftHeartbeatsLate", .warning, for: "5m",
                            "increase(etcd_server_heartbeat_send_failures_total[5m]) > 10",
                            summary: "{{ $labels.instance }} leads, but is too busy to send heartbeats on time.")
                    ]),
            ]),
        Topic(
            title: "A follower is behind",
            checks: [
                Check(
                    name: "follower-behind", severity: .warning,
                    advice:
                        """
                        A member that was down catches up by itself. Otherwise its disk or its network is too \
                        slow for the writes.
                        """,
                    command: "moonctl top",
                    detector: .member { member in
                        member.metrics.now.ofConnectedFollowers("moonraft_follower_lag_seconds").filter {
                            $0.value > 10
                        }.map {
                            Symptom(
                                "The member is \(Quantity.period($0.value)) behind the leader.",
                                members: [member.name(of: $0.key)])
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftFollowerBehind", .warning, for: "5m",
                            "moonraft_follower_lag_seconds > 30",
                            summary: "Member {{ $labels.To }} is {{ humanizeDuration $value }} behind the leader.")
                    ])
            ]),
        Topic(
            title: "The network is slow",
            signs: ["etcdMemberCommunicationSlow"],
            checks: [
                Check(
                    name: "network-slow", severity: .warning,
                    advice:
                        """
                        A round trip should be far shorter than the heartbeat interval. Check the network \
                        between the machines.
                        """,
                    detector: .member { member in
                        member.minute.histograms("etcd_network_peer_round_trip_time_seconds", by: "To")
                            .filter { $0.value.count >= 3 && $0.value.quantile(0.5) ?? 0 > 0.15 }
                            .map {
                                "A round trip to \(member.name(of: $0.key)) takes \(Quantity.latency($0.value.mean))."
                            }
                    },
                    alerts: [
                        Alert(
                            "MoonraftPeersSlow", .warning, for: "10m",
                            """
                            histogram_quantile(0.99, sum by (job, instance, To, le)
                            (rate(etcd_network_peer_round_trip_time_seconds_bucket[5m]))) > 0.15
                            """,
                            summary:
                                """
                                {{ $labels.instance }} needs {{ humanizeDuration $value }} to reach member {{ \
                                $labels.To }}.
                                """)
                    ])
            ]),
        Topic(
            title: "The clocks differ",
            checks: [
                Check(
                    name: "clocks-differ", severity: .warning,
                    advice:
                        "Synchronize the clocks with NTP. Until then, undo and restore to revisions instead of times.",
                    detector: .member { member in
                        member.metrics.now.ofConnectedFollowers("moonraft_peer_clock_offset_seconds")
                            .filter { abs($0.value) > 1 }
                            .map { peer, offset -> Symptom in
                                let difference = "\(Quantity.period(abs(offset))) \(offset > 0 ? "ahead" : "behind")"
                                return "The clock of \(member.name(of: peer)) is \(difference)."
                            }
                    },
                    alerts: [
                        Alert(
                            "MoonraftClocksDiffer", .warning, for: "5m",
                            "abs(moonraft_peer_clock_offset_seconds) > 1",
                            summary: "The clocks of {{ $labels.instance }} and member {{ $labels.To }} differ.")
                    ])
            ]),
        Topic(
            title: "The number of voters is even",
            checks: [
                Check(
                    name: "even-voters", severity: .warning,
                    advice: "Add a member or remove one.",
                    command: "moonctl member list",
                    detector: .anyMember { member in
                        let voters = member.facts.voters
                        return when(
                            voters > 0 && voters.isMultiple(of: 2),
                            "The cluster has \(voters) voters. An even number survives no more failures than \(voters - 1) would."
                        )
                    },
                    alerts: [
                        Alert(
                            "MoonraftEvenVoters", .info, for: "1h",
                            #"moonraft_check_failing{check="even-voters"} == 1"#,
                            summary: "The cluster of {{ $labels.instance }} has an even number of voters.")
                    ])
            ]),
        Topic(
            title: "Members have different versions or settings",
            checks: [
                Check(
                    name: "versions-differ", severity: .warning,
                    advice: "Finish the upgrade, one member at a time.",
                    command: "moonctl endpoint status --cluster -w table",
                    detector: .cluster { members in
                        members.differences(in: "The version") { $0.version }
                    },
                    alerts: [
                        Alert(
                            "MoonraftVersionsDiffer", .warning, for: "6h",
                            "count by (job) (count by (job, version) (moonraft_version)) > 1",
                            summary: "The members run different versions.")
                    ]),
                Check(
                    name: "settings-differ", severity: .warning,
                    advice: "Give all members the same value, and restart them one at a time.",
                    detector: .cluster { members in
                        clusterWideSettingKeys.flatMap { key in
                            members.differences(in: "The setting \(key)") { $0.settings[key] }
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftSettingsDiffer", .warning, for: "1h",
                            "max by (job) (moonraft_settings_hash) != min by (job) (moonraft_settings_hash)",
                            summary: "The members differ in a setting that should be the same on all.")
                    ]),
            ]),
        Topic(
            title: "Too many open files",
            checks: [
                Check(
                    name: "open-files", severity: .warning,
                    advice:
                        "Raise LimitNOFILE= of the service, or find the client that does not close its connections.",
                    command: "moonctl top",
                    detector: .member { member in
                        let open = member["process_open_fds"]
                        let limit = member["process_max_fds"]
                        return when(
                            open > 0.8 * limit,
                            "\(Quantity.whole(open)) of at most \(Quantity.whole(limit)) files and connections are open."
                        )
                    },
                    alerts: [
                        Alert(
                            "MoonraftFilesNearlyUsed", .warning, for: "5m",
                            """
                            process_open_fds{job=~".*(moonraft|etcd).*"} > 0.8 *
                            process_max_fds{job=~".*(moonraft|etcd).*"}
                            """,
                            summary:
                                """
                                {{ $labels.instance }} has {{ $value }} files and connections open, close to its \
                                limit.
                                """)
                    ])
            ]),
        Topic(
            title: "The log loses lines",
            checks: [
                Check(
                    name: "log-loses-lines", severity: .warning,
                    advice: "The disk with the log file is full, or the program that reads the log has stopped.",
                    detector: .member { member in
                        let count = member.metrics.window(.seconds(600)).increase("moonraft_log_lines_dropped_total")
                        return when(count > 0, "\(Quantity.whole(count)) lines of the log could not be written.")
                    },
                    alerts: [
                        Alert(
                            "MoonraftLogLinesDropped", .warning,
                            "increase(moonraft_log_lines_dropped_total[10m]) > 0",
                            summary:
                                #"{{ $labels.instance }} could not write {{ printf "%.0f" $value }} lines of its log."#)
                    ])
            ]),
    ]
}

extension [Moonraftpb_MemberDiagnosis] {
    /// A symptom if the members that report a value do not agree on it.
    fileprivate func differences(in subject: String, _ value: (Element) -> String?) -> [Symptom] {
        let groups = Dictionary(grouping: filter { value($0)?.isEmpty == false }) { value($0) ?? "" }
        let parts = groups.sorted { $0.key < $1.key }.map { "\($0.key) on \($0.value.map(\.name).listed)" }
        return when(groups.count > 1, Symptom("\(subject) differs: \(parts.joined(separator: "; ")).", members: []))
    }
}
