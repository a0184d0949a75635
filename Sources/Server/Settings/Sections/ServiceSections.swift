// The settings of logins, the log, metrics and plugins.

import MoonraftAPIOptions
import MoonraftBase
import MoonraftLogging
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftText

package struct AuthSection: SettingsSection {
    package let summary = "Logins of the users that \"etcdctl user add\" creates, once authentication is on."

    package let token = Setting.string(
        "auth.token", default: "simple", flag: "auth-token",
        """
        Type of token that a user gets at login. "simple" is a random string that is replicated to all members. \
        "jwt,sign-method=ES256,priv-key=FILE,pub-key=FILE,ttl=10m" is a signed token: it survives a restart, and \
        any change of users or roles invalidates it.
        """
    ).belonging(to: .cluster, .restart).withPaths { text, resolve in
        SettingText.list(text).map { option in
            guard let name = ["priv-key=", "pub-key="].first(where: option.hasPrefix) else { return option }
            return name + resolve(String(option.dropFirst(name.count)))
        }.joined(separator: ",")
    }
    package let tokenSeconds = Setting.integer(
        "auth.token-ttl", default: Int(NodeOptions.defaults.tokenLifetime.wholeSeconds), in: 1...31_536_000,
        unit: "seconds",
        flag: "auth-token-ttl",
        """
        How long a simple token stays valid after its last use.
        """
    ).belonging(to: .cluster, .restart)
    package let bcryptCost = Setting.integer(
        "auth.bcrypt-cost", sets: \APIOptions.passwordCost, in: 4...31, unit: "doublings",
        flag: Setting.Flag("bcrypt-cost", beyondBounds: .useDefault),
        """
        bcrypt cost of new password hashes. Each increment doubles the time of a login; 10 takes about 60 ms.
        """)
    package let usersFile = Setting.string(
        "auth.users-file",
        """
        A file of users and roles, as for `moonctl auth apply`. A cluster that has never had users gets them from it; \
        afterwards doctor names differences. If it enables authentication, a member serves no clients without.
        """)
    package let allowsAnonymousStatusAndKeepAlive = Setting.boolean(
        "auth.anonymous-status-and-keepalive", sets: \APIOptions.allowsAnonymousStatusAndKeepAlive,
        flag: "anonymous-status-and-keepalive",
        """
        Serves Status and LeaseKeepAlive without a login, as etcd did up to 3.5.16. RabbitMQ and etcd grpc-proxy need \
        it. Anyone who can connect can then keep any lease alive.
        """
    ).belonging(to: .cluster, .restart)
    package let passwordChangeEndsWatches = Setting.boolean(
        "auth.password-change-ends-watches", sets: \APIOptions.passwordChangeEndsWatches,
        flag: "password-change-ends-watches",
        """
        Ends the running watches of a user whose password changes. With false, as in etcd, whoever knew the old \
        password keeps getting changes. Watches always end when their user is deleted or loses the permission.
        """
    ).belonging(to: .cluster, .restart)
}

package struct LogSection: SettingsSection {
    package let summary = "Log level, format and outputs."

    package let level = Setting.choice(
        "log.level", default: LogLevel.info, flag: "log-level",
        """
        Lowest level that is logged. panic and fatal are accepted for compatibility with etcd, and log only fatal \
        errors.
        """)
    package let format = Setting.choice(
        "log.format", default: LogFormat.json, flag: "log-format",
        """
        json writes one object per line, console writes key=value pairs.
        """)
    package let outputs = Setting.strings(
        "log.outputs", default: ["default"], flag: "log-outputs",
        """
        Where records go: "default" or "stderr", "stdout", or paths of files to append to.
        """
    ).withPaths { outputs, resolve in
        outputs.map { ["default", "stderr", "stdout", "systemd/journal"].contains($0) ? $0 : resolve($0) }
    }
    package let slowRequest = Setting.duration(
        "log.slow-request", default: APIOptions().slowRequestTime, in: .zero...(.seconds(3600)),
        flag: "warning-unary-request-duration",
        """
        Requests that take longer are logged, without their values. 0s logs none.
        """)
    package let slowApply = Setting.duration(
        "log.slow-apply", default: NodeOptions.defaults.slowApplyTime, in: .zero...(.seconds(3600)),
        flag: "warning-apply-duration",
        """
        Batches that take longer to apply are logged and emit an event. 0s logs none.
        """)
    package let slowDisk = Setting.duration(
        "log.slow-disk", default: NodeOptions.defaults.slowDiskTime, in: .zero...(.seconds(3600)),
        """
        Log syncs and database commits that take longer are logged and emit an event. 0s logs none.
        """)
}

package struct MetricsSection: SettingsSection {
    package enum Level: String, CaseIterable, Sendable { case basic, extensive }

    package let summary = "Metrics, which the client port serves at /metrics in any case."

    package let level = Setting.choice(
        "metrics.level", default: Level.basic, flag: "metrics",
        """
        extensive adds a histogram of the duration of calls for each method, grpc_server_handling_seconds.
        """)
    package let listen = Setting.urls(
        "metrics.listen", flag: "listen-metrics-urls",
        """
        Addresses that serve /metrics and the health pages only, for scrapers that must not reach the data.
        """)
}

package struct PluginsSection: SettingsSection {
    package let summary = "Where plugins come from. Each is bound by a [[plugin]] table."

    package let directory = Setting.string(
        "plugins.folder", default: "plugins",
        """
        Directory with one subdirectory for each plugin. A relative path is resolved next to this file, then in \
        the directory above it, then in the working directory. With the default, a plugin that is not there \
        is a bundled one.
        """)
    package let auditRule = Setting.choice(
        "plugins.audit-rule", default: PluginEnvironment.defaultAuditRule,
        """
        each: a request waits for the record of every required audit plugin (failure.audit = "closed"). any: one \
        of them is enough, but a write that none of them records is rejected.
        """
    ).belonging(to: .cluster, .restart)
    package let auditTimeout = Setting.duration(
        "plugins.audit-timeout", default: PluginEnvironment.defaultAuditTimeout,
        in: .milliseconds(100)...(.seconds(600)),
        """
        How long a request waits for its required audit record. It is then rejected and has no effect. If a write to \
        a plugin's file takes longer, the member reports a stall.
        """)
    package let secretPrefixes = Setting.strings(
        "plugins.secret-prefixes",
        """
        Values of keys below these prefixes are never written to a plugin's files or to the log. Plugins that \
        evaluate requests still see them.
        """
    ).belonging(to: .cluster, .restart)
}
