name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  checks:
    name: ${{ matrix.script }} ${{ matrix.shard }}
    strategy:
      fail-fast: false
      matrix:
        # A job may take six hours, which is too close to the time of the whole nightly run.
        include: >-
          ${{ fromJSON((github.event_name == 'push' || github.event_name == 'pull_request') && '[{"script": ".ci/run"}]' ||
          '[{"script": ".ci/run"}, {"script": "ci/nightly", "shard": "1/2"}, {"script": "ci/nightly", "shard": "2/2"}]') }}
    env:
      SHARD: ${{ matrix.shard }}
      # Ubuntu has no package of Vagrant.
      MAY_SKIP: vagrantfile
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ matrix.script == '.ci/run' && 90 || 360 }}
    steps:
      - uses: actions/checkout@v6
        with:
          # The upgrade test and the API check build earlier releases from the history.
          fetch-depth: 0
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - name: Install Rust and Maven
        run: |
          rustup update stable
          mvn -q -B dependency:unpack -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin "-DoutputDirectory=$RUNNER_TEMP"
          echo "$RUNNER_TEMP/apache-maven-3.10.3/bin" >>"$GITHUB_PATH"
      # ci/lib/tools installs nextest, the linters and the S3 server with it.
      - uses: mamba-org/setup-micromamba@v2
      - name: Install the headers for librdkafka's test suite
        if: matrix.script == 'ci/nightly'
        run: sudo apt-get update && sudo apt-get install --yes libssl-dev libzstd-dev zlib1g-dev libcurl4-openssl-dev
      - name: Run as root, for tmpfs mounts and network namespaces
        run: sudo --preserve-env env "PATH=$PATH" ${{ matrix.script }}
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: reports-${{ strategy.job-index }}
          path: |
            target/main-job
            target/nextest
            target/nightly
            target/soak
            target/tmp
