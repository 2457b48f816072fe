#!/busybox sh
# shellcheck shell=dash
# Process 1 of a VM: DHCP in both families on every NIC, an echo server on port 7, and a shell on port 23.
if [ $$ != 1 ]; then
    # A DHCP client calls this with its result.
    case $1 in bound | renew) ;; *) exit ;; esac
    # shellcheck disable=SC2154
    if [ -n "$ipv6" ]; then
        ip address replace "$ipv6/128" dev "$interface"
    else
        ip link set "$interface" mtu "${mtu:-1500}"
        ip address replace "$ip/$mask" dev "$interface"
        [ "$interface" != eth0 ] || ip route replace default via "$router"
    fi
    exit
fi

/busybox mkdir -p /bin /proc /sys /dev /run
/busybox --install -s /bin
export PATH=/bin
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
for module in /modules/*; do
    insmod "$module"
done
ip link set lo up
nc -ll -p 7 -e cat &
nc -ll -p 23 -e sh &

while true; do
    for link in /sys/class/net/eth*; do
        name=${link##*/}
        [ "$(cat "$link/flags" 2>/dev/null)" = 0x1002 ] || continue
        echo 0 > "/proc/sys/net/ipv6/conf/$name/accept_dad"
        ip link set "$name" up
        udhcpc -f -i "$name" -O mtu -T 1 -A 1 -s /init &
        # It exits while the link has no link-local address.
        until udhcpc6 -f -i "$name" -T 1 -A 5 -s /init; do sleep 1; done &
    done
    sleep 1
done
