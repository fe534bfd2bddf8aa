# Runs the functions in FACTS against one container, for packaging/tests/packages and packaging/tests/release. After a failure, it
# shows the end of the file LOG.
. packaging/tests/container.bash

fact=''

check_facts() {
    trap finish EXIT
    boot
    for fact in "${FACTS[@]}"; do
        $fact
        echo "ok: $fact, after $SECONDS s"
    done
    echo "${#FACTS[@]} passed, 0 failed"
}

# Runs apt in the container. Words with * are files there.
apt() {
    inside bash -c "DEBIAN_FRONTEND=noninteractive apt-get -y $*" </dev/null >"$LOG" 2>&1
}

finish() {
    local status=$?
    if ((status)); then
        echo "FAILED: $fact"
        tail -n 40 "$LOG" || true
        inside journalctl --no-pager --lines 40 --unit 'bean*' || true
    fi
    if [[ -n $container ]]; then
        halt
    fi
    builtin jobs -pr | xargs -r kill
}
