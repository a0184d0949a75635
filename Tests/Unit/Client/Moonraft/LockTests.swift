import Foundation
import Moonraft
import MoonraftTesting
import ServiceLifecycle
import Testing

@Suite(.withRealServers, .serialized, .timeLimit(.minutes(2))) struct LockTests {
    @Test(arguments: servers) func waitersGetTheLockOneByOneWithAscendingTokens(server: Server) async throws {
        try await withCluster(server) { _, client in
            let steps = Log<Revision>()
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<8 {
                    group.addTask {
                        try await client.withLock("job") { lock async throws in
                            steps.add(lock.fencingToken)
                            #expect(try await client.transaction(if: lock.isHeld) { Put("work", "") }.succeeded)
                            steps.add(lock.fencingToken)
                        }
                    }
                }
            }
            #expect(steps.entries == steps.entries.sorted() && Set(steps.entries).count == 8)
            #expect(try await client.leases.list().isEmpty)
        }
    }

    /// Clients exclude each other only if they use the same keys for a lock.
    @Test(arguments: servers) func theLockExcludesEtcdctlInBothDirections(server: Server) async throws {
        try await withCluster(server) { cluster, client in
            let flag = "\(cluster.directory)/flag"
            let command = "\"$ETCDCTL_BIN\" --endpoints \(cluster.endpoints[0]) lock job -- sh -c"
            let other = try await client.withLock("job") { _ in
                let other = Task {
                    try await shell("\(command) 'touch \(flag); while [ -e \(flag) ]; do sleep 0.05; done'")
                }
                try await eventually { try await client.count(.directory("job")) == 2 }
                #expect(!FileManager.default.fileExists(atPath: flag))
                return other
            }
            try await eventually { FileManager.default.fileExists(atPath: flag) }
            await expectFailure(.lockUnavailable) { try await client.withLock("job", timeout: .zero) { _ in } }
            try FileManager.default.removeItem(atPath: flag)
            try await client.withLock("job") { _ in }
            _ = try await other.value
        }
    }

    @Test(arguments: servers) func aHolderOutlivesItsTTLAndThoseWhoGiveUp(server: Server) async throws {
        try await withCluster(server) { _, client in
            try await client.withLock("job", ttl: .seconds(3)) { lock async throws in
                await expectFailure(.lockUnavailable) {
                    try await client.withLock("job", timeout: .seconds(4)) { _ in Issue.record("two holders") }
                }
                #expect(try await client.keys() == [lock.key])
            }
        }
    }

    /// With etcdctl, the lock `jobs` waits while `jobs/backup` is held.
    @Test(arguments: servers) func locksWhoseNamesArePathsAreIndependent(server: Server) async throws {
        try await withCluster(server) { _, client in
            try await client.withLock("jobs", timeout: .zero) { _ in
                // More than one page of keys between two participants.
                for number in 0..<40 { try await client.put("jobs/backup/\(number)", "") }
                await expectFailure(.lockUnavailable) { try await client.withLock("jobs", timeout: .zero) { _ in } }
            }
            try await client.withLock("jobs", timeout: .zero) { _ in }
        }
    }

    /// Under `etcdctl lock`, a program keeps running after the lock is lost.
    @Test(arguments: servers) func aHolderThatIsCutOffStopsBeforeTheNextBegins(server: Server) async throws {
        try await withCluster(server) { cluster, client in
            let link = try await Link(to: cluster.members[0])
            let steps = Log<String>()
            let holds = OneShot<Lock>()
            async let first = expectFailure(.leaseLost) {
                try await makeClient([link.endpoint]).withLock("job", ttl: .seconds(3)) { lock in
                    link.fail(.silent)
                    holds.resolve(lock)
                    // A body that ignores the reason still cannot report success.
                    try? await untilCancelled()
                    steps.add("first stops")
                }
            }
            let old = try #require(await holds.wait())
            try await client.withLock("job") { lock in
                steps.add("second begins")
                #expect(lock.fencingToken > old.fencingToken)
            }
            #expect(try await !client.transaction(if: old.isHeld) { Put("stale", "") }.succeeded)
            _ = await first
            #expect(steps.entries == ["first stops", "second begins"])
        }
    }

    /// Vault follows only its lease, so two of its nodes stay active when the key is deleted.
    @Test(arguments: servers) func deletingTheKeyOrRevokingTheLeaseCancelsTheBody(server: Server) async throws {
        try await withCluster(server) { _, client in
            await expectFailure(.leaseLost) {
                try await client.withLock("job", ttl: .seconds(600)) { lock in
                    try await client.delete(lock.key)
                    try await untilCancelled()
                }
            }
            await expectFailure(.leaseLost) {
                try await client.withLease(ttl: .seconds(2)) { lease in
                    try await client.leases.revoke(lease.id)
                    try await untilCancelled()
                }
            }
        }
    }

    @Test(arguments: servers) func aWaiterThatLosesItsPlaceJoinsAgain(server: Server) async throws {
        try await withCluster(server) { _, client in
            let waiter = try await client.withLock("job") { lock in
                let waiter = Task { try await client.withLock("job") { $0.key } }
                try await eventually { try await client.count(.all) == 2 }
                let lost = try #require(try await client.keys().first { $0 != lock.key })
                try await client.delete(lost)
                try await eventually { try await client.count(.all) == 2 }
                return (task: waiter, lost: lost)
            }
            #expect(try await waiter.task.value != waiter.lost)
        }
    }

    /// Above its quota, etcd rejects every transaction, even one that only deletes.
    @Test(arguments: servers) func aFullStoreStillReleasesALock(server: Server) async throws {
        try await withCluster(server, "--quota-backend-bytes=2000000") { _, client in
            try await client.withLock("job", ttl: .seconds(600)) { _ in
                _ = await expectFailure(.noSpace) {
                    // The quota counts compressed bytes.
                    let noise = Data((0..<200_000).map { _ in UInt8.random(in: 0...255) })
                    for _ in 0..<1000 { try await client.put("k", Value(bytes: noise)) }
                }
            }
            #expect(try await client.count(.directory("job")) == 0)
            try await eventually { try await client.maintenance.alarms().map(\.kind) == [.noSpace] }
        }
    }

    @Test func aBodyRunsOnTheCallersActor() async throws {
        actor Counter {
            var count = 0

            func add(_ client: MoonraftClient) async throws { try await client.withLock("job") { _ in count += 1 } }
        }
        try await withCluster(.moonraft()) { _, client in
            let counter = Counter()
            try await counter.add(client)
            #expect(await counter.count == 1)
        }
    }

    @Test func aCancelledServiceGroupReleasesItsLocks() async throws {
        struct Holder: Service {
            let client: MoonraftClient
            let holds = OneShot<Void>()

            func run() async throws {
                try await client.withLock("job", ttl: .seconds(600)) { _ in
                    holds.resolve(())
                    try await untilCancelled()
                }
            }
        }
        try await withCluster(.moonraft()) { cluster, client in
            let holder = Holder(client: try makeClient(cluster.endpoints))
            let group = Task {
                try await ServiceGroup(services: [holder.client, holder], logger: .init(label: "test")).run()
            }
            await holder.holds.wait()
            group.cancel()
            _ = await group.result
            #expect(try await client.count(.all) == 0)
            await expectFailure(.closed) { try await holder.client.get("k") }
        }
    }

    /// etcd3aio reports waiters as leaders.
    @Test(arguments: servers) func observersSeeLeadersAndNoWaiters(server: Server) async throws {
        try await withCluster(server) { _, client in
            try await client.withLeaderUpdates(of: "e") { updates in
                var leaders = updates
                func next() async throws -> Value? { try await leaders.next()??.value }
                #expect(try await next() == nil)
                let waits = OneShot<Void>()
                let resigns = OneShot<Void>()
                async let first: Void = client.withLeadership(of: "e", as: "first") { leadership in
                    await waits.wait()
                    try await leadership.proclaim("still first")
                    await resigns.wait()
                }
                #expect(try await next() == "first")
                async let _: Void = client.withLeadership(of: "e", as: "second") { _ in try await untilCancelled() }
                try await eventually { try await client.count(.all) == 2 }
                waits.resolve(())
                #expect(try await next() == "still first")
                resigns.resolve(())
                try await first
                #expect(try await [next(), client.leader(of: "e")?.value] == ["second", "second"])
            }
        }
    }

    /// RabbitMQ does not write a lost key again.
    @Test(arguments: servers) func aLostRegistrationComesBack(server: Server) async throws {
        try await withCluster(server) { _, client in
            let instance = ServiceInstance(address: "10.0.0.1:80", metadata: ["zone": "a"])
            try await client.put("web/go", #"{"Op":0,"Addr":"10.0.0.2:80","Metadata":7}"#)
            try await client.put("web/other", "not a record")
            try await client.withRegistration(of: instance, in: "web") {
                let first = try #require(try await client.get("web/10.0.0.1:80"))
                #expect(first.value == #"{"Addr":"10.0.0.1:80","Metadata":{"zone":"a"},"Op":0}"#)
                try await client.leases.revoke(try #require(first.lease))
                try await client.withInstanceUpdates(of: "web") { updates async throws in
                    #expect(
                        try await updates.first { $0.count == 2 } == [
                            instance, ServiceInstance(address: "10.0.0.2:80"),
                        ])
                }
            }
            #expect(try await client.instances(of: "web").map(\.address) == ["10.0.0.2:80"])
        }
    }
}
