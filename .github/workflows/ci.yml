# Tests each change on amd64 and arm64. A tag `vVERSION` also publishes the release under this repository's name.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: 1.100.1

defaults:
  run:
    shell: bash

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the tools
        run: |
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends beanstalkd libfaketime strace
          sudo systemctl stop beanstalkd.socket beanstalkd.service
          # The tests of disk faults attach strace to running servers.
          sudo sysctl kernel.yama.ptrace_scope=0
      - run: cargo test --locked --workspace

  build:
    if: github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the tools
        run: |
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component llvm-tools
          rustup target add {x86_64,aarch64}-unknown-linux-{gnu,musl}
          sudo apt-get update
          sudo apt-get install --yes build-essential debhelper debian-archive-keyring jq mmdebstrap python3-venv
          python3 -m venv target/zig
          target/zig/bin/pip install --requirement packaging/requirements.txt
      - name: Compare the tag with the version
        run: test "$GITHUB_REF_NAME" = "v$(cargo pkgid beanpole | sed 's/.*[#@]//')"
      - run: PATH=$PWD/target/zig/bin:$PATH packaging/release "ghcr.io/${GITHUB_REPOSITORY,,}"
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: target/artifacts
          if-no-files-found: error

  install:
    needs: build
    strategy:
      matrix:
        archive: [amd64, amd64-static, arm64, arm64-static]
    runs-on: ${{ startsWith(matrix.archive, 'arm64') && 'ubuntu-24.04-arm' || 'ubuntu-24.04' }}
    timeout-minutes: 10
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: release
      - name: Install the archive, and store a job
        run: |
          tar -xf beanpole-*-linux-${{ matrix.archive }}.tar.gz
          sudo ./beanpole-*/install
          beanpole -l 127.0.0.1 -b jobs &
          until beanpole tube put mail hello -b jobs; do sleep 1; done
          beanpole tube job 1 -b jobs | grep hello
          kill $!

  # A job of its own, so that no build script runs with the permission to publish.
  publish:
    needs: [test, install]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: release
      - name: Publish the image, the chart and the files
        run: |
          version=${GITHUB_REF_NAME#v} image=ghcr.io/${GITHUB_REPOSITORY,,}
          sha256sum --check SHA256SUMS
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          skopeo copy --all --format v2s2 "oci-archive:beanpole-$version-image-oci.tar" "docker://$image:$version"
          helm push "beanpole-$version.tgz" "oci://$image/charts"
          pages=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME
          gh release create "$GITHUB_REF_NAME" beanpole* SHA256SUMS --repo "$GITHUB_REPOSITORY" --verify-tag \
            --title "beanpole $version" --notes-file - <<END
          See [which file to install]($pages/docs/deploy/install.md#the-files-of-a-release), and the [changelog]($pages/CHANGELOG.md).

          - Image: \`$image:$version\`
          - Chart: \`oci://$image/charts/beanpole\`
          END
