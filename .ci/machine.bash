# Installs what the checks need, and finds out what this kernel cannot do. `.ci/run` reads this file.
# shellcheck shell=bash

readonly PACKAGES=(
    beanstalkd haproxy keepalived php-cli php-pda-pheanstalk ruby ruby-beaneater python3 python3-venv
    iproute2 strace e2fsprogs mount libfaketime systemd g++ ca-certificates openssl curl prometheus
    btrfs-progs tcpdump chromium nginx
    php-laravel-framework php-symfony-beanstalkd-messenger php-symfony-framework-bundle php-symfony-yaml
    php-symfony-console php-symfony-doctrine-messenger php-doctrine-dbal php-sqlite3 libfuse3-dev pkg-config rclone fuse3
    rsync procps
)

# What a kernel may lack: a file system of our own to shut down, networks of our own to cut, a look
# into another process. Set by look_at_kernel, one line each: what is left out then, and why.
unable=()
# The same for the tests: words of the lines by which they say that they are left out.
may_leave_out=

install_packages() {
    local missing=() package
    for package in "$@"; do
        dpkg-query -W -f='${db:Status-Status}' "$package" 2>/dev/null | grep -qx installed ||
            missing+=("$package")
    done
    if ((${#missing[@]})); then
        echo "installing ${missing[*]}"
        apt-get update -qq
        apt-get install -y -qq --no-install-recommends "${missing[@]}"
    fi
}

check_install() {
    install_packages "${PACKAGES[@]}"
    if ! PATH=$VENV/bin:$PATH python3 -c 'import greenstalk' 2>/dev/null; then
        echo "installing greenstalk"
        python3 -m venv "$VENV"
        "$VENV/bin/pip" install --quiet greenstalk
    fi
    # Debian's is too old.
    node -e "process.exit(parseInt(process.versions.node) >= $NODE_VERSION ? 0 : 1)" 2>/dev/null ||
        micromamba create --quiet --yes --prefix "$CACHE/nodejs" --channel conda-forge "nodejs=$NODE_VERSION"
    hash -r
    if ! node -e 'require("jackd").JackdClient.name' 2>/dev/null; then
        echo "installing jackd"
        npm install --silent --no-audit --no-fund --prefix "$NODE" jackd@4
    fi
    if ! node -e 'require("playwright-core"); require("axe-core")' 2>/dev/null; then
        echo "installing playwright-core and axe-core"
        npm install --silent --no-audit --no-fund --prefix "$NODE" playwright-core@1 axe-core@4
    fi
    local component
    for component in rustfmt clippy; do
        cargo "${component/rust/}" --version >/dev/null 2>&1 || rustup component add "$component"
    done
    # Compiling it takes minutes.
    cargo deny --version >/dev/null 2>&1 ||
        micromamba create --quiet --yes --prefix "$CACHE/tools" --channel conda-forge cargo-deny ||
        cargo install cargo-deny --locked
    cargo nextest --version >/dev/null 2>&1 ||
        micromamba create --quiet --yes --prefix "$CACHE/nextest" --channel conda-forge cargo-nextest ||
        cargo install cargo-nextest --locked
    command -v helm >/dev/null ||
        micromamba create --quiet --yes --prefix "$CACHE/helm" --channel conda-forge kubernetes-helm
    command -v actionlint >/dev/null ||
        micromamba create --quiet --yes --prefix "$CACHE/actionlint" --channel conda-forge actionlint shellcheck
    cargo fetch --locked
    cargo fetch --locked --manifest-path sim/Cargo.toml
}

look_at_kernel() {
    local image=$LOGS/image mounted=$LOGS/mounted why
    truncate -s 8M "$image"
    mkdir -p "$mounted"
    if why=$(mkfs.ext4 -q -F "$image" 2>&1 && mount -o loop "$image" "$mounted" 2>&1); then
        umount "$mounted"
    else
        unable+=("- the file system going down under a server: this kernel mounts none (${why##*$'\n'}).")
        may_leave_out+=";file system going down;the fault power-loss;the fault full-disk;the fault torn-write"
        may_leave_out+=";a slow volume"
    fi
    rm -f "$image"
    if why=$(ip netns add beanpole-probe 2>&1 &&
        ip -n beanpole-probe link add probe0 type veth peer name probe1 2>&1); then
        ip netns delete beanpole-probe
    else
        ip netns delete beanpole-probe 2>/dev/null || true
        unable+=("- members that are cut off from each other: no networks can be made (${why##*$'\n'}).")
        may_leave_out+=";members that are cut off from each other;the fault cut;the fault isolate"
        may_leave_out+=";the fault delay;the fault slow-line;the fault loss;the fault reset"
        may_leave_out+=";the fault grow;members that are far from each other;shared agents on a network"
    fi
    if [[ ! -c /dev/net/tun ]]; then
        unable+=("- ways between members that are slow or lose packets: there is no /dev/net/tun.")
        may_leave_out+=";the fault delay;the fault slow-line;the fault loss"
        may_leave_out+=";members that are far from each other"
    fi
    sleep 30 9>&- &
    if ! why=$(timeout 1 strace -qq -p $! -e trace=none 2>&1) && [[ $why == *attach* ]]; then
        unable+=("- members whose disk hangs: no process can be traced (${why##*$'\n'}).")
        may_leave_out+=";a disk that hangs;a leader without the tail;the fault failed-sync"
        may_leave_out+=";the fault hung-disk;the fault slow-disk;the fault torn-write"
    fi
    kill %% 2>/dev/null || true
    if [[ ! -d $HOME/go/src/github.com/prep/beanstalk ]] || ! command -v go >/dev/null; then
        unable+=("- the Go programs of docs/use/plain.md: Debian has no package of prep/beanstalk (see benches/src/go_worker/mod.rs).")
        may_leave_out+=";go with prep/beanstalk"
    fi
}
