# A Debian that runs systemd in a container, for the tests in this directory. They set WORK,
# the container's directory ROOT, and NSPAWN, the options for its network and mounts.

# The pids of systemd-nspawn and of the container's systemd.
container='' init=''

# Runs a command in the container.
inside() {
    nsenter -t "$init" -a env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin "$@"
}

# Sends lines to the server in the container, and prints the replies.
ask() {
    inside bash -c 'exec 3<>/dev/tcp/127.0.0.1/11300 || exit
        printf "%s\r\n" "$@" quit >&3
        timeout 10 cat <&3' bash "$@" | tr -d '\r'
}

until_answered() {
    eventually ask 2>/dev/null
}

eventually() {
    for _ in {1..600}; do
        "$@" && return
        sleep 0.1
    done
    return 1
}

has_logged() {
    [[ $(inside journalctl --no-pager --unit "$1") == *"$2"* ]]
}

jobs() {
    until_answered && ask stats | awk '/^current-jobs-/ { n[$1] = $2 } END {
        if (!("current-jobs-ready:" in n)) exit 1
        printf "%d ready, %d buried, %d delayed\n",
            n["current-jobs-ready:"], n["current-jobs-buried:"], n["current-jobs-delayed:"] }'
}

# Puts a new Debian with these packages into ROOT. /root has the package of beanstalkd. Further arguments go to
# mmdebstrap, and SUITE names another release than this machine's.
unpack() {
    local suite=${SUITE:-$(. /etc/os-release && echo "$VERSION_CODENAME")}
    mkdir -p "$WORK"
    # debian.txt says what the cached debian.tar was made of.
    if [[ ! -s $WORK/debian.tar || $(cat "$WORK/debian.txt" 2>/dev/null) != "$suite $*" ]]; then
        rm -f "$WORK"/debian.{tar,txt}
        mmdebstrap --quiet --variant=apt --include="systemd,systemd-sysv,$1" \
            --customize-hook='chroot "$1" sh -c "cd /root && apt-get -qq -o APT::Sandbox::User=root download beanstalkd"' \
            "$suite" "$WORK/debian.tar" "${@:2}"
        echo "$suite $*" >"$WORK/debian.txt"
    fi
    rm -rf "$ROOT"
    mkdir -p "$ROOT"
    tar -C "$ROOT" -xf "$WORK/debian.tar"
}

# Puts copies of these packages, with a later version, into the container's /root.
pack_next_version() {
    local package version
    for package; do
        rm -rf "$WORK/next"
        dpkg-deb --raw-extract "$package" "$WORK/next"
        version=$(dpkg-deb --field "$package" Version)
        sed -i "s/$version/$version+next/" "$WORK/next/DEBIAN/control"
        dpkg-deb --root-owner-group -Znone --build "$WORK/next" "$ROOT/root" >/dev/null
    done
}

# The container's own cgroups. Two systemds in one would stop each other's services.
cgroups() {
    local hierarchy
    for hierarchy in /sys/fs/cgroup{,/unified,/systemd}; do
        [[ ! -w $hierarchy/cgroup.procs ]] || echo "$hierarchy/beanpole-$$-${ROOT##*/}"
    done
}

boot() {
    (
        for group in $(cgroups); do
            mkdir -p "$group"
            echo $BASHPID >"$group/cgroup.procs"
        done
        exec systemd-nspawn --quiet --boot --directory "$ROOT" "${NSPAWN[@]}" --register=no --keep-unit
    ) </dev/null >"$ROOT.console" 2>&1 &
    container=$!
    until [[ $(inside systemctl is-system-running 2>/dev/null) == @(running|degraded) ]]; do
        kill -0 $container
        sleep 0.1
        init=$(pgrep -P $container -x systemd || true)
    done
}

halt() {
    # To systemd this signal means: power off.
    kill -s RTMIN+4 "$init"
    wait $container || true
    container='' init=''
    cgroups | xargs -r -I {} find {} -depth -type d -delete || true
}
