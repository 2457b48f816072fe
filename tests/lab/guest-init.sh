#!/busybox sh
# PID 1 of `lab guest`. Mounts the machine's root under an in-memory overlay and runs the job. A failure here
# stops the guest, and the lab prints its console.
set -eu
/busybox mkdir -p /bin /machine /memory /new
/busybox --install -s /bin
for module in /modules/*; do insmod "$module"; done

shared=trans=virtio,version=9p2000.L,msize=512000
mount -t 9p -o "$shared,ro,cache=loose" machine /machine
mount -t tmpfs memory /memory
mkdir /memory/upper /memory/work
mount -t overlay -o lowerdir=/machine,upperdir=/memory/upper,workdir=/memory/work root /new

mount -t proc proc /new/proc
mount -t sysfs sys /new/sys
mount -t devtmpfs dev /new/dev
mount -t tmpfs run /new/run
ln -s /proc/self/fd /new/dev/fd
mkdir -p /new/run/job /new/run/tmp /new/usr/lib/modules
mount -t 9p -o "$shared" job /new/run/job
mount -t 9p -o "$shared,ro,cache=loose" modules /new/usr/lib/modules
cp /busybox /new/run/busybox
ip link set lo up
# Pass the job's line endings through unchanged.
exec 3> /new/dev/hvc0
stty -F /new/dev/hvc0 raw

# Other modules load on demand. tun would be triggered by its device file, which only udev creates.
exec switch_root /new /bin/sh -c '
    /sbin/modprobe tun
    /bin/sh /run/job/run < /dev/null >&3 2>&3 3>&-
    echo $? > /run/job/status
    /run/busybox poweroff -f'
