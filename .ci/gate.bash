# The checks of the gate. `.ci/run` reads this file.
# shellcheck shell=bash

# These run in order, and each alone but for BACKGROUND. `chaos` fails at an election that no fault explains, so it waits for those.
readonly FIRST=(format links workflow deny tiers) FOREGROUND=(test) LAST=(chaos)
# These need only CPU time, so they run at idle priority while the tests wait.
readonly BACKGROUND=(sim clippy)

readonly SIM_SEEDS=1..200 LIVENESS_SEEDS=1..40

check_format() {
    cargo fmt --all --check
    cargo fmt --manifest-path fuzz/Cargo.toml --check
    cargo fmt --manifest-path sim/Cargo.toml --check
}

check_links() {
    python3 .ci/links
}

check_workflow() {
    actionlint .github/workflows/*.yml
}

check_deny() {
    cargo deny --locked check bans licenses sources
}

# A test that is ignored without the name of a check would never run, and nobody would notice.
check_tiers() {
    local all labelled name
    all=$(rust_sources | xargs grep -hE '^\s*#\[(cfg_attr\(.*, *)?ignore\b' | wc -l) labelled=$(release_tests | wc -l)
    ((all == labelled)) || { echo 'an ignored test lacks the form #[ignore = "release: CHECK"] directly above its `fn`' && return 1; }
    for name in $(release_tests | cut -d ' ' -f 1 | sort -u); do
        [[ $(declare -f "check_$name") =~ labelled_tests\ \'?$name|${name}_tests ]] ||
            { echo "the check $name does not run the tests with its label" && return 1; }
    done
    echo "$labelled tests are in the release tier"
}

# The command of the README, and then all regular tests.
check_test() {
    cargo test --no-run
    timeout 900 cargo test
    cargo test --workspace --no-run
    timeout 3000 cargo test --workspace --no-fail-fast
}

check_sim() {
    sim/run 1..3 --scenario all
    sim/run 1..5 --twice
    sim/run "$SIM_SEEDS"
    sim/run "$LIVENESS_SEEDS" --liveness
}

check_clippy() {
    cargo clippy --locked --workspace --all-targets -- -D warnings
    cargo clippy --locked --test integration -- -D warnings
    cargo clippy --locked --package beanpole-planted --all-targets --features planted -- -D warnings
    cargo clippy --locked --package beanpole-client --no-default-features -- -D warnings
    sim/run clippy
}

# Real processes behind an agent keep their promises under faults. It uses the programs that were built for the tests.
# Status 77: this kernel cannot produce a fault, which `left_out` reports.
check_chaos() {
    local status=0 live=(timeout 600 target/debug/beanpole-chaos live --server target/debug/beanpole --via agent --seed 1)
    cargo build --locked --workspace --bins --tests
    "${live[@]}" --seconds 1 --faults kill,freeze,cut-one-way,power-loss --out "$LOGS/chaos" || status=$?
    ((status == 77 && ${#unable[@]})) || return "$status"
    "${live[@]}" --seconds 1 --faults kill,freeze --out "$LOGS/chaos"
}
