import MoonraftAdminWire
import MoonraftMetrics
import MoonraftModuleKit
import MoonraftProgress

// The checks of members and of the connections between them.

extension Threshold {
    fileprivate static let lateHeartbeats = Threshold(
        .lateHeartbeats, .increase(minutes: 1), above: 10)
    fileprivate static let followerLag = Threshold(.followerLagSeconds, above: 10)
    fileprivate static let clockOffset = Threshold(.peerClockOffsetSeconds, .magnitude, above: 1)
}

extension Topic {
    static let members: [Topic] = [
        // Runbook: Without a quorum, the console and `moonctl doctor` sign an administrator in
        // [only for diagnostics](../../SECURITY.md#diagnostics-without-a-quorum). If a majority is permanently lost,
        // [continue with the survivor](../operating/recovery.md#quorum-lost-one-member-is-left).
        Topic(
            .members,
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
                    leadsTo: [.noLeader, .notServing], followsFrom: [.lostVote],
                    detector: .cluster { members in
                        let voters = members.filter { !$0.isLearner }
                        let stalled = voters.filter { $0.gauges[MemberRecord.stalledGauge] != nil }.map(\.name)
                        let missing = voters.filter { !Reach(members).runs($0) }.map(\.name) + stalled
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
                            (up{job=~".*(moonraft|etcd).*"}) unless on (job) \(Metric.hasLeader) == 1
                            """,
                            summary: "No majority of the members responds, so nothing can be written.")
                    ]),
                Check(
                    name: "no-leader", severity: .critical,
                    advice:
                        #"A majority of the members must run and reach each other. Look for "peer" in their logs."#,
                    command: "moonctl endpoint health",
                    leadsTo: [.noLeader, .notServing], followsFrom: [.noLeader, .outOfTouch],
                    detector: .member { member in
                        // Every start and every handover has a moment without a leader.
                        let window = member.window(.seconds(3))
                        let lacksLeader = [window.old, window.new].allSatisfy {
                            $0.value(.hasLeader) == 0
                        }
                        return when(
                            lacksLeader && window.seconds >= 3,
                            "No leader is known, so writes and linearizable reads fail.")
                    },
                    alerts: [
                        Alert(
                            "MoonraftNoLeader", .critical, for: "1m",
                            "\(Metric.hasLeader) == 0",
                            summary: "{{ $labels.instance }} knows of no leader.")
                    ]),
            ]),
        // Runbook: See [Replace a dead member](../operating/cluster.md#replace-a-dead-member).
        Topic(
            .members,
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
                    leadsTo: [.lostVote, .outOfTouch],
                    detector: .cluster { Reach($0).downMembers },
                    alerts: [
                        Alert(
                            "MoonraftMemberDown", .warning, for: "3m",
                            #"up{job=~".*(moonraft|etcd).*"} == 0"#,
                            summary: "{{ $labels.instance }} does not respond.")
                    ])
            ]),
        // Runbook: The member cannot tell SIGKILL from a trap. Ask `journalctl` or `kubectl describe pod` for the
        // signal.
        Topic(
            .members,
            title: "A member has crashed",
            checks: [
                Check(
                    name: "member-crashed", severity: .warning,
                    advice:
                        "Read the end of its log before the restart, and the logs of the kernel and the service manager.",
                    leadsTo: [.outOfTouch, .notServing, .delay],
                    detector: .member { Recurrence.crashes.symptoms(of: $0) },
                    alerts: [
                        Alert(
                            "MoonraftMemberCrashed", .warning, Alert.failing("member-crashed"),
                            summary: "{{ $labels.instance }} has restarted after a crash.")
                    ])
            ]),
        // Runbook: For `link-broken`, check the network, the firewall, the peer URLs and the peer certificates. Each
        // member dials every other one, so a link can fail one way. A link that drops only large packets shows as
        // unstable, so check the MTU too. Restart no other member meanwhile, because that can cost the quorum.
        Topic(
            .members,
            title: "A running member cannot be reached",
            checks: [
                Check(
                    name: "link-broken", severity: .warning,
                    advice: Reach.linkAdvice(suspect: "both"),
                    command: "moonctl member list",
                    leadsTo: [.lostVote, .outOfTouch, .delay], followsFrom: [.handshakeFails, .starved],
                    detector: .cluster { Reach($0).brokenLinks },
                    alerts: [
                        Alert(
                            "MoonraftLinkBroken", .warning, for: "3m",
                            "\(Metric.activePeers) == 0 unless on (job) up == 0",
                            summary: "{{ $labels.instance }} cannot reach member {{ $labels.Remote }}.")
                    ]),
                Check(
                    name: "client-url-fails", severity: .warning,
                    advice: "Check its advertised client URLs, its certificate, the firewall and its open connections.",
                    command: "moonctl endpoint health --cluster",
                    followsFrom: [.handshakeFails, .notServing, .manyConnections, .starved],
                    detector: .cluster { Reach($0).unusableByClients },
                    // Only a client can see this. If Prometheus scrapes that URL, MoonraftMemberDown fires.
                    alerts: []),
            ]),
        // Runbook: The usual cause is that [its disk hangs](../operating/recovery.md#a-disk-hangs). The member accepts
        // no gRPC calls, so use its own console or its page `/readyz`.
        Topic(
            .members,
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
                    leadsTo: [.lostVote, .outOfTouch, .notServing, .slowDisk, .diskFails, .delay],
                    detector: .member { member in
                        when(
                            member.isStalled,
                            "The member has stopped applying, probably because its disk hangs.")
                    },
                    alerts: [
                        Alert(
                            "MoonraftStalled", .critical, for: "1m",
                            "\(Metric.stalled) == 1",
                            summary: "{{ $labels.instance }} has stopped applying, probably because its disk hangs.")
                    ]),
                Check(
                    name: "member-silent", severity: .warning,
                    advice: "The member's disk or its processors hold it up. Look at its machine.",
                    command: "moonctl endpoint status --cluster -w table",
                    leadsTo: [.lostVote, .outOfTouch, .delay],
                    detector: .cluster { Reach($0).silentMembers },
                    alerts: [
                        Alert(
                            "MoonraftMemberSilent", .warning, for: "5m",
                            "\(Metric.monitorAgeSeconds) > 60",
                            summary:
                                "{{ $labels.instance }} has not examined itself for {{ humanizeDuration $value }}.")
                    ]),
            ]),
        // Runbook: Follow [Two lineages](../operating/recovery.md#two-lineages).
        Topic(
            .members,
            title: "A member has another lineage",
            signs: ["`this member belongs to another lineage`"],
            checks: [
                Check(
                    name: "other-history", severity: .critical,
                    advice:
                        """
                        Keep its data directory, because it may have the only copy of some writes. Then follow \
                        the runbook.
                        """,
                    leadsTo: [.lostVote, .outOfTouch, .notServing],
                    detector: .member { member in
                        when(
                            member.isSet(.serving, "state", "other_history"),
                            "The member has another lineage than its cluster, and serves nobody.")
                    },
                    alerts: [
                        Alert(
                            "MoonraftOtherHistory", .critical,
                            #"\#(Metric.serving){state="other_history"} == 1"#,
                            summary: "{{ $labels.instance }} has another lineage than its cluster, and serves nobody.")
                    ])
            ]),
        // Runbook: The members run, but wait for something: for the other members of a
        // [new cluster](../operating/cluster.md#managed-membership), for the end of a
        // [migration](../getting-started/from-etcd.md#migrate), or for their
        // [declared users](../operating/security.md#let-the-members-read-the-file). `curl http://127.0.0.1:2379/readyz`
        // says which.
        Topic(
            .members,
            title: "The cluster serves no clients yet",
            checks: [
                Check(
                    name: "not-serving", severity: .warning,
                    advice: "Finish what the cluster waits for. The page /readyz says more.",
                    leadsTo: [.notServing],
                    detector: .anyMember { member in
                        let reasons = [
                            "forming": "more members", "awaiting_migration": "a migration",
                            "importing": "the end of an import", "awaiting_users": "its users",
                        ]
                        return reasons.filter { member.isSet(.serving, "state", $0.key) }.map {
                            "Clients are not served, because the cluster waits for \($0.value)."
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftNotServing", .warning, for: "1h",
                            Alert.failing("not-serving"),
                            summary: "{{ $labels.instance }} serves no clients, because its cluster is not ready.")
                    ])
            ]),
        // Runbook: If syncs take longer than the election timeout, raise `raft.election-timeout` and leave pre-vote on,
        // or an election can take minutes. A proxy that carries all connections of the leader, such as a sidecar,
        // causes an election when it restarts, unless you move the leader first.
        //
        // Between distant sites, set `--heartbeat-interval` to the round-trip time and `--election-timeout` to ten
        // times that, on all members. Three distant voters with fast disks write faster with
        // [`raft.commit-offers`](../internals/replication.md#commit-offers).
        Topic(
            .members,
            title: "The leader changes often",
            signs: ["etcdHighNumberOfLeaderChanges"],
            checks: [
                Check(
                    name: "member-paused", severity: .warning,
                    advice: "The process or its machine was frozen, swapped, or waited for a processor or its disk.",
                    leadsTo: [.starved, .outOfTouch, .notServing, .delay],
                    detector: .member { Recurrence.pauses.symptoms(of: $0) },
                    alerts: [
                        Alert(
                            "MoonraftMemberPaused", .warning, for: "5m", Alert.failing("member-paused"),
                            summary: "{{ $labels.instance }} keeps pausing for longer than an election timeout.")
                    ]),
                Check(
                    name: "leader-changes", severity: .warning,
                    advice:
                        """
                        The members do not hear from the leader in time. Look for a slow disk, starved \
                        processors or a bad network.
                        """,
                    command: "moonctl top",
                    leadsTo: [.notServing, .delay],
                    followsFrom: [.outOfTouch, .starved, .slowDisk, .diskFails, .noLeader],
                    detector: .member { Recurrence.lostLeaderships.symptoms(of: $0) },
                    alerts: [
                        Alert(
                            "MoonraftLeaderChanges", .warning, Alert.failing("leader-changes"),
                            summary: "{{ $labels.instance }} keeps losing its leadership.")
                    ]),
                Check(
                    name: "heartbeats-late", severity: .warning,
                    advice: "Give the member more processor time, or move the leadership.",
                    command: Check.moveLeader,
                    leadsTo: [.outOfTouch, .delay], followsFrom: [.starved, .slowDisk, .delay],
                    detector: .member { member in
                        Threshold.lateHeartbeats.exceeded(by: member).map {
                            Symptom(
                                "The leader was too busy to send \(Quantity.whole($0.value)) heartbeats on time in the last minute.",
                                overFor: member.timeSinceEnd { $0.increase(.lateHeartbeats) })
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftHeartbeatsLate", .warning, for: "5m",
                            Alert.failing("heartbeats-late"),
                            summary: "{{ $labels.instance }} leads, but is too busy to send heartbeats on time.")
                    ]),
            ]),
        Topic(
            .members,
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
                    leadsTo: [.delay], followsFrom: [.outOfTouch, .starved, .slowDisk, .diskFails],
                    detector: .member(
                        onRecord { member in
                            // A follower that has just come back gets a moment to catch up.
                            let lag = Threshold.followerLag
                            let before = member.window(.seconds(5)).old.ofConnectedFollowers(lag.metric)
                            return member.latest.ofConnectedFollowers(lag.metric).filter {
                                $0.value > lag.bound && before[$0.key] != nil
                            }.map {
                                Symptom(
                                    "The member is \(Quantity.period($0.value)) behind the leader.",
                                    members: [member.name(of: $0.key)])
                            }
                        }),
                    alerts: [
                        Alert(
                            "MoonraftFollowerBehind", .warning, for: "5m",
                            Threshold.followerLag.expression,
                            summary: "Member {{ $labels.To }} is {{ humanizeDuration $value }} behind the leader.")
                    ])
            ]),
        // Runbook: Compare `etcd_network_peer_round_trip_time_seconds` between the members. It should be far below the
        // heartbeat interval.
        //
        // Packet loss slows large values down, but causes no election. With loss, TCP's congestion control decides the
        // throughput: `net.ipv4.tcp_congestion_control=bbr` is much faster than `cubic`.
        Topic(
            .members,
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
                    leadsTo: [.outOfTouch, .delay], followsFrom: [.starved],
                    detector: .member(onRecord { $0.slowLinks }),
                    alerts: [
                        Alert(
                            "MoonraftPeersSlow", .warning, for: "10m", Alert.failing("network-slow"),
                            summary: "The network between {{ $labels.instance }} and another member is slow.")
                    ])
            ]),
        // Runbook: Elections, leases and periodic compaction use monotonic clocks, and are not affected. The
        // [times of revisions](../operating/backups.md#times) come from the leader's wall clock. Certificates, tokens
        // and the timers of plugins depend on wall clocks too.
        Topic(
            .members,
            title: "The clocks differ",
            checks: [
                Check(
                    name: "clocks-differ", severity: .warning,
                    advice:
                        "Synchronize the clocks with NTP. Until then, undo and restore to revisions instead of times.",
                    detector: .cluster { $0.differentClocks(bound: Threshold.clockOffset.bound) },
                    alerts: [
                        Alert(
                            "MoonraftClocksDiffer", .warning, for: "5m",
                            Threshold.clockOffset.expression,
                            summary: "The clocks of {{ $labels.instance }} and member {{ $labels.To }} differ.")
                    ])
            ]),
        // Runbook: Members compare their local plugins, trusted authorities, revocation lists and the key for signed
        // tokens. Only doctor compares the last three, so they have no alert. A difference is normal while you replace
        // a file on one member after the other. The code and the bindings of plugins need SIGHUP after a correction.
        Topic(
            .members,
            title: "Members have different files",
            checks: [
                Check(
                    name: "files-differ", severity: .warning,
                    advice:
                        """
                        The same request may pass on one member and fail on another, or fail after the next election. \
                        Give all members the same files.
                        """,
                    followsFrom: [.oldCertificate],
                    detector: .cluster { $0.differentFingerprints },
                    alerts: [
                        Alert(
                            "MoonraftPluginsDiffer", .warning, for: "15m",
                            "max without (member) (\(Metric.pluginDifferences)) > 0",
                            summary: "{{ $labels.instance }} has other plugins than another member.")
                    ]),
                Check(
                    name: "users-differ", severity: .warning,
                    advice: "If the file is right, apply it with `moonctl auth apply`. Otherwise correct the file.",
                    logLines: ["the file of users is wrong"],
                    detector: .member(onRecord { member in member.facts.usersDifference.map { [Symptom($0)] } ?? [] }),
                    alerts: [
                        Alert(
                            "MoonraftUsersDiffer", .warning, for: "15m",
                            Alert.failing("users-differ"),
                            summary: "The file of users of {{ $labels.instance }} differs from the cluster.")
                    ]),
            ]),
        // Runbook: Four voters survive only one failure, as three do, and two voters survive none.
        Topic(
            .members,
            title: "The number of voters is even",
            checks: [
                Check(
                    name: "even-voters", severity: .warning,
                    advice: "Add a member or remove one.",
                    command: "moonctl member list",
                    detector: .anyMember(
                        onRecord { member in
                            let voters = member.facts.voters
                            return when(
                                voters > 0 && voters.isMultiple(of: 2),
                                "The cluster has \(voters) voters. An even number survives no more failures than \(voters - 1) would."
                            )
                        }),
                    alerts: [
                        Alert(
                            "MoonraftEvenVoters", .info, for: "1h",
                            Alert.failing("even-voters"),
                            summary: "The cluster of {{ $labels.instance }} has an even number of voters.")
                    ])
            ]),
        Topic(
            .members,
            title: "Members have different versions or settings",
            checks: [
                Check(
                    name: "versions-differ", severity: .warning,
                    advice: "Finish the upgrade, one member at a time.",
                    command: "moonctl top --once -o json",
                    leadsTo: [.unfinishedChange],
                    detector: .cluster { members in
                        members.differences(in: "The version") { $0.version }
                    },
                    alerts: [
                        Alert(
                            "MoonraftVersionsDiffer", .warning, for: "6h",
                            "count by (job) (count by (job, version) (\(Metric.productVersion))) > 1",
                            summary: "The members run different versions.")
                    ]),
                Check(
                    name: "settings-differ", severity: .warning,
                    advice: "Give all members the same value, with `moonctl config apply` or in their files.",
                    command: "moonctl config show",
                    followsFrom: [.unfinishedChange],
                    detector: .cluster { members in
                        Set(members.flatMap(\.settings.keys)).subtracting(members.flatMap(\.ownSettingKeys)).flatMap {
                            key in
                            members.differences(in: "The setting \(key)") { $0.settings[key] }
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftSettingsDiffer", .warning, for: "1h",
                            "max by (job) (\(Metric.settingsHash)) != min by (job) (\(Metric.settingsHash))",
                            summary: "The members differ in a setting that should be the same on all.")
                    ]),
                Check(
                    name: "settings-not-in-use", severity: .warning,
                    advice:
                        "Give the value what it waits for: `moonctl config apply`, or SIGHUP or a restart of one member at a time. Or take the change back.",
                    command: "moonctl config show",
                    leadsTo: [.unfinishedChange], logLines: ["some settings cannot be used"],
                    detector: .member(onRecord { member in member.facts.unusedSettings.map { Symptom($0) } }),
                    alerts: [
                        Alert(
                            "MoonraftSettingsNotInUse", .warning, for: "1h",
                            Alert.failing("settings-not-in-use"),
                            summary: "{{ $labels.instance }} does not use a setting that it was given.")
                    ]),
            ]),
    ]
}
