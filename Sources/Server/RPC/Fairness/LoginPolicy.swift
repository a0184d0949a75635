/// Tells the server whether its clients must log in. It is a `ClientIdentifier` too, unless nobody can.
package protocol LoginPolicy: AnyObject {
    /// Whether anything authenticates. If not, there are no strangers.
    var requiresLogin: Bool { get }
}
