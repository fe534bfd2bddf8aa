# What the Debian packages and the archive's `install` check when they have replaced the program. It also runs with BusyBox.
# systemd expands the variables in single quotes.
# shellcheck shell=sh disable=SC2016

readonly PROGRAM=/usr/bin/beanpole CONFIG=/etc/beanpole/config.toml DECLARATION=/etc/beanpole/cluster.toml

# Fails with a warning if the unit is running, and a restart would lose jobs or clients.
may_restart() {
    systemctl --quiet is-active "$1" || return 0
    if can_check "$1" && ! accepts_settings "$1" 2>/dev/null; then
        spare "$1" "the new one would not start with its settings." \
            "See \`journalctl -u beanpole-check\`, correct them, and run \`systemctl restart $1\`."
        return
    fi
    case $1 in beanpole.service | *beanstalkd.service) ;; *) return 0 ;; esac
    pid=$(property MainPID "$1")
    settings=$(settings_of_process "$pid" 2>/dev/null) || settings=''
    if ! has_data_directory "$pid" && [ -z "$settings" ]; then
        spare "$1" "its jobs are only in memory, and the new one rejects its settings. Correct them, and install again."
        return
    fi
    listen_step=''
    if would_shut_out_clients "$settings"; then
        listen_step="Put \`listen = \"0.0.0.0\"\` or a narrower address at the top of $CONFIG"
    fi
    if ! has_data_directory "$pid" && [ "$(jobs_in_memory "$settings")" != 0 ]; then
        spare "$1" "its jobs are only in memory.${listen_step:+ $listen_step, to keep the clients on other hosts.}" \
            "If its settings ask for memory, remove that. $(steps_to_save_jobs "$settings")
    systemctl restart $1"
    elif [ -n "$listen_step" ]; then
        spare "$1" "the new one would admit only clients on this host. $listen_step, and run \`systemctl restart $1\`."
    fi
}

spare() {
    spared=$1
    shift
    printf '%s\n' "warning: $spared still runs the previous program, because $*" >&2
    return 1
}

# Prints what the installed program makes of the flags and the variables of a running server.
settings_of_process() {
    {
        tr '\0' '\n' <"/proc/$1/environ" | sed -n '/^BEANPOLE_/p'
        printf '%s\n' $PROGRAM --check-config
        tr '\0' '\n' <"/proc/$1/cmdline" | sed 1d
    } | tr '\n' '\0' | xargs -0 env
}

# Prints one setting from the output of `beanpole --check-config`.
setting() {
    printf '%s\n' "$2" | sed -n -e '/^\[/q' -e "s/^$1 = \"\([^\"]*\)\".*/\1/p" -e "s/^$1 = \([0-9]*\) .*/\1/p"
}

has_data_directory() {
    find "/proc/$1/fd" -type l -exec readlink {} \; 2>/dev/null | grep -qE '/lock( \(deleted\))?$'
}

client_address() {
    host=$(setting listen "$1") port=$(setting port "$1")
    case $host in
    unix:*) echo "$host" ;;
    0.0.0.0) echo "127.0.0.1:$port" ;;
    :: | '[::]') echo "[::1]:$port" ;;
    [!\[]*:* | :*) echo "[$host]:$port" ;;
    *) echo "$host:$port" ;;
    esac
}

# Prints how many jobs the server with these settings has only in memory. Prints nothing if it does not tell.
jobs_in_memory() {
    $PROGRAM top --once --json "$(client_address "$1")" 2>/dev/null | sed 's/.*"server":{\([^}]*\)}.*/\1/' | tr , '\n' | awk -F : '
        /^"current-jobs-(ready|reserved|delayed|buried)"/ { jobs += $2 }
        /^"binlog-current-index"/ { print_it = 1; has_binlog = $2 > 0 }
        END { if (print_it) print has_binlog ? 0 : jobs }'
}

steps_to_save_jobs() {
    cat <<END
To save the jobs, stop your producers and workers, and run these commands:
    systemd-run --unit keep --uid beanpole beanpole -p 0 -z $(setting job_size_max "$1") -b /var/lib/beanpole
    timeout 60 sh -c 'until beanpole health --ready -b /var/lib/beanpole; do sleep 1; done'
    beanpole move --from $(client_address "$1") -b /var/lib/beanpole
    systemctl stop keep
END
}

# Whether a server listens on all interfaces, although nothing asks for that.
would_shut_out_clients() {
    printf '%s\n' "$1" | sed '/^\[/q' | grep -q '^listen = .*# default$' &&
        grep -q ": 00000000:$(printf %04X "$(setting port "$1")") 00000000:0000 0A " /proc/net/tcp
}

# Restarts or starts the units of a Debian package that are running or enabled.
restart_packaged() {
    [ -d /run/systemd/system ] || return 0
    systemctl daemon-reload || true
    for unit; do
        if may_restart "$unit" && ! restarts_by_itself "$unit"; then
            deb-systemd-invoke restart "$unit" >/dev/null ||
                echo "warning: $unit has not started. See \`journalctl -u $unit\`." >&2
        fi
    done
}

# Fails unless the unit is an agent, which then drains, exits, and is started again by systemd. A drain can take hours, and
# `systemctl restart` would hold up both the upgrade and the start of every unit that is ordered after the agent.
restarts_by_itself() {
    [ "$1" = beanpole-agent.service ] && [ "$(property Restart "$1")" = always ] || return 1
    draining=$(property MainPID "$1")
    case $draining/$(property ActiveState "$1") in
    0/*) return 1 ;;
    */active) kill -s TERM "$draining" || return 1 ;;
    # A second signal would end the drain.
    */deactivating) ;;
    *) return 1 ;;
    esac
    for _ in 1 2 3 4 5 6 7 8 9 10; do
        sleep 1
        [ "$(property MainPID "$1")" = "$draining" ] || [ "$(property ActiveState "$1")" != active ] || return 0
    done
    if [ "$(property MainPID "$1")" = "$draining" ]; then
        echo "note: $1 is waiting for running jobs, and then restarts with the new program. See \`journalctl -u $1\`."
    else
        echo "warning: $1 has not started. See \`journalctl -u $1\`." >&2
    fi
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
    [ "$(dirname "$(property FragmentPath "$1")")" != /etc/systemd/system ] &&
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
    *beanstalkd.service)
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
