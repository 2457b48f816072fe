#!/bin/bash
# Runs the job of `lab uml`, records its status, and stops the kernel.
# shellcheck disable=SC2154 # The kernel's command line sets `job`.
umount --lazy /mnt
# The kernel starts with 1,024, and some tests have hundreds of servers.
ulimit -n 524288

if [ -e "$job/interactive" ]; then
  setsid --ctty --wait bash "$job/run" <>/dev/tty1 >&0 2>&0
else
  bash "$job/run" </dev/null >>"$job/output" 2>&1
fi

echo $? >"$job/status"
echo o >/proc/sysrq-trigger
sleep infinity
