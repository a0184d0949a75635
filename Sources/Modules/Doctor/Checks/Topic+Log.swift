import MoonraftMetrics
import MoonraftModuleKit
import MoonraftProgress

// The checks of the log of a member.

extension Threshold {
    fileprivate static let lostLogLines = Threshold(
        .logLinesDropped, .increase(minutes: 10), above: 0)
}

extension Topic {
    static let log: [Topic] = [
        // Runbook: The check quotes the latest error of the last five minutes that no other check covers.
        // [Log messages](log-messages.md) explains the lines.
        Topic(
            .members,
            title: "The log has another error",
            checks: [
                Check(
                    name: "error-logged", severity: .info,
                    advice: "Remove the cause that the error names, unless that has been done.",
                    followsFrom: [.anyFault], isDamage: true, detector: .member(onRecord { $0.otherErrors }),
                    alerts: [
                        Alert(
                            "MoonraftErrorLogged", .info, for: "15m", Alert.failing("error-logged"),
                            summary: "{{ $labels.instance }} keeps logging an error that no other check covers.")
                    ])
            ]),
        Topic(
            .members,
            title: "The log loses lines",
            checks: [
                Check(
                    name: "log-loses-lines", severity: .warning,
                    advice: "The disk with the log file is full, or the program that reads the log has stopped.",
                    followsFrom: [.diskFails],
                    detector: .member { member in
                        Threshold.lostLogLines.exceeded(by: member).map {
                            Symptom(
                                "\(Quantity.whole($0.value)) lines of the log could not be written.",
                                overFor: member.timeSinceEnd { $0.increase(.logLinesDropped) })
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftLogLinesDropped", .warning,
                            Threshold.lostLogLines.expression,
                            summary:
                                #"{{ $labels.instance }} could not write {{ printf "%.0f" $value }} lines of its log."#)
                    ])
            ]),
    ]
}

extension MemberRecord {
    /// The latest error of the last five minutes that no check quotes, and that names no check itself. Its message can name a key,
    /// so only the detail has it.
    fileprivate var otherErrors: [Symptom] {
        let last = log.last { line in
            line.isError && time - line.time < 300 && line.fields["check"] == nil
                && !table.checks.contains { $0.quotes(line) }
        }
        guard let last else { return [] }
        let age = Double(max(0, time - last.time))
        let isSuperseded = !events(of: [.activation, .settings]) { $0 > last.time }.isEmpty
        var symptom = Symptom("The member has logged an error.", overFor: age > 60 || isSuperseded ? age : nil)
        symptom.detail = last.text
        return [symptom]
    }
}
