import MoonraftAdminWire

@testable import MoonraftDoctor

/// The reports of m1, m2 and m3, which have run and reached each other for an hour. The first one leads.
struct Trio {
    private var members = (UInt64(1)...3).map { id in
        Moonraftpb_MemberDiagnosis.with { member in
            member.id = id
            member.name = "m\(id)"
            member.responds = true
            member.uptimeSeconds = 3600
            member.state.leader = 1
            member.fingerprints = ["Something equal": .init()]
            for other in UInt64(1)...3 where other != id {
                member.links.append(
                    .with {
                        $0.to = other
                        $0.connected = true
                        $0.seconds = 3600
                    })
            }
        }
    }

    subscript(member: Int) -> Moonraftpb_MemberDiagnosis {
        get { members[member - 1] }
        set { members[member - 1] = newValue }
    }

    subscript(source: Int, to target: Int) -> Moonraftpb_Link {
        get { self[source].links[target - (target > source ? 2 : 1)] }
        set { self[source].links[target - (target > source ? 2 : 1)] = newValue }
    }

    mutating func cut(_ source: Int, to target: Int, seconds: Double = 30) {
        self[source, to: target].connected = false
        self[source, to: target].seconds = seconds
        self[source, to: target].problem = "refused"
    }

    mutating func loseReport(of member: Int) {
        self[member] = .with {
            $0.id = UInt64(member)
            $0.name = "m\(member)"
            $0.problem = "no response in time"
        }
    }

    var diagnosis: Moonraftpb_DiagnoseResponse {
        .init(reports: members.map { member in .with { $0.member = member } })
    }
    var checks: [String] { diagnosis.findings.map(\.check) }
    var texts: [String] { diagnosis.findings.map(\.text) }
}
