// No two settings of the server share a name, each has exactly its bounds, and every default survives being printed and read.

import Foundation
import MoonraftBase
import MoonraftTOML
import Testing

@testable import MoonraftSettings
@testable import MoonraftSettingsFixture
@testable import MoonraftTestBasics
@testable import MoonraftText

@Suite struct AllSettingsTests {
    @Test func namesAreUniqueAndWellFormed() {
        var flags: Set<String> = []
        var variables: Set<String> = []
        for setting in allSettings.all {
            #expect(setting.section + "." + setting.name == setting.key)
            #expect(setting.key.allSatisfy { "abcdefghijklmnopqrstuvwxyz0123456789-.".contains($0) }, "\(setting.key)")
            #expect(flags.insert(setting.key).inserted)
            if let flag = setting.flag {
                #expect(flags.insert(flag.name).inserted, "\(flag.name)")
                #expect(!EtcdFlags.isKnown(flag.name), "\(flag.name)")
            }
            for name in setting.environmentNames { #expect(variables.insert(name).inserted, "\(name)") }
            #expect(setting.reason.hasSuffix(".") && setting.reason.count > 20, "\(setting.key)")
            if case .integer = setting.kind { #expect(!setting.unit.isEmpty, "\(setting.key)") }
        }
        #expect(Set(allSettings.headings.map(\.name)).count == allSettings.headings.count)
    }

    @Test func defaultsSurvivePrintingAndReading() throws {
        for setting in allSettings.all {
            let text = "v = " + Setting.text(setting.defaultValue)
            let value = try #require(try TOMLDocument.parse(text: text, file: "d")["v"])
            #expect(try setting.value(value) == setting.defaultValue, "\(setting.key)")
            var configuration = NodeConfiguration()
            setting.write(&configuration, setting.defaultValue)
            #expect(configuration == NodeConfiguration(), "\(setting.key)")
        }
    }

    @Test func theReferencePageHasTheDefaults() throws {
        #expect(
            try allSettings.load(ConfigurationPage.reference(allSettings)).configuration
                == allSettings.load("").configuration)
    }

    /// A value that is not the default.
    private func other(_ setting: Setting) -> Setting.Value? {
        let candidates: [Setting.Value] =
            switch setting.kind {
            case .string, .retention: [.string("other")]
            case .boolean: [.boolean(true), .boolean(false)]
            case .integer(let range): [.integer(range.lowerBound), .integer(range.upperBound)]
            case .duration(let range): [.duration(range.lowerBound), .duration(range.upperBound)]
            case .size(let range), .quota(let range): [.size(range.lowerBound), .size(range.upperBound)]
            case .urls: [.urls([EndpointURL(host: "other", port: 1)])]
            case .strings: [.strings(["other"])]
            case .choice(let choices): choices.map { .string($0) }
            }
        return candidates.first { $0 != setting.defaultValue }
    }

    @Test func noSettingChangesAnother() throws {
        for setting in allSettings.all {
            var configuration = NodeConfiguration()
            setting.write(&configuration, try #require(other(setting)))
            #expect(
                allSettings.all.filter { $0.read(configuration) != $0.defaultValue }.map(\.key) == [setting.key]
            )
        }
    }

    @Test func everyBoundIsIncludedAndNothingBeyondIt() {
        for setting in allSettings.all {
            let (range, unit): (ClosedRange<Int>, String)
            switch setting.kind {
            case .integer(let bounds), .size(let bounds), .quota(let bounds):
                range = bounds
                unit = ""
            case .duration(let bounds):
                range = Int(bounds.lowerBound.wholeNanoseconds)...Int(bounds.upperBound.wholeNanoseconds)
                unit = "ns"
            default: continue
            }
            let numbers = [range.lowerBound - 1, range.lowerBound, range.upperBound, range.upperBound + 1]
            let isTaken = numbers.map { (try? setting.value(text: "\($0)\(unit)")) != nil }
            let isZeroDefault = setting.flag?.zeroIsDefault == true && range.lowerBound == 1
            #expect(isTaken == [isZeroDefault, true, true, false], "\(setting.key)")
        }
    }

    @Test func theExampleOnDiskIsThreeMembersThatFit() throws {
        let text = try Repository.text(of: "config/cluster.toml")
        let all = try LoadedConfiguration.all(
            flags: CommandLineFlags(["--config", "cluster.toml"], table: allSettings), environment: [:]
        ) { _ in text }
        #expect(all.map(\.configuration.member.dataDirectory) == ["n1.moonraft", "n2.moonraft", "n3.moonraft"])
        let clientURLs = Set(all.flatMap(\.configuration.clients.listen))
        let peerURLs = all.flatMap(\.configuration.peers.listen)
        #expect(clientURLs.union(peerURLs).count == 6)
        #expect(Set(all.map(\.configuration.cluster.initial)).count == 1)
    }
}
