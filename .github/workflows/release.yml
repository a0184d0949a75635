name: Release
on:
  push:
    tags: ["[0-9]+.[0-9]+.[0-9]+"]
permissions:
  contents: write
  packages: write
jobs:
  release:
    runs-on: ubuntu-latest
    container: swift:6.3-bookworm
    environment: release
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0}
      - uses: ./.github/actions/prepare
      # The versions of the dependencies are resolved anew, so the release is built from those that have just been tested.
      - run: .ci/run
      - run: printenv SIGNING_KEY | gpg --batch --import
        env:
          SIGNING_KEY: ${{ secrets.SIGNING_KEY }}
      - run: make release KEY="$KEY"
        env:
          KEY: ${{ vars.SIGNING_KEY_FINGERPRINT }}
      - run: make publish
        env:
          GH_TOKEN: ${{ github.token }}
