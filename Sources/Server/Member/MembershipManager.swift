import Logging
import MoonraftModuleKit
import MoonraftNode
import MoonraftSettings
import MoonraftStateMachine

/// A module that also acts while the process has no running member. A program has at most one.
package protocol MembershipModule: Module {
    /// Called before the process has other threads.
    static func makeManager(_ loaded: LoadedConfiguration, _ logger: Logger) -> any MembershipManager
}

/// Keeps the place of this process in its cluster, so no operator has to. The main thread calls it, in this order.
package protocol MembershipManager: AnyObject {
    /// Blocks until the data directory may be opened.
    ///
    /// - Parameter started: tells the service manager that the process is up.
    /// - Returns: nil if a signal asks the process to stop.
    func awaitPlace(_ file: inout ConfigurationWatch, _ signals: SignalWaiter, started: () -> Void) throws
        -> (loaded: LoadedConfiguration, formed: FormedPlace?)?

    /// It may start the program again. If it returns, the process ends with the error.
    func startFailed(_ error: NodeStartError) throws

    /// Called about twice a second while the member runs, and after SIGHUP.
    func follow(_ file: ConfigurationWatch, _ member: RunningNode)

    /// Corrects what the member has taken from its file. It runs under the lock of the settings.
    func amend(_ settings: inout MemberSettings.State)

    /// Blocks while the member, which was asked to stop, should keep running.
    func delayStop(of member: RunningNode, _ file: inout ConfigurationWatch, _ signals: SignalWaiter)

    /// Called when a member with `wantedMembers` has stopped because its cluster has removed it.
    ///
    /// - Parameter rejoins: false if a signal has asked the process to stop too.
    func memberWasRemoved(from cluster: UInt64, lineage: LineageSummary?, rejoins: Bool) throws
}

/// This member no longer belongs to its cluster. The process ends with code 1, and so will every later start.
struct Evicted: Error, CustomStringConvertible {
    let description: String
}
