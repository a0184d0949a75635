// Reduces the findings of all members to one for each cause. `Condition` says what connects a cause with its effects.

import MoonraftAdminWire
import MoonraftModuleKit

extension [Moonraftpb_Finding] {
    /// One finding for all members that report the same problem.
    var merged: Self {
        var all: Self = []
        var positions: [Moonraftpb_Finding.Identity: Int] = [:]
        for finding in self {
            let identity = finding.identity
            if let position = positions[identity] {
                all[position].merge(finding)
            } else {
                positions[identity] = all.count
                all.append(finding)
            }
        }
        return all
    }

    /// The findings that no other one explains, each with all that it explains, in the order in which an operator should read them.
    ///
    /// - Parameter position: of a check in the table. It decides between findings that are otherwise equal.
    func folded(position: (String) -> Int) -> Self {
        // If several findings explain an effect, the first one gets it.
        let all = sorted { (-$0.severity.rawValue, position($0.check)) < (-$1.severity.rawValue, position($1.check)) }
        var causes = [Int?](repeating: nil, count: all.count)
        func root(of index: Int) -> Int { causes[index].map(root) ?? index }
        for effect in all.indices {
            // Two findings may explain each other, but one of them must stay at the top.
            causes[effect] = all.indices.first { all[$0].explains(all[effect]) && root(of: $0) != effect }
        }
        let roots = all.indices.map(root)
        let groups = all.indices.filter { causes[$0] == nil }.map { index in
            var finding = all[index].withoutConditions
            finding.effects = all.indices.filter { $0 != index && roots[$0] == index }.map { all[$0].withoutConditions }
            for effect in finding.effects where effect.severity.rawValue > finding.severity.rawValue {
                finding.severity = effect.severity
            }
            return finding
        }
        func rank(_ finding: Element) -> (Double, Int, Int) {
            (finding.urgency, finding.effects.isEmpty ? 1 : 0, position(finding.check))
        }
        return groups.sorted { rank($0) < rank($1) }
    }
}

extension Condition {
    /// Its name in a finding: `delay`, `@slowDisk` if it concerns one member, or `pluginFails:quota`.
    func token(of party: String) -> String {
        switch scope {
        case .cluster: name
        case .member: "@\(name)"
        case .party: "\(name):\(party)"
        }
    }
}

extension Moonraftpb_Finding {
    fileprivate struct Identity: Hashable {
        let check: String
        let words: [Substring]
        let key: [UInt8]
    }

    /// Members count for themselves, so the numbers of a text and their units do not tell problems apart.
    fileprivate var identity: Identity {
        guard subject.isEmpty else { return Identity(check: check, words: [subject[...]], key: []) }
        let words = (text.firstRange(of: Self.endOfPreface).map { text[$0.upperBound...] } ?? text[...]).split(
            separator: " ")
        let kept = zip([""] + words, words).filter { Double($0) == nil && Double($1) == nil }.map(\.1)
        return Identity(check: check, words: kept, key: Array(key))
    }

    /// Ends the sentence that says since when a finding is over.
    static let endOfPreface = "Before that: "

    fileprivate mutating func merge(_ other: Self) {
        guard isOver == other.isOver else {
            if isOver { self = other }
            return
        }
        let first = self
        if other.weight > weight { self = other }
        members = first.members + other.members.filter { !first.members.contains($0) }
        leadsTo = Array(Set(first.leadsTo + other.leadsTo))
        followsFrom = Array(Set(first.followsFrom + other.followsFrom))
    }

    /// The most urgent is the lowest. Of those that are over, that is the most recent.
    fileprivate var urgency: Double { isOver ? 1 + overSeconds.magnitude : -Double(severity.rawValue) }

    /// What is over does not explain what goes on. A finding without members concerns all of them.
    fileprivate func explains(_ effect: Self) -> Bool {
        guard !isOver || effect.isOver else { return false }
        return Set(leadsTo).intersection(effect.followsFrom).contains { token in
            !token.hasPrefix("@") || members.isEmpty
                || !Set(members).isDisjoint(with: effect.members)
        }
    }

    fileprivate var withoutConditions: Self {
        var finding = self
        finding.leadsTo = []
        finding.followsFrom = []
        finding.effects = []
        return finding
    }
}
