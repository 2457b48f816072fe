# shellcheck shell=sh
# Several daemons in one container, none of them detached.
# A daemon that dies is restarted alone; the others keep running. Source it, then:
#
#   run NAME COMMAND…      start a daemon in the background and keep it running
#   supervise STOP         wait for SIGTERM or SIGINT, then call the function STOP,
#                          which asks the daemons to end, and wait for them
#
# A script may redefine `before_restart NAME` before it calls `run`, and `periodically`,
# which runs every 5 s.

stopping=''
runners=''

trap 'stopping=yes' TERM INT

say() {
    echo "$(date -u +%Y-%m-%dT%H:%M:%SZ) ${0##*/}: $*" >&2
}

before_restart() {
    :
}

periodically() {
    :
}

run() {
    keep_running "$@" &
    runners="$runners $!"
}

# One subshell per daemon. SIGTERM: do not restart it any more. SIGUSR1: also end it.
keep_running() {
    name=$1
    shift
    child=''
    pause=0
    trap 'stopping=yes' TERM INT
    trap 'stopping=yes; end_child' USR1
    while [ -z "$stopping" ]; do
        began=$(date +%s)
        wait_for "$@"
        say "$name ended with status $status"
        [ -z "$stopping" ] && kill -0 $$ 2> /dev/null || return 0
        # At once after a crash; with pauses of 1, 3 and then 7 s if it keeps crashing.
        [ $(($(date +%s) - began)) -lt 30 ] || pause=0
        say "restarting $name in $pause s"
        wait_for sleep "$pause"
        pause=$((pause < 7 ? pause * 2 + 1 : 7))
        [ -n "$stopping" ] || before_restart "$name" || true
    done
}

# Runs a command to its end and sets `status`. In the background, so that traps run meanwhile.
wait_for() {
    "$@" &
    child=$!
    [ -z "$stopping" ] || end_child
    while :; do
        status=0
        wait "$child" || status=$?
        kill -0 "$child" 2> /dev/null || break
    done
    child=''
}

end_child() {
    [ -z "$child" ] || kill "$child" 2> /dev/null || true
}

tell_runners() {
    for runner in $runners; do
        kill -s "$1" "$runner" 2> /dev/null || true
    done
}

supervise() {
    # A signal that comes just before `wait` is noticed with the next tick.
    while [ -z "$stopping" ]; do
        sleep 5 &
        tick=$!
        wait "$tick" || true
        kill "$tick" 2> /dev/null || true
        [ -n "$stopping" ] || periodically || true
    done
    tell_runners TERM
    "$1" || true
    # A daemon that has just been restarted has no pid file for STOP to find.
    tell_runners USR1
    until wait; do :; done
}

# Waits until a database server answers on its socket.
await() {
    tries=0
    until ovsdb-client --timeout=5 list-dbs "unix:$1" > /dev/null 2>&1; do
        tries=$((tries + 1))
        if [ -n "$stopping" ] || [ "$tries" -gt 3000 ]; then
            say "no database server answers on $1"
            exit 1
        fi
        sleep 0.02
    done
}

# Sends a signal to the process of a pid file, if there is one.
end() {
    if [ -s "$1" ]; then
        kill -s "${2:-TERM}" "$(cat "$1")" 2>/dev/null || true
    fi
}

# Creates the database file if needed, and converts it to the current schema.
prepare_database() {
    file=$1
    schema=$2
    if [ ! -s "$file" ]; then
        say "creating $file"
        ovsdb-tool create "$file" "$schema"
        return
    fi
    if [ "$(ovsdb-tool needs-conversion "$file" "$schema")" = yes ]; then
        say "converting $file to the schema of this release, the old one is in $file.before"
        cp "$file" "$file.before"
        ovsdb-tool compact "$file"
        ovsdb-tool convert "$file" "$schema"
    fi
}
