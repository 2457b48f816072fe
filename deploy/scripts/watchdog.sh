# shellcheck shell=sh
# Keeps a daemon that hangs or runs out of memory from taking the others down. Daemons are named by their pid files.

# Seconds that a daemon has to answer one check.
patience=4
# Seconds after which a busy daemon that does not answer counts as looping.
loop_seconds=300

# Sets `pid`. Pid files outlive the container, so the number may belong to another process by now.
is_running() {
    pid=$(cat "$1" 2> /dev/null) && grep -qszxFe "--pidfile=$1" "/proc/$pid/cmdline"
}

# Prints the CPU time in a stat file of /proc, in hundredths of a second.
cpu_time() {
    awk '{ sub(/.*\) /, ""); print $12 + $13 }' "$1" 2> /dev/null || echo 0
}

# Sets `answer` to 0 if the daemon answers, 1 if its socket refuses, and 142 (SIGALRM) if it stays silent.
ask() {
    answer=0
    { ovs-appctl --timeout="$patience" -t "${1%.pid}.$pid.ctl" version || answer=$?; } > /dev/null 2>&1
}

# Sets `state` to fine, busy or stalled. A daemon that is not running is fine: the supervisor restarts it.
examine() {
    state=fine
    is_running "$1" || return 0
    main_time=$(cpu_time "/proc/$pid/task/$pid/stat")
    total_time=$(cpu_time "/proc/$pid/stat")
    ask "$1"
    if [ "$answer" = 1 ]; then
        # The socket is not open yet, or unanswered checks have filled its backlog.
        sleep "$patience"
        ask "$1"
    fi
    case $answer in
    1 | 142) [ -d "/proc/$pid" ] || return 0 ;;
    *) return 0 ;;
    esac
    # Other threads wake on timers even if the main one is deadlocked, so they count only from 5% of a CPU.
    # A thread in state R waits for a CPU. One in state D waits for the kernel, and a restart would too.
    if [ "$(cpu_time "/proc/$pid/task/$pid/stat")" != "$main_time" ] ||
        [ $(($(cpu_time "/proc/$pid/stat") - total_time)) -ge $((patience * 5)) ] ||
        grep -qs '^State:.[RD]' "/proc/$pid"/task/*/status; then
        state=busy
    else
        state=stalled
    fi
}

# Examines daemons up to the first that is not fine, and sets `daemon` to its name. Later ones may be waiting for it.
examine_all() {
    for pid_file; do
        daemon=${pid_file##*/}
        daemon=${daemon%.pid}
        examine "$pid_file"
        [ "$state" = fine ] || break
    done
}

# Whether the daemon has been busy for `loop_seconds`, and has used a CPU for half of that. One that waits has not.
is_looping() {
    [ $(($(date +%s) - since)) -ge "$loop_seconds" ] &&
        [ $(($(cpu_time "/proc/$pid/stat") - time_before)) -ge $((loop_seconds * 50)) ]
}

# Kills a daemon that loops or is stalled in consecutive checks, so that the supervisor restarts it. Needs supervise.sh.
watch_daemons() {
    previous=''
    while kill -0 $$ 2> /dev/null; do
        examine_all "$@"
        if [ "$state $pid" != "$previous" ]; then
            previous="$state $pid"
            checks=0
            since=$(date +%s)
            time_before=$(cpu_time "/proc/$pid/stat")
            [ "$state" != busy ] || say "$daemon does not answer but is busy, so it keeps running"
        fi
        checks=$((checks + 1))
        # Only ovn-controller restarts without losing packets.
        limit=15
        [ "$daemon" != ovn-controller ] || limit=5
        if [ "$state" = busy ] && is_looping; then
            say "killing $daemon: busy without an answer for $loop_seconds s"
            kill -s KILL "$pid" || true
            previous=''
            # If it was only a long computation, a later attempt finishes.
            loop_seconds=$((loop_seconds * 2))
        elif [ "$state" != stalled ]; then
            sleep "$patience"
        elif [ "$checks" -ge "$limit" ]; then
            say "killing $daemon: no answer and no progress for $((checks * patience)) s"
            kill -s KILL "$pid" || true
            previous=''
        fi
    done
}

# Executes a command that the OOM killer takes first, unless another process is larger by half the memory limit.
# In a node-critical pod its score stays negative, so a node that runs out of memory still prefers ordinary pods.
exec_expendable() {
    score=$(($(cat /proc/self/oom_score_adj) + 500))
    echo $((score < 1000 ? score : 1000)) > /proc/self/oom_score_adj || true
    exec "$@"
}

# With cgroup v2, the kubelet has an OOM kill end every process of the container. Turns that off.
# Takes the mount point of the cgroups and /proc/self/cgroup.
disable_group_oom_kill() {
    setting=$1$(sed -n 's/^0:://p' "$2")/memory.oom.group
    [ "$(cat "$setting" 2> /dev/null)" = 1 ] && [ -z "${group_oom_kill_stays:-}" ] || return 0
    echo 0 > "$setting" && return
    group_oom_kill_stays=yes
    say "failed to write $setting, so an OOM kill ends all daemons: set singleProcessOOMKill in the kubelet"
}
