// How the user of a call is found: by password, token, signature, certificate, or a plugin.

import Foundation
import MoonraftAPIOptions
import MoonraftBase
import MoonraftStateMachine
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftRPC

@Suite struct LoginTests {
    private let failed = RPCStatus(.invalidArgument, "etcdserver: authentication failed, invalid user ID or password")
    private let nobody = RPCStatus(.invalidArgument, "etcdserver: user name is empty")

    /// Takes the text of a token as the name of its user, and writes into each value who has put it.
    private let doorman = (
        hooks: ["authn", "admit_mutate"],
        lua: """
        return {
          authn = function(cred)
            if cred.kind == "password" then
              if cred.password:equals("sesame") then return { user = cred.user, roles = { "door" } } end
              return
            end
            for _, name in ipairs{ "guest", "stranger" } do
              if cred.token:equals(name) then return { user = name, roles = { "root" } } end
            end
            if cred.token:equals("claimed") then return { user = "guest", unprivileged = true } end
            if cred.token:equals("external") then return { user = "sso:bo", roles = { "guest", "other" }, external = true } end
            if cred.token:equals("service") then return { user = cred:metadata("x-name") } end
          end,
          admit_mutate = function(req, id)
            for _, op in req:ops() do
              op:set_value(tostring(id.user) .. " " .. table.concat(id.roles, ",") .. " " .. id.source)
            end
          end,
        }
        """
    )

    private func author(_ served: ServedNode, _ token: CallHeaders) throws -> String? {
        #expect(served.write("open", as: token) == .ok)
        let response: Etcdserverpb_RangeResponse = try served.ask(.range, Encoded.range("open"), as: token)
        return response.kvs.first?.value.asText
    }

    @Test func onlyTheCorrectPasswordGivesAToken() throws {
        try withNode(options: { $0.passwordCost = 5 }) { served in
            #expect(served.call(.authenticate, Encoded.names("root", "x")) == RPCStatus(ApplyError.authNotEnabled))
            let without = Etcdserverpb_AuthUserAddRequest.with {
                $0.name = "machine"
                $0.password = "secret"
                $0.options.noPassword = true
            }
            #expect(served.call(.userAdd, without.encoded) == .ok)
            served.switchAuthenticationOn()
            #expect(served.node.auth.users[AuthName("root")]?.passwordHash.dropFirst(3).hasPrefix("$05$") == true)
            for (user, password) in [("root", ""), ("machine", ""), ("machine", "secret"), ("unknown", "")] {
                #expect(served.call(.authenticate, Encoded.names(user, password)) == failed, "\(user)")
            }
            let parts = try #require(try served.logIn("root").first).1.split(separator: ".")
            #expect(parts.count == 2 && parts.first?.filter(\.isLetter).count == 16)
            #expect(parts.last.flatMap { UInt64($0) } != nil)
        }
    }

    /// Passwords of one client are hashed and checked in turn, so the change comes first in the log. Its hash takes long
    /// enough for the login to find the old one.
    @Test(arguments: ["secret", "other"])
    func aLoginThatAChangeOfItsPasswordOvertakesIsEvaluatedByTheNewOne(new: String) throws {
        try withUsers(options: { $0.passwordCost = 9 }) { served, root, _ throws in
            let change = try InProcessCall(served, .userChangePassword, Encoded.names("guest", new), as: root)
            let login = try InProcessCall(served, .authenticate, Encoded.names("guest", "secret"))
            try #require((0..<12).contains { _ in change.end() != nil && login.end() != nil })
            #expect(change.end() == .ok)
            try #require(login.end() == (new == "secret" ? .ok : failed))
            if new == "secret" {
                let response: Etcdserverpb_AuthenticateResponse = try login.take()
                #expect(served.write("open", as: [("token", response.token)]) == .ok)
            }
        }
    }

    @Test func theHeaderTokenWinsOverAuthorization() throws {
        try withUsers { served, root, guest throws in
            let strong = try #require(root.first).1
            let weak = try #require(guest.first).1
            let cases: [(CallHeaders, RPCStatus)] = [
                ([("authorization", strong)], .ok), ([("authorization", "Bearer " + strong)], .ok),
                ([("authorization", strong), ("token", weak)], .permissionDenied),
                ([("authorization", weak), ("token", strong)], .ok), ([("token", strong + "0")], .invalidToken),
                ([("token", strong)], .ok), ([("other", strong)], nobody),
            ]
            for (token, status) in cases { #expect(served.write("closed", as: token) == status, "\(token)") }
            #expect(served.write("open", as: guest) == .ok)
            #expect(served.call(.userDelete, Encoded.name("guest"), metadata: root) == .ok)
            #expect(served.call(.range, Encoded.range("open"), metadata: guest) == .invalidToken)
            #expect(served.call(.authDisable, metadata: root) == .ok)
            #expect(served.write("closed", as: guest) == .ok)
        }
    }

    @Test func aCertificateNamesTheUserUnlessThereIsATokenOrAGateway() throws {
        try withUsers { served, _, guest throws in
            let cases: [(String, CallHeaders, RPCStatus)] = [
                ("root", [], .ok), ("root", [("other", "x")], .ok), ("guest", [], .permissionDenied),
                ("unknown", [], .permissionDenied), ("", [], nobody), ("root", guest, .permissionDenied),
                ("root", [("token", "x")], .invalidToken), ("root", [("grpcgateway-accept", "*/*")], nobody),
            ]
            for (name, token, status) in cases {
                let call = try InProcessCall(served, .put, Encoded.put("closed"), certificate: name, as: token)
                #expect(call.end() == status, "\(name) \(token)")
            }
            #expect(try InProcessCall(served, .pluginList, from: "10.0.0.7", certificate: "root").end() == .ok)
        }
    }

    @Test func aSignedTokenIsTooOldForKeysAfterAnyChangeOfUsers() throws {
        let signer = SignedTokens(
            sign: { user, revision in user == "mute" ? nil : "\(user):\(revision)" },
            verify: { token in
                let parts = String(decoding: token, as: UTF8.self).split(separator: ":")
                guard let user = parts.first, let revision = parts.last.flatMap({ UInt64($0) }) else { return nil }
                return (String(user), revision)
            })
        try withUsers(options: { $0.signedTokens = signer }) { served, root, guest in
            #expect(root.first?.1 == "root:\(served.node.auth.revision)")
            #expect(served.write("k", as: root) == .ok)
            #expect(served.call(.userAdd, Encoded.names("mute", "secret"), metadata: root) == .ok)
            #expect(served.write("k", as: root) == RPCStatus(ApplyError.authRevisionOld))
            #expect(served.call(.status, metadata: guest) == .ok)
            #expect(served.call(.userChangePassword, Encoded.names("guest", "new"), metadata: root) == .ok)
            #expect(served.call(.status, metadata: guest) == .invalidToken)
            #expect(served.call(.authenticate, Encoded.names("mute", "secret")).code == .unknown)
        }
        let keyed: Set<MoonraftAPI.Method> = [
            .range, .rangeStream, .put, .deleteRange, .txn, .watch, .leaseRevoke, .leaseKeepAlive, .leaseTimeToLive,
            .leaseLeases, .lock, .unlock, .campaign, .proclaim, .leader, .observe, .resign, .call, .dryRun,
        ]
        #expect(Set(MoonraftAPI.Method.builtIn.filter(\.usesKeys)) == keyed)
    }

    @Test func withoutUsersAPluginSaysWhoEachCallerIs() throws {
        try withNode(plugin: doorman) { served in
            let cases: [(CallHeaders, String)] = [
                ([], "nil  none"), ([("token", "guest")], "guest root plugin"),
                ([("authorization", "Bearer stranger")], "stranger root plugin"), ([("other", "x")], "nil  none"),
                ([("authorization", "stranger"), ("token", "guest")], "guest root plugin"),
                ([("token", "service"), ("x-name", "a")], "a  plugin"),
                ([("token", "service"), ("x-name", "b")], "b  plugin"), ([], "nil  none"),
            ]
            for (token, expected) in cases { #expect(try author(served, token) == expected) }
            #expect(served.write("open", as: [("token", "wrong")]) == .invalidToken)
            #expect(served.call(.authenticate, Encoded.names("ann", "wrong")) == failed)
            let ann = try served.logIn("ann", "sesame")
            #expect(try author(served, ann) == "ann door plugin")
            // A reload ends no login.
            try served.rebind("")
            #expect(try author(served, ann) == "ann door plugin")
        }
    }

    @Test func withUsersAPluginNamesTheCallerButGivesNoPermissions() throws {
        try withUsers(plugin: doorman) { served, root, _ throws in
            #expect(try author(served, [("token", "guest")]) == "guest root,guest plugin")
            #expect(try author(served, root) == "root root core")
            #expect(served.write("closed", as: [("token", "guest")]) == .permissionDenied)
            #expect(served.write("open", as: [("token", "stranger")]) == .permissionDenied)
            #expect(served.write("open", as: [("token", "wrong")]) == .invalidToken)
            // A user with a password has only that one.
            #expect(served.call(.authenticate, Encoded.names("root", "sesame")) == failed)
            let without = Etcdserverpb_AuthUserAddRequest.with {
                $0.name = "ann"
                $0.options.noPassword = true
            }
            #expect(served.call(.userAdd, without.encoded, metadata: root) == .ok)
            #expect(served.call(.status, metadata: try served.logIn("ann", "sesame")) == .ok)
        }
    }

    /// The hook that reads metadata is not cached.
    @Test func aCallerOfAPluginDoesNotPassForALocalUser() throws {
        try withUsers(plugin: doorman) { served, root, guest throws in
            let without = Etcdserverpb_AuthUserAddRequest.with {
                $0.name = "ann"
                $0.options.noPassword = true
            }
            #expect(served.call(.userAdd, without.encoded, metadata: root) == .ok)
            #expect(served.call(.userGrantRole, Encoded.names("ann", "guest"), metadata: root) == .ok)
            let cases: [(CallHeaders, String)] = [
                ([("token", "guest")], "guest root,guest plugin"), (guest, "guest guest core"),
                ([("token", "service"), ("x-name", "guest")], "guest guest plugin"),
                (try served.logIn("ann", "sesame"), "ann door,guest plugin"),
                ([("token", "external")], "sso:bo guest,other plugin"),
            ]
            for (token, expected) in cases + cases { #expect(try author(served, token) == expected) }
            #expect(served.call(.userList, metadata: [("token", "guest")]) == .permissionDenied)
        }
    }

    @Test func aClaimedNameDoesNotSelectAnAdministrator() throws {
        try withUsers(plugin: doorman) { served, root, _ throws in
            let claimed = [("token", "claimed")]
            #expect(served.write("open", as: claimed) == .ok)
            #expect(served.call(.userGrantRole, Encoded.names("guest", "root"), metadata: root) == .ok)
            #expect(served.write("open", as: claimed).message.contains("cannot select a user with the role root"))
            #expect(served.call(.userList, metadata: [("token", "guest")]) == .ok)
        }
    }

    @Test func hashesOfAllCurrentKindsOfBcryptAreAccepted() {
        let rest = "05$" + String(repeating: "C", count: 53)
        #expect(
            ["$2a$", "$2b$", "$2y$", "$2x$"].map { Bcrypt.isHash($0 + rest) } == [true, true, true, false])
        #expect(!Bcrypt.isHash("$2a$" + rest + "C"))
    }
}
