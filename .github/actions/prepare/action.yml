name: Prepare
description: Gives Swift's Debian container what the Makefile takes for granted.
runs:
  using: composite
  steps:
    - run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        apt-get update -qq
        apt-get install -y -qq --no-install-recommends make python3 python3-venv curl ca-certificates bzip2 gnupg
      shell: bash
    # Helm, actionlint and the S3 servers come from conda-forge.
    - uses: mamba-org/setup-micromamba@v2
      with: {init-shell: none}
