import MoonraftMember

/// The server.
@main
enum Main {
    static func main() { Moonraft.main(modules: allModules, metricNames: metricNames) }
}
