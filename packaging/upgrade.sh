# What the Debian packages and the archive's `install` check when they have replaced the program. It also runs with BusyBox.
# systemd expands the variables in single quotes.
# shellcheck shell=sh disable=SC2016

readonly PROGRAM=/usr/bin/beanpole CONFIG=/etc/beanpole/config.toml DECLARATION=/etc/beanpole/cluster.toml

# Fails with a warning if the unit is running, and would stay down after a restart.
may_restart() {
    if systemctl --quiet is-active "$1" && can_check "$1" && ! accepts_settings "$1" 2>/dev/null; then
        echo "warning: $1 still runs the previous program, because the new one would not start with its settings." \
            "See \`journalctl -u beanpole-check\`, correct them, and run \`systemctl restart $1\`." >&2
        return 1
    fi
}

# Restarts or starts the units of a Debian package that are running or enabled.
restart_packaged() {
    [ -d /run/systemd/system ] || return 0
    systemctl daemon-reload || true
    for unit; do
        if may_restart "$unit"; then
            deb-systemd-invoke restart "$unit" >/dev/null ||
                echo "warning: $unit has not started. See \`journalctl -u $unit\`." >&2
        fi
    done
}

# The usual directories are listed, because sudo and apt replace the user's PATH.
warn_of_other_copies() {
    echo "/usr/local/sbin:/usr/local/bin:$PATH" | tr : '\n' | awk '$0 == "/usr/bin" { exit } /^\// && !seen[$0]++' |
        while read -r directory; do
            if [ -f "$directory/beanpole" ] && ! is_program "$directory/beanpole"; then
                echo "warning: the command \`beanpole\` runs another copy, $directory/beanpole, instead of $PROGRAM." \
                    "Replace that copy with a link: \`ln -sf $PROGRAM $directory/beanpole\`." >&2
            fi
        done
}

is_program() {
    [ "$(readlink -f "$1")" = "$(readlink -f $PROGRAM)" ]
}

# If an administrator has replaced the unit or its command, the files of its settings are unknown. Before version 236,
# systemd cannot run the check.
can_check() {
    [ "$(property FragmentPath "$1")" != "/etc/systemd/system/$1" ] &&
        [ "$(systemctl cat "$1" | grep -c '^ExecStart=')" = 1 ] &&
        run_like "$1" root true 2>/dev/null
}

accepts_settings() {
    user=$(property User "$1")
    case $1 in
    beanpole.service) run_like "$1" "$user" $PROGRAM --config $CONFIG --check-config ;;
    beanpole-member.service) check_member "$user" $PROGRAM --check-start ;;
    beanpole-agent.service)
        run_like "$1" "$user" /bin/sh -fc 'exec "$$0" agent --check-start $${MEMBERS:+--members "$$MEMBERS"} $$OPTIONS' $PROGRAM
        ;;
    beanpole-beanstalkd.service)
        run_like "$1" root /bin/sh -ac '[ ! -r "$$0" ] || . "$$0"; exec "$$@"' /etc/default/beanpole-beanstalkd \
            $PROGRAM --check-config -l '${BEANSTALKD_LISTEN_ADDR}' -p '${BEANSTALKD_LISTEN_PORT}' '$BEANSTALKD_EXTRA'
        ;;
    esac
}

# Takes a user, a program, and the flag of a check.
check_member() {
    run_like beanpole-member "$1" "$2" member "$3" --declaration $DECLARATION \
        --data-dir '${DATA_DIR}' '--address=${ADDRESS}' --stop-wait 60s '$OPTIONS'
}

# Takes a unit, a user and a command, which gets the unit's variables. Only systemd reads those as the unit does.
run_like() (
    like=$1 user=$2
    shift 2
    files=$(property EnvironmentFiles "$like" | sed 's/^\(.*\) (ignore_errors=.*/--property=EnvironmentFile=-\1/')
    IFS='
'
    # shellcheck disable=SC2086
    systemd-run --quiet --collect --unit beanpole-check --service-type oneshot --uid "${user:-root}" \
        --property "SupplementaryGroups=$(property SupplementaryGroups "$like")" \
        --property "Environment=$(property Environment "$like")" $files /usr/bin/env "$@"
)

# systemd 219 has no --value.
property() {
    systemctl show --property "$1" "$2" | cut -d = -f 2-
}
