import MoonraftAdminWire
import MoonraftMetrics
import MoonraftModuleKit
import MoonraftProgress

/// Who reaches whom, from every member's view of every other. The result does not depend on who has collected the views.
struct Reach {
    typealias Member = Moonraftpb_MemberDiagnosis

    /// A member may be away for so long after an orderly shutdown.
    static let restartSeconds = 60.0
    /// A member that starts has opened its client port by then, even without a quorum.
    static let startSeconds = 15.0
    /// Members dial again within two seconds, so a link that is down for so long is not just reconnecting.
    static let settleSeconds = 5.0
    /// A link is unstable after so many losses in `lossSeconds`.
    static let unstableLosses = 3
    static let lossSeconds = 300.0

    private let members: [Member]

    init(_ members: [Member]) { self.members = members }

    // MARK: Members

    /// Whether the member has reported, or another one has a lasting connection to it where a third has none.
    func runs(_ member: Member) -> Bool {
        let settled = members.links(to: member).filter { $0.seconds >= Self.settleSeconds }
        return member.responds || (settled.contains(where: \.connected) && settled.contains { !$0.connected })
    }

    /// Whether the member was shut down a moment ago, and is stopping, away or starting.
    func isRestarting(_ member: Member) -> Bool {
        members.links(to: member).contains { link in
            link.hasShutdownSeconds && link.shutdownSeconds < Self.restartSeconds
                && (!link.connected || min(link.seconds, link.shutdownSeconds) < Self.startSeconds)
        }
    }

    /// Members that are down for the same kind of reason share a symptom, because together they may have cost the quorum.
    var downMembers: [Symptom] {
        Dictionary(grouping: eachDownMember) { [$0.advice, $0.command] }.values.map { group in
            guard group.count > 1 else { return group[0] }
            let text = group.map { "\($0.members?.first ?? ""): \($0.text)" }.joined(separator: " ")
            return Symptom(
                "\(group.count) members are down. \(text)", members: group.flatMap { $0.members ?? [] },
                advice: group[0].advice)
        }
    }

    private var eachDownMember: [Symptom] {
        members.filter { !runs($0) && !isRestarting($0) }.map { member in
            // A member publishes its name when it first starts.
            let id = String(member.id, radix: 16)
            if member.name == id {
                return Symptom(
                    "The member was added, but has never started. Remove it if it never will.", members: [id],
                    command: "moonctl member remove \(id)",
                    advice: "Check its peer URL in `moonctl member list`, and start it there.")
            }
            let down = members.links(to: member).filter { !$0.connected }
            var text = "The member does not respond (\(down.first?.problem ?? member.problem))."
            var advice: String?
            if let link = down.first(where: \.hasShutdownSeconds) {
                text += " It was shut down \(Quantity.period(link.shutdownSeconds)) ago, and has not come back."
            } else if let losses = down.map({ $0.losses(within: Self.lossSeconds) }).max(),
                losses >= Self.unstableLosses
            {
                text += " It was lost \(losses) times in \(Quantity.period(Self.lossSeconds)), as in a crash loop."
                advice = "Read the end of its log. If that has no error, look for a lack of memory in the kernel's log."
            }
            if !member.clientProblem.isEmpty { text += " A client gets an error too (\(member.clientProblem))." }
            return Symptom(text, members: [member.name], advice: advice)
        }
    }

    /// The members that run, but report nothing. If nobody reaches one, its broken links explain that.
    var silentMembers: [Symptom] {
        members.filter { member in
            let links = members.links(to: member)
            let isCutOff = !links.isEmpty && !links.contains(where: \.connected)
            return member.responds && !member.problem.isEmpty && !isRestarting(member) && !isCutOff
        }.map { Symptom("The member runs, but reports nothing (\($0.problem)).", members: [$0.name]) }
    }

    // MARK: Links

    /// One symptom for each pair of running members whose link is broken or unstable. If one member is in all pairs,
    /// it is the cause, and they become one symptom.
    var brokenLinks: [Symptom] {
        let symptoms: [Symptom] = members.indices.flatMap { index in
            members[(index + 1)...].compactMap { other in
                let one = members[index]
                let text =
                    outage(one, other) ?? outage(other, one) ?? instability(one, other) ?? instability(other, one)
                return text.map { Symptom($0, members: [one.name, other.name]) }
            }
        }
        let common = members.map(\.name).filter { name in symptoms.allSatisfy { $0.members?.contains(name) == true } }
        guard common.count == 1, !symptoms.isEmpty else { return symptoms }
        let text = (["The links of \(common[0]) fail."] + symptoms.map(\.text)).joined(separator: " ")
        return [Symptom(text, members: common, advice: Self.linkAdvice(suspect: common[0]))]
    }

    static func linkAdvice(suspect: String) -> String {
        """
        Check the network, the firewall, the peer URL and the peer certificate of \(suspect). Restart no other member \
        meanwhile, because that can cost the quorum.
        """
    }

    private func outage(_ source: Member, _ target: Member) -> String? {
        guard let link = source.link(to: target), !link.connected, link.seconds >= Self.settleSeconds else {
            return nil
        }
        let hasSettled = target.problem.isEmpty ? target.uptimeSeconds >= Self.settleSeconds : runs(target)
        guard hasSettled else { return nil }
        let oneWay = "\(source.name) cannot reach \(target.name) (\(link.problem))"
        guard let back = target.link(to: source) else { return "\(oneWay), although both run." }
        if back.connected { return "\(oneWay), although \(target.name) reaches \(source.name)." }
        let problems =
            link.problem == back.problem
            ? link.problem : "\(source.name): \(link.problem); \(target.name): \(back.problem)"
        return "\(source.name) and \(target.name) cannot reach each other, although both run (\(problems))."
    }

    private func instability(_ source: Member, _ target: Member) -> String? {
        guard let link = source.link(to: target) else { return nil }
        // Restarts of the target explain the earlier losses.
        let losses = link.losses(within: min(Self.lossSeconds, target.uptimeSeconds))
        guard losses >= Self.unstableLosses else { return nil }
        return """
            The link from \(source.name) to \(target.name) is unstable: it broke \(losses) times in \
            \(Quantity.period(Self.lossSeconds)), although both ran (\(link.problem)).
            """
    }

    // MARK: Clients

    /// Whether the caller can use any client URL. Otherwise it probably comes through a tunnel.
    private var isCallerAClient: Bool { members.contains { $0.hasClientProblem && $0.clientProblem.isEmpty } }

    /// The members that should serve the caller, but do not. Other checks report those that are down or have no leader.
    private var unusable: [Member] {
        members.filter { member in
            !member.clientProblem.isEmpty && !member.isLearner && !isRestarting(member)
                && (member.responds
                    ? member.state.leader != 0 && member.uptimeSeconds >= Self.startSeconds : runs(member))
        }
    }

    var unusableByClients: [Symptom] {
        guard isCallerAClient else { return [] }
        return unusable.map {
            Symptom("The member runs, but clients cannot use it (\($0.clientProblem)).", members: [$0.name])
        }
    }

    var notes: [String] {
        let period = Quantity.period(Self.restartSeconds)
        var notes = members.filter { !$0.problem.isEmpty && isRestarting($0) }.map {
            "\($0.name) was shut down on purpose. This becomes a finding unless it is back within \(period)."
        }
        if !isCallerAClient, let member = unusable.first {
            notes.append("No advertised client URL works from here (\(member.clientProblem)).")
        }
        return notes
    }
}

extension Moonraftpb_MemberDiagnosis {
    fileprivate func link(to target: Self) -> Moonraftpb_Link? { links.first { $0.to == target.id } }
}

extension [Moonraftpb_MemberDiagnosis] {
    /// How the others see a member.
    func links(to target: Element) -> [Moonraftpb_Link] { compactMap { $0.link(to: target) } }
}

extension Moonraftpb_Link {
    fileprivate func losses(within seconds: Double) -> Int { lossSeconds.count { $0 < seconds } }
}

extension MemberRecord {
    private static let maxRoundTripSeconds = 0.15

    /// Both ends of a link see that it is slow. The member with the most slow links speaks for all, because they have it in common.
    var slowLinks: [Symptom] {
        let links = minute.histograms(.peerRoundTrip, by: "To").filter {
            $0.value.count >= 3 && $0.value.quantile(0.5) ?? 0 > Self.maxRoundTripSeconds
        }
        guard !links.isEmpty else { return [] }
        let own = name(of: latest[.activePeers].keys.first?["Local"] ?? "this member")
        let times = links.map { "\(Quantity.latency($0.value.mean)) to \(name(of: $0.key))" }.sorted()
        var symptom = Symptom(
            "The network is slow: a round trip from \(own) takes \(times.listed).",
            overFor: timeSinceEnd(of: .peerRoundTrip, above: Self.maxRoundTripSeconds / 2))
        symptom.subject = "network"
        symptom.weight = Double(links.count)
        return [symptom]
    }
}
