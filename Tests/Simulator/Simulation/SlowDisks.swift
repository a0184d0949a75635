/// The machines on which every sync takes longer than an election timeout.
enum SlowDisks {
    case none, some, all
}
