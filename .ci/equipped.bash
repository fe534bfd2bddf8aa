# The checks that need special equipment: the tools that build a release for all targets, or Kubernetes. They run only when
# they are named. `.ci/run` reads this file.
# shellcheck shell=bash

# Builds the files of a release, and installs them on old and new systems. Needs the tools that CONTRIBUTING.md lists.
check_artifacts() {
    install_packages "${PACKAGING_TOOLS[@]}" qemu-user skopeo
    local commit
    commit=$(git rev-parse HEAD)
    # The chart then names the image as it is loaded from its file, which `kubernetes` needs.
    # VENV would hide the caller's environment, which has Zig.
    PATH=${PATH#"$VENV/bin:"} packaging/release beanpole
    echo "$commit" >"$LOGS/release.commit"
    timeout 1200 packaging/tests/release
    cp target/artifacts/*_{amd64,all}.deb target/packages
    use_older
    chaos released
    timeout 1200 packaging/tests/packages
}

# Has the tests run the program of this archive of `artifacts`.
use_shipped() {
    [[ $(cat "$LOGS/release.commit") == "$(git rev-parse HEAD)" ]] ||
        { echo 'target/artifacts is not of this commit: run `.ci/run artifacts` first' && return 1; }
    mkdir -p "$LOGS/$1"
    tar -C "$LOGS/$1" --strip-components 1 -xf target/artifacts/beanpole-*-linux-"$1".tar.gz
    export BEANPOLE_PROGRAM=$PWD/$LOGS/$1/beanpole
}

# The shipped amd64 program keeps a backlog in 256 MiB, and passes a production run and the integration tests.
check_dist() {
    use_shipped amd64
    timeout 1200 cargo bench --locked -p beanpole-benches --profile dev --bench backlog
    chaos production --seed 1 --server "$BEANPOLE_PROGRAM" --out "$LOGS/dist-production"
    timeout 1200 cargo test --workspace --test integration
    long_tests
}

# The static program has another resolver, and is meant for agents. It ignores LD_PRELOAD, so its DNS faults need a real
# name server.
check_static() {
    use_shipped amd64-static
    timeout 1200 cargo test --workspace --test integration -- agents::local:: clients::conformance::
    chaos production --seed 1 --server "$BEANPOLE_PROGRAM" --faults dns-slow,dns-down,dns-error,dns-stale \
        --failover-limit 5000 --out "$LOGS/static-dns"
}

# The arm64 program runs under emulation, with the libraries of its image.
check_arm64() {
    local root=$PWD/$LOGS/arm64
    use_shipped arm64
    tar -xOf target/artifacts/*-image-arm64.tar layer.tar | tar -C "$root" -x ./lib
    printf '#!/bin/bash\nexec qemu-aarch64 -L %q %q "$@"\n' "$root" "$BEANPOLE_PROGRAM" >"$root/emulated"
    chmod +x "$root/emulated"
    # An emulated start takes a second of CPU time, and each transcript starts its own servers. So clusters and agents
    # get only the random streams.
    export BEANPOLE_PROGRAM=$root/emulated RUST_TEST_THREADS=2 BEANPOLE_SECTIONS=2
    timeout 2400 cargo test --workspace --test integration -- --include-ignored clients::conformance:: compatibility::released:: each_of_two_builds \
        --skip old_program_tests --skip transcripts_hold_for_an_agent --skip transcripts_hold_for_three_members
}

# The nodes of KUBECONFIG must have the image of packaging/image or of a release.
check_kubernetes() {
    timeout 3600 packaging/helm/test
}
