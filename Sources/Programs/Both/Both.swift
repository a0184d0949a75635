// `swift build` takes one product or one target. This target depends on `moonraft` and `moonctl`, so `make build` compiles
// both in one run, which keeps all cores busy.
