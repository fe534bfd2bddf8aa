# The checks of the release tier. `.ci/run` reads this file, and adds a check for each other name in the labels of tests.
# shellcheck shell=bash

readonly FUZZ_SECONDS=15 FUZZ_TARGETS=(body decoder entry frame probe rule trunk wal_recovery)
readonly ROUNDS=20 QUEUE_OPS=250000 BUSY_LOOPS=4 BUSY_QUICK_ROUNDS=10 BUSY_GATE_ROUNDS=3
# The release before the last, whose programs are refused.
readonly OLDER_RELEASE=37cd5a8e
readonly PACKAGING_TOOLS=(debhelper mmdebstrap systemd-container)
readonly CONTAINER_TOOLS=(podman podman-compose runc netavark aardvark-dns iptables)

use_release() {
    cargo build --locked --release --bin beanpole
    BEANPOLE_PROGRAM=$(realpath target/release/beanpole)
    export BEANPOLE_PROGRAM
}

use_older() {
    local source
    export OLDER_PROGRAM=$CACHE/released/beanpole-$OLDER_RELEASE-debug
    [[ ! -x $OLDER_PROGRAM ]] || return 0
    source=$(mktemp -d)
    git archive "$OLDER_RELEASE" | tar -x -C "$source"
    (cd "$source" && cargo build --locked --bin beanpole)
    mv "$source/target/debug/beanpole" "$OLDER_PROGRAM"
    rm -r "$source"
}

# Runs the tests whose labels match a pattern, for at most so many seconds. Further arguments go to nextest.
labelled_tests() {
    local names
    names=$(release_tests | awk -v label="^($1)\$" '$1 ~ label { print $2 }' | paste -sd '|')
    cargo test --locked --workspace --no-run
    timeout "${2:-2400}" cargo nextest run --locked --workspace --run-ignored only --no-output-indent --profile release \
        --filterset "test(/::($names)\$/)" "${@:3}"
}

chaos() {
    timeout "${CHAOS_SECONDS:-1200}" cargo run --locked --release -p beanpole-chaos -- "$@"
}

check_docs() {
    RUSTDOCFLAGS=-Dwarnings cargo doc --locked --workspace --no-deps --document-private-items
}

# Three copies of the queue agree over many ops. Not optimised: that takes longer than it saves.
check_queue() {
    BEANPOLE_OPS=$QUEUE_OPS timeout 900 cargo test --locked --workspace --lib -- --nocapture three_copies
}

check_seeds() {
    sim/run 1..100 --twice
    sim/run 1..10000
}

# A quorum serves beside faults that never heal.
check_liveness() {
    sim/run 1..2000 --liveness
}

# The same on real processes, for five minutes each. They mostly wait, so they run side by side.
check_sickness() {
    use_release
    labelled_tests sickness 1800 --test-threads 9
}

# A cluster that the last release has created is upgraded member by member under load, and one goes back.
check_upgrade() {
    chaos upgrade --production --seed 1 --faults none --out "$LOGS/upgrade"
}

check_upgrades() {
    local seed
    for seed in {1..5}; do
        chaos upgrade --seed "$seed" --faults none --out "$LOGS/upgrade-$seed"
    done
    chaos upgrade --manual --production --seed 1 --faults none --out "$LOGS/upgrade-manual"
}

# Faults of whole clusters, libraries that work through them, crashes under load, and backlogs beyond the memory.
check_long() {
    use_release
    long_tests
}

long_tests() {
    BEANPOLE_ROUNDS=$ROUNDS labelled_tests long 5400 --test-threads 3
}

# Each bug that is planted on purpose is caught.
check_planted() {
    local bug model=(cargo test --locked --package beanpole-queue --features beanpole-planted/planted --lib delivery_model)
    sim/run 1..200 --bug all
    "${model[@]}"
    for bug in overrun-lost-in-failover share-ignores-weight silence-frees-jobs time-not-charged; do
        if BEANPOLE_PLANTED=$bug "${model[@]}" >/dev/null 2>&1; then
            echo "delivery_model has not caught $bug" && return 1
        fi
    done
    CHAOS_SECONDS=7200 chaos planted --seed 1 --out "$LOGS/planted"
    PLANTED_PROGRAM=$PWD/target/planted/release/beanpole labelled_tests planted
}

# Runs `cargo test` so many times, each for at most so many seconds, while other processes keep two cores busy. Further
# arguments go to cargo.
test_while_busy() {
    local round started
    cargo test "${@:3}" --no-run
    trap 'kill $(jobs -p)' EXIT
    taskset --cpu-list --pid 0,1 $BASHPID
    for ((round = 0; round < BUSY_LOOPS; round++)); do
        while :; do :; done &
    done
    for ((round = 1; round <= $1; round++)); do
        started=$SECONDS
        timeout "$2" cargo test "${@:3}"
        echo "passed: round $round, $((SECONDS - started)) s"
    done
}

check_busy-quick() {
    test_while_busy "$BUSY_QUICK_ROUNDS" 1800
}

check_busy-gate() {
    test_while_busy "$BUSY_GATE_ROUNDS" 7200 --workspace --no-fail-fast
}

# The recommended setup keeps its promises under faults, with the real failover limit.
check_production() {
    local seed
    for seed in {1..10}; do
        chaos production --seed "$seed" --out "$LOGS/production-$seed"
    done
    chaos production --manual --seed 1 --out "$LOGS/production-manual"
}

check_unhealed() {
    chaos unhealed --out "$LOGS/unhealed"
}

check_lifecycle() {
    local seed
    # With this seed, the rotation comes first, and the restore brings back the credentials that were just revoked.
    chaos lifecycle --seed 1 --steps rotate,revoke,restore --out "$LOGS/disaster"
    for seed in {1..10}; do
        chaos lifecycle --seed "$seed" --out "$LOGS/lifecycle-$seed"
    done
}

# The program of 0.6.0 is refused, and a member that is upgraded too early does not stop its cluster.
check_older() {
    use_release
    use_older
    labelled_tests older
}

check_hosts() {
    BEANPOLE_HOSTS=all cargo test --locked --config profile.dev.package.beanpole-setup.opt-level=2 --package beanpole-setup --lib host::
    use_release
    labelled_tests hosts
}

check_damage() {
    use_release
    BEANPOLE_JOBS=20000 labelled_tests damage
}

check_draining() {
    install_packages xfsprogs zfs-fuse
    use_release
    labelled_tests draining 5400
}

check_file-systems() {
    install_packages xfsprogs
    use_release
    labelled_tests file-systems
}

# Optimized, because the search for a flipped bit would take half an hour otherwise.
bits_tests() {
    timeout 1200 cargo test --locked --release --package beanpole-wal --package beanpole-cold --lib -- --ignored --nocapture \
        $(release_tests | awk '$1 == "bits" { print $2 }')
}

check_bits() {
    bits_tests
}

check_timers() {
    use_release
    labelled_tests timers 4800
}

check_attention() {
    install_packages prometheus-alertmanager
    use_release
    labelled_tests attention
}

check_holding() {
    use_release
    labelled_tests holding 300
}

check_shop() {
    use_release
    labelled_tests shop 4500
}

check_frameworks() {
    use_release
    BEANPOLE_JOBS=10000 labelled_tests frameworks
}

# The recipes work on the frameworks that they are written for.
check_recipes() {
    use_release
    frameworks=$(mktemp -d)
    trap 'rm -r "$frameworks"' EXIT
    .ci/frameworks testing "$frameworks/testing"
    PATH=$frameworks/testing/wrapper:$PATH labelled_tests 'recipes|frameworks'
    .ci/frameworks experimental "$frameworks/experimental"
    PATH=$frameworks/experimental/wrapper:$PATH labelled_tests 'recipes|frameworks' 1200 -- symfony_
}

# Prometheus finds each fault of real servers by the rules in packaging/, and the dashboard fits Grafana's
# schema and has data.
check_alerts() {
    npm install --silent --no-audit --no-fund --ignore-scripts --prefix "$NODE" @grafana/schema typescript@7
    cat tests/monitoring/metrics/dashboard.ts packaging/grafana/beanpole.json >"$NODE/dashboard.ts"
    "$NODE/node_modules/.bin/tsc" --strict --noEmit --skipLibCheck --target esnext \
        --module nodenext "$NODE/dashboard.ts"
    labelled_tests alerts 600
}

# A person in Chromium at the console of 10 million jobs in 100,000 tubes. `long` does the same with 50,000 jobs.
check_console() {
    export BEANPOLE_JOBS=10000000
    timeout 2400 cargo test --locked --workspace --profile full --test integration -- --ignored --nocapture a_large_queue
}

# The chart fits the schema of Kubernetes. The packages are installed in a new Debian, and take the place of its
# beanstalkd.
check_packages() {
    install_packages "${PACKAGING_TOOLS[@]}"
    python3 -m venv "$VENV"
    "$VENV/bin/pip" install --quiet kubernetes-validate
    helm lint --strict packaging/helm/beanpole --set image.repository=beanpole
    local render=(helm template packaging/helm/beanpole --namespace 2026 --set image.repository=beanpole)
    {
        "${render[@]}" --set backup.enabled=true,monitoring.dashboard=true,agent.failAfter=5s,agent.drainSeconds=600
        "${render[@]}" --set restore.claim=backups,image.tag=20260131,sidecars.gone=null,tubes.mail.expire=null
    } >"$LOGS/chart.yaml"
    if "${render[@]}" --set tubes.mail.max_failure=3; then false; fi
    grep -q 'form = true' <<<"$("${render[@]}")"
    grep -q 'form = false' <<<"$("${render[@]}" --is-upgrade)"
    "$VENV/bin/kubernetes-validate" --strict packaging/helm/sidecar.yaml "$LOGS/chart.yaml"
    use_release
    use_older
    chaos released
    packaging/build target/release/beanpole
    test_packages
}

# Status 77: a container cannot run systemd here.
test_packages() {
    local status=0
    timeout 1200 packaging/tests/packages || status=$?
    if ((status == 77)); then
        echo "left out: packages in a new Debian"
        return 0
    fi
    return "$status"
}

# A Laravel site under systemd does not notice restarts and upgrades of its agent.
check_restarts() {
    install_packages "${PACKAGING_TOOLS[@]}"
    use_release
    packaging/build target/release/beanpole
    timeout 1200 packaging/tests/restarts
}

check_manual() {
    install_packages "${PACKAGING_TOOLS[@]}" "${CONTAINER_TOOLS[@]}"
    timeout 3600 packaging/tests/manual
}

check_containers() {
    install_packages "${PACKAGING_TOOLS[@]}" "${CONTAINER_TOOLS[@]}"
    use_release
    timeout 1200 packaging/tests/containers
}

check_fuzz() {
    local status=0 target
    printf '%s\n' "${FUZZ_TARGETS[@]}" |
        xargs -P "$(nproc)" -I {} sh -c "fuzz/run {} $FUZZ_SECONDS >$LOGS/fuzz-{}.log 2>&1" || status=$?
    for target in "${FUZZ_TARGETS[@]}"; do
        echo "== $target"
        grep -A 2 -E 'panicked|^error|ERROR' "$LOGS/fuzz-$target.log" || true
        tail -n 15 "$LOGS/fuzz-$target.log"
    done
    return "$status"
}

# Creates a project outside the checkout that depends on tokio and on a crate of the last commit, and enters it. Like a
# user's project, it has no lock file of ours, and gets the newest versions that the manifests allow.
enter_new_project() {
    local repository commit
    repository=$(git rev-parse --path-format=absolute --git-common-dir) commit=$(git rev-parse HEAD)
    project=$(mktemp -d)
    trap 'rm -r "$project"' EXIT
    cargo init --quiet --vcs none --name user "$project"
    cat >"$project/src/main.rs"
    cd "$project"
    cargo add --git "file://$repository" --rev "$commit" "$@"
    cargo add tokio
}

# The cargo commands of the README and docs/start.md work in a fresh clone, and so does an installation from its URL.
check_readme() {
    project=$(mktemp -d)
    trap 'kill $(jobs -p) 2>/dev/null || true; rm -rf "$project"' EXIT
    git clone --quiet . "$project/clone"
    cd "$project/clone"
    export CARGO_INSTALL_ROOT=$project
    unset CARGO_BUILD_BUILD_DIR CARGO_INCREMENTAL
    local TIMEFORMAT='time: %0R s, CPU: %0U s user and %0S s system'
    export XDG_STATE_HOME=$project
    time runs_a_job "$(sed -n 's/^    \(cargo run\)/\1/p' README.md)"
    time eval "$(grep '^    cargo test' README.md || echo false)"
    eval "$(grep '^    cargo install' docs/start.md || echo false)"
    cargo install --locked --force --git "file://$PWD" beanpole 2>&1 | tee "$project/install.log"
    grep -q 'Compiling beanpole v' "$project/install.log"
    runs_a_job "$project/bin/beanpole"
}

# Starts a server in a network of its own, and runs the example of docs/start.md against it.
runs_a_job() {
    unshare --net bash -c "ip link set lo up && exec $1" >"$project/log" 2>&1 &
    until grep -qs 'ready, listening' "$project/log"; do
        kill -0 $! || { cat "$project/log" && return 1; }
        sleep 1
    done
    sed -n '/^```python/,/^```$/{/^```/!p}' docs/start.md | nsenter --net --target $! python3 | grep -x hello
    kill $!
    wait $!
    rm "$project/log"
}

# The client builds without TLS, and without a C compiler for any package.
check_client() {
    enter_new_project --no-default-features beanpole-client < <(sed 's/beanpole::client/beanpole_client/' examples/worker.rs)
    CC=false cargo check
    echo "packages: $(cargo tree --package beanpole-client --edges normal,build --prefix none |
        sed 's/ (\*)$//' | sort -u | wc -l)"
}

# A short program starts a server and stops it. Another runs a job over the port of its server.
check_embedded() {
    local lines output checkout=$PWD
    export CARGO_PROFILE_DEV_DEBUG=false
    lines=$(grep -c . crates/serve/server/examples/embedded.rs)
    ((lines < 10))
    enter_new_project beanpole-server <crates/serve/server/examples/embedded.rs
    timeout 1800 cargo build
    output=$(timeout 60 cargo run --quiet 2>&1) || { echo "$output" && return 1; }
    echo "$lines lines: $output" | grep -E '127.0.0.1:[1-9]'
    cp "$checkout/examples/embedded_job.rs" src/main.rs
    output=$(timeout 300 cargo run --quiet 2>&1) || { echo "$output" && return 1; }
    echo "$output" | paste -sd ' ' | grep -F 'INSERTED 1 RESERVED 1 5 hello DELETED'
}
