name: Long tests
on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  long:
    strategy:
      fail-fast: false
      matrix:
        target: [test-long, fuzz, test-clients, test-parity, test-programs, test-kubernetes]
    # The lab of Kubernetes needs cgroup v1, which GitHub's own runners do not have.
    runs-on: ${{ matrix.target == 'test-kubernetes' && 'self-hosted' || 'ubuntu-latest' }}
    container:
      image: swift:6.3-bookworm
      # Kubelets and the tests of faults need namespaces and mounts of their own.
      options: --privileged
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0}
      - uses: ./.github/actions/prepare
      - run: make ${{ matrix.target }}
