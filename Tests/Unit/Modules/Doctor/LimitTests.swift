import MoonraftAdminWire
import MoonraftRPC
import Testing

@testable import MoonraftDoctor

@Suite struct LimitTests {
    private var patient = Patient()
    private var texts: [String] { patient.record.findings.map(\.text) }

    private mutating func batchUses(_ amount: WritableKeyPath<ClientUse, Int>, _ value: Int) {
        var use = ClientUse()
        use[keyPath: amount] = value
        patient.sample.clients = [("user:batch", use)]
    }

    @Test(arguments: [800, 900]) mutating func aResourceNearItsLimitNamesItsLargestUser(open: Int) {
        patient.gauges["process_max_fds"] = 1000
        patient.gauges["process_open_fds"] = Double(open)
        batchUses(\.connections, 750)
        patient.run(seconds: 2)
        let text = "The limit of open files is 90 % used: 900 of 1000. Of these, the user batch holds 750."
        #expect(texts == (open > 800 ? [text] : []))
    }

    @Test(arguments: [4.0, 19]) mutating func aCgroupIsFoundIfItIsMostlyThrottled(periodsOf20: Double) {
        patient.gauges["moonraft_cpu_limit_cores"] = 0.02
        patient.run(seconds: 20) {
            $0.gauges["moonraft_cpu_periods_total", default: 0] += 20
            $0.gauges["moonraft_cpu_throttled_periods_total", default: 0] += periodsOf20
        }
        #expect(patient.failing == (periodsOf20 > 10 ? ["near-limit"] : []))
    }

    @Test mutating func theMemberThatServesALeakNamesItsUserForAll() {
        var other = Patient()
        other.run(seconds: 22) { $0.gauges["moonraft_leases", default: 0] += 100 }
        batchUses(\.grantedLeases, 100)
        patient.run(seconds: 20) { $0.gauges["moonraft_leases", default: 0] += 100 }
        #expect(texts.isEmpty)
        patient.run(seconds: 2) { $0.gauges["moonraft_leases", default: 0] += 100 }
        let findings = Moonraftpb_DiagnoseResponse(reports: [other.report(as: "a"), patient.report(as: "b")]).findings
        let text = """
            The number of leases has risen from 100 to 1100 in the last 20 s. Recently, the user batch has been granted the \
            most: at least 1100.
            """
        #expect(findings.filter { $0.check == "fast-change" }.map(\.text) == [text])
    }

    @Test(arguments: [8000.0, 7000]) mutating func theLossOfAQuarterOfTheKeysIsAFindingForFiveMinutes(left: Double) {
        patient.gauges["etcd_debugging_mvcc_keys_total"] = 10_000
        patient.run(seconds: 4)
        patient.gauges["etcd_debugging_mvcc_keys_total"] = left
        patient.run(seconds: 290)
        #expect(patient.failing == (left < 7500 ? ["fast-change"] : []))
        patient.run(seconds: 20)
        #expect(texts.isEmpty)
    }

    @Test(arguments: [true, false]) mutating func watchersThatComeFromAStoppedMemberAreNoLeak(hasStopped: Bool) {
        patient.gauges["etcd_debugging_mvcc_watcher_total"] = 10
        patient.run(seconds: 30)
        if hasStopped { patient.gauges["etcd_network_disconnected_peers_total"] = 1 }
        patient.gauges["etcd_debugging_mvcc_watcher_total"] = 5000
        patient.run(seconds: 60)
        #expect(patient.failing == (hasStopped ? [] : ["fast-change"]))
    }

    @Test mutating func aFullDatabaseIsNotAboutToBeFull() {
        patient.gauges["etcd_server_quota_backend_bytes"] = 200.5e6
        patient.run(seconds: 400) { $0.gauges["etcd_mvcc_db_total_size_in_use_in_bytes", default: 0] += 1e6 }
        #expect(texts.first?.hasSuffix("500 kB are left.") == true)
    }
}
