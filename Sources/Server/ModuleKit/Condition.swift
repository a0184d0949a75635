/// What connects a cause with its effects. A finding explains another one if it leads to a condition from which that one follows.
///
/// So no check names another, and a module's check can explain those of the core. For example, a provider that is down leads to
/// `pluginFails`, from which both the errors of that plugin and the failed calls of its clients follow.
///
/// These are the conditions of the core. A module declares its own in the same way.
package struct Condition: Hashable, Sendable {
    package enum Scope: Sendable { case cluster, member, party }

    package let name: String
    package let scope: Scope

    package init(_ scope: Scope, name: String = #function) {
        self.name = name
        self.scope = scope
    }

    // Anywhere in the cluster.
    /// A voter is missing from the majority.
    package static var lostVote: Self { Self(.cluster) }
    /// Requests take longer.
    package static var delay: Self { Self(.cluster) }
    /// Writes that add data are rejected.
    package static var noSpace: Self { Self(.cluster) }
    package static var fullDatabase: Self { Self(.cluster) }
    /// Leases expire although their clients want to keep them.
    package static var lostLeases: Self { Self(.cluster) }
    /// A change has not reached all members yet.
    package static var unfinishedChange: Self { Self(.cluster) }

    // On the same member.
    /// The member does not keep in touch with the others.
    package static var outOfTouch: Self { Self(.member) }
    package static var noLeader: Self { Self(.member) }
    /// The member rejects or loses requests, whatever they ask for.
    package static var notServing: Self { Self(.member) }
    /// The member waits for a processor.
    package static var starved: Self { Self(.member) }
    package static var slowDisk: Self { Self(.member) }
    /// The disk is full, or it hangs.
    package static var diskFails: Self { Self(.member) }
    package static var manyConnections: Self { Self(.member) }
    /// Clients hold much memory.
    package static var heldMemory: Self { Self(.member) }
    /// New certificates or other files are not in use.
    package static var oldCertificate: Self { Self(.member) }
    package static var handshakeFails: Self { Self(.member) }
    /// Valid credentials are not accepted.
    package static var loginFails: Self { Self(.member) }
    /// What is written to a sink does not arrive.
    package static var outputFails: Self { Self(.member) }
    /// The queue of a sink fills up.
    package static var fullQueue: Self { Self(.member) }
    /// Audit records cannot be written.
    package static var auditFails: Self { Self(.member) }
    /// Every finding leads to it.
    package static var anyFault: Self { Self(.member) }

    // Of the same plugin or client, which is the `party` of a symptom.
    package static var pluginFails: Self { Self(.party) }
    /// The plugin rejects requests that it would usually accept.
    package static var pluginRejects: Self { Self(.party) }
    /// The lines of the plugin do not arrive.
    package static var sinkFails: Self { Self(.party) }
    /// The client sends more requests than its work needs.
    package static var needlessLoad: Self { Self(.party) }
    package static var flood: Self { Self(.party) }
}
