/// Examples for the pages of `--help`, by command. A test reads each line as a command line.
enum Examples {
    struct Example: Sendable {
        let purpose: String
        let line: String

        init(_ purpose: String, _ line: String) {
            self.purpose = purpose
            self.line = line
        }
    }

    /// A group shows the first example of each of its commands.
    static func of(_ path: [Command]) -> [Example] {
        guard let command = path.last else { return [] }
        let title = path.dropFirst().map(\.name).joined(separator: " ")
        if let own = all[title] { return own }
        return command.subcommands.compactMap { of(path + [$0]).first }
    }

    static let all: [String: [Example]] = [
        "": [
            Example("Write, read and list keys", "moonctl put config/color blue"),
            Example("", "moonctl get config/color"),
            Example("", "moonctl get --prefix config/ -o table"),
            Example("How is the cluster?", "moonctl endpoint status --cluster -w table"),
            Example("", "moonctl top"),
            Example(
                "Store how to reach a cluster, and use it from then on",
                "moonctl context add dev --endpoints=127.0.0.1:2379"),
        ],
        "get": [
            Example("One key and its value", "moonctl get config/color"),
            Example("Only the value, for a script", "moonctl get config/color --print-value-only"),
            Example("All keys below config/, without their values", "moonctl get --prefix config/ --keys-only"),
            Example("With revisions and leases, as JSON with plain texts", "moonctl get --prefix config/ -o json"),
            Example("The value as it was at revision 120", "moonctl get config/color --rev=120"),
        ],
        "put": [
            Example("A value", "moonctl put config/color blue"),
            Example("A value from a file", "moonctl put config/motd < /etc/motd"),
            Example("A key that goes away with a lease", "moonctl put service/a 10.0.0.1 --lease=694d77aa9e38260f"),
            Example("A value that begins with a dash", "moonctl put -- offset -3"),
        ],
        "del": [
            Example("One key", "moonctl del config/color"),
            Example("All keys below config/, and show what they were", "moonctl del --prefix config/ --prev-kv"),
        ],
        "txn": [
            Example(
                "Only if nobody has changed the value: compares, requests if true, requests if not",
                "moonctl txn --interactive"),
            Example("The same from a file", "moonctl txn < change.txt"),
        ],
        "compaction": [
            Example(
                "Delete the history before revision 5000, and wait until it is gone",
                "moonctl compaction --physical 5000")
        ],
        "watch": [
            Example("Every change below config/", "moonctl watch --prefix config/"),
            Example("Also those since revision 120", "moonctl watch --prefix config/ --rev=120"),
            Example("Run a program for each", "moonctl watch config/color -- systemctl reload nginx"),
        ],
        "lease grant": [Example("A lease of one minute", "moonctl lease grant 60")],
        "lease revoke": [Example("End a lease and delete its keys", "moonctl lease revoke 694d77aa9e38260f")],
        "lease timetolive": [
            Example("How long it lasts, and its keys", "moonctl lease timetolive 694d77aa9e38260f --keys")
        ],
        "lease keep-alive": [Example("Renew it until Ctrl-C", "moonctl lease keep-alive 694d77aa9e38260f")],
        "lease list": [Example("All leases", "moonctl lease list")],
        "lock": [
            Example("Hold a lock until Ctrl-C", "moonctl lock backup"),
            Example("Only one machine runs this at a time", "moonctl lock backup -- /usr/local/bin/backup --all"),
        ],
        "elect": [
            Example("Become the leader, and stay it until Ctrl-C", "moonctl elect scheduler node-1"),
            Example("Show each new leader", "moonctl elect --listen scheduler"),
        ],
        "endpoint health": [Example("Whether every member can commit", "moonctl endpoint health --cluster")],
        "endpoint status": [
            Example("Leader, size and log of every member", "moonctl endpoint status --cluster -w table")
        ],
        "endpoint hashkv": [Example("Whether all members have the same data", "moonctl endpoint hashkv --cluster")],
        "alarm list": [Example("What stands", "moonctl alarm list")],
        "alarm disarm": [Example("Allow writes again after a full database was cleaned up", "moonctl alarm disarm")],
        "defrag": [
            Example(
                "Return free space to the disk, one member after the other",
                "moonctl defrag --cluster --command-timeout=30m")
        ],
        "top": [
            Example("Watch the cluster; q ends it", "moonctl top"),
            Example("One look, for a log or a script", "moonctl top --once"),
            Example("", "moonctl top --once -o json"),
        ],
        "member list": [Example("All members", "moonctl member list -w table")],
        "member add": [
            Example(
                "A new member without a vote, until it has caught up",
                "moonctl member add m4 --learner --peer-urls=http://10.0.0.4:2380")
        ],
        "member remove": [Example("By the id from `member list`", "moonctl member remove 8e9e05c52164694d")],
        "member update": [
            Example("Its new address", "moonctl member update 8e9e05c52164694d --peer-urls=http://10.0.0.9:2380")
        ],
        "member promote": [Example("Give a learner its vote", "moonctl member promote 8e9e05c52164694d")],
        "member replace": [
            Example("Show the steps", "moonctl member replace 8e9e05c52164694d m4 --peer-urls=http://10.0.0.4:2380"),
            Example(
                "Carry them out", "moonctl member replace 8e9e05c52164694d m4 --peer-urls=http://10.0.0.4:2380 --yes"),
        ],
        "move-leader": [Example("Before work on the leader's machine", "moonctl move-leader 8e9e05c52164694d")],
        "migrate": [
            Example("Show what would move", "moonctl migrate --from=10.0.0.1:2379 --dry-run"),
            Example("Follow a running etcd, and take its place", "moonctl migrate --from=10.0.0.1:2379 --cut-over"),
        ],
        "snapshot save": [
            Example("A backup from one member", "moonctl snapshot save backup.db --endpoints=10.0.0.1:2379"),
            Example("For etcd and its tools", "moonctl snapshot save backup.db --format=etcd"),
        ],
        "auth enable": [Example("After `moonctl user add root`", "moonctl auth enable")],
        "auth disable": [Example("Let everybody in again", "moonctl --user=root auth disable")],
        "auth status": [Example("Whether calls need a user", "moonctl auth status")],
        "user add": [
            Example("Asks for the password", "moonctl user add alice"),
            Example("A user who logs in with a certificate", "moonctl user add web --no-password"),
        ],
        "user delete": [Example("A user", "moonctl user delete alice")],
        "user get": [Example("The roles of a user", "moonctl user get alice")],
        "user list": [Example("All users", "moonctl user list")],
        "user passwd": [Example("Asks for the new password", "moonctl user passwd alice")],
        "user grant-role": [Example("A role for a user", "moonctl user grant-role alice config-reader")],
        "user revoke-role": [Example("Take it away", "moonctl user revoke-role alice config-reader")],
        "role add": [Example("A role without rights", "moonctl role add config-reader")],
        "role delete": [Example("A role", "moonctl role delete config-reader")],
        "role get": [Example("The rights of a role", "moonctl role get config-reader")],
        "role list": [Example("All roles", "moonctl role list")],
        "role grant-permission": [
            Example(
                "May read all keys below config/", "moonctl role grant-permission config-reader read --prefix config/")
        ],
        "role revoke-permission": [
            Example("The right to a prefix", "moonctl role revoke-permission config-reader --prefix config/")
        ],
        "plugin push": [Example("Test a plugin and store it in the cluster", "moonctl plugin push plugins/rate-limit")],
        "plugin activate": [Example("Put the last set in force", "moonctl plugin activate")],
        "plugin rollback": [Example("Return to the set before", "moonctl plugin rollback")],
        "plugin deactivate": [Example("No plugins of the cluster", "moonctl plugin deactivate")],
        "plugin list": [Example("All sets", "moonctl plugin list -o table")],
        "plugin diff": [Example("What `activate` would change", "moonctl plugin diff")],
        "plugin bound": [Example("What this node runs", "moonctl plugin bound")],
        "plugin status": [Example("What they have decided", "moonctl plugin status -w table")],
        "plugin reload": [Example("After a change of the node's files", "moonctl plugin reload")],
        "context add": [
            Example(
                "A cluster with TLS and a user",
                "moonctl context add prod --endpoints=https://10.0.0.1:2379,https://10.0.0.2:2379 --cacert=ca.pem --user=root"
            )
        ],
        "context use": [Example("For all later commands", "moonctl context use prod")],
        "context list": [Example("All contexts", "moonctl context list")],
        "context current": [Example("For a prompt", "moonctl context current")],
        "context remove": [Example("Forget one", "moonctl context remove prod")],
        "version": [Example("", "moonctl version")],
        "help": [Example("", "moonctl help lease grant")],
    ]
}
