# The hosts of packaging/tests/manual, and the functions that run a command of `page` on one of them. That script sets the
# constants, and has the scenarios.

declare -A containers inits
section='' command='' page='' has_podman='' is_example='' is_large='' starts=0

# The fenced block of `page` that has this language, or this text in its first line.
code_block() {
    packaging/tests/manual-pages block "$page" "$1"
}

# Calls `run`, `with` or `start` for the first matching example of `page` that has not been compared yet, and compares
# the output. A difference fails the test only at its end, so that one run finds them all.
shown() {
    local is_example=1 example
    "$@"
    compare_output
}

# Like `shown`, for a command that only reads. Repeats it while the cluster settles.
soon() {
    local is_example=1 example deadline=$((SECONDS + 15))
    until "$@" && packaging/tests/manual-pages compare "$example" "$LOG" >/dev/null; do
        ((SECONDS < deadline)) || { "$@"; break; }
        sleep 1
    done
    compare_output
}

compare_output() {
    cp "$LOG" "$OUTPUTS/${example##*/}"
    packaging/tests/manual-pages compare "$example" "$LOG" >>"$DIFFERENCES" || echo "differs: $example"
}

# For output that no page shows.
expect_printed() {
    grep -qF "$1" "$LOG" || { echo "--- $section: expected \"$1\" from $command"; cat "$LOG"; } >>"$DIFFERENCES"
}

# The place and the command of each example in these pages that has not been compared yet.
remaining_examples() {
    local place text
    packaging/tests/manual-pages examples "$@" | while read -r place text; do
        [[ -e $OUTPUTS/${place##*/} ]] || echo "$place $text"
    done
}

refused() {
    ! "$@"
}

# Sets `command` to the first one of `page` that starts with a pattern: in a code block, or else in the text.
find_command() {
    if [[ $is_example ]]; then
        read -r example command <<<"$(remaining_examples "$page" | sed -nE "\%^\S+ $1%p")"
    else
        read -r command <<<"$({
            packaging/tests/manual-pages commands "$page"
            grep -v '```' "$page" | grep -o '`[^`]*`' | tr -d '`'
        } | sed -nE "\%^$1%p")"
    fi
    [[ -n $command ]] || { echo "$page has no command $1"; exit 1; }
    echo "$command" >>"$DONE"
    command=${command//amd64/$(dpkg --print-architecture)}
}

run() {
    local pattern
    for pattern in "$@"; do
        with '^' '' "$pattern" || return
    done
}

# Replaces a placeholder in a command, and runs it.
with() {
    find_command "$3"
    command=$(sed "s|$1|$2|" <<<"$command")
    inside HOME=/root bash -o pipefail -c "cd; $command" </dev/null >"$LOG" 2>&1
}

# Runs a server until `stop`. It must log the second argument, or that it is ready. The third is a sed script for
# the command's placeholders.
start() {
    find_command "$1"
    inside systemd-run --quiet --collect --unit "started-$((++starts))" --working-directory /root --setenv HOME=/root \
        bash -c "exec $(sed "${3:-}" <<<"$command") >started-$starts 2>&1"
    eventually has_printed "${2:-ready, listening}"
    # The program keeps running, so some lines of its example may come later.
    local deadline=$((SECONDS + 15))
    while [[ $is_example ]] && ((SECONDS < deadline)) && ! packaging/tests/manual-pages compare "$example" "$LOG" >/dev/null; do
        sleep 1
        cp "$ROOT/root/started-$starts" "$LOG"
    done
}

has_printed() {
    cp "$ROOT/root/started-$starts" "$LOG" 2>/dev/null && grep -qF "$1" "$LOG"
}

stop() {
    inside systemctl stop "started-$starts"
}

# Changes to a host, and runs a function there, if one is given.
on() {
    ROOT=$WORK/$1 container=${containers[$1]:-} init=${inits[$1]:-}
    NSPAWN=(--machine "$1" --network-namespace-path "/run/netns/$NET-$1")
    "${@:2}"
}

# Boots a new Debian as this host. Its apt knows only beanstalkd, and asks nothing. With `is_large`, it has Laravel and
# Ansible.
fresh() {
    on "$1" shut_down
    if [[ $is_large ]]; then
        WORK=$WORK/large unpack $LARGE_TOOLS
    else
        unpack $TOOLS
    fi
    cp "$DOWNLOADS"/{*.deb,*.tar.gz,SHA256SUMS} "$ROOT/root"
    cp "$WORK/hosts" "$ROOT/etc/hosts"
    echo "$1" >"$ROOT/etc/hostname"
    (cd "$ROOT/srv" && mv ../root/beanstalkd*.deb . && dpkg-scanpackages . >Packages 2>/dev/null)
    rm -f "$ROOT"/etc/apt/sources.list.d/*
    echo 'deb [trusted=yes] file:/srv ./' >"$ROOT/etc/apt/sources.list"
    echo 'APT::Get::Assume-Yes "true"; DPkg::Options { "--force-confold"; };' >"$ROOT/etc/apt/apt.conf.d/unattended"
    boot
    containers[$1]=$container inits[$1]=$init
    inside apt-get -qq update >"$LOG" 2>&1
}

shut_down() {
    [[ -z $container ]] || halt
    containers[${ROOT##*/}]=''
}

packaged() {
    local host
    for host in "$@"; do
        fresh "$host"
        page=docs/deploy/install.md run 'apt install ./beanpole'
    done
}

# Builds this machine's files, and names them as a release does.
build_files() {
    local pattern
    for pattern in packaging/{build,archive,image}; do
        page=docs/deploy/install.md find_command "$pattern"
        $command ${BEANPOLE_PROGRAM:+"$PROGRAM"} >"$LOG" 2>&1
    done
    rm -rf "$WORK/downloads"
    mkdir "$WORK/downloads"
    cp target/packages/*.deb target/archive/*.tar.gz "$WORK/downloads"
    cp target/image/beanpole.tar "$WORK/downloads/$(basename target/archive/* .gz | sed s/linux/image/)"
    (cd "$WORK/downloads" && sha256sum beanpole* >SHA256SUMS)
}

connect_hosts() {
    local host number=0
    ip netns add $NET
    ip -n $NET link add switch up type bridge
    echo '127.0.0.1 localhost' >"$WORK/hosts"
    for host in "${HOSTS[@]}"; do
        echo "10.0.0.$((++number)) $host" >>"$WORK/hosts"
        ip netns add "$NET-$host"
        ip -n $NET link add "$host" master switch up type veth peer eth0 netns "$NET-$host"
        ip -n "$NET-$host" address add "10.0.0.$number/24" dev eth0
        ip -n "$NET-$host" link set eth0 up
        ip -n "$NET-$host" link set lo up
    done
}

finish() {
    local status=$? host
    cat "$DIFFERENCES"
    if ((status)); then
        echo "FAILED in $section, at or after: $command"
        tail -n 20 "$LOG" || true
        [[ -z $init ]] || inside journalctl --no-pager --lines 20 --unit 'bean*' || true
    fi
    if [[ $has_podman ]]; then
        "$WORK/bin/docker" rm --all --force >/dev/null 2>&1 || true
        rm -rf "$WORK/podman" "/run/$NET" || true
    fi
    for host in "${HOSTS[@]}"; do
        on "$host" shut_down
        ip netns delete "$NET-$host"
    done
    ip netns delete $NET
}
