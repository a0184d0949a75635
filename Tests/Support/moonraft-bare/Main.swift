import MoonraftMember

/// The server without any module, for Tests/EndToEnd/operations/test_no_modules.py.
@main
enum Main {
    static func main() { Moonraft.main(modules: []) }
}
