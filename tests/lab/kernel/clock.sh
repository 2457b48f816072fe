#!/bin/bash
# A busy guest's clock falls behind, and northd would delete the MAC bindings that it stamps.
while :; do
    now=$(< /sys/class/rtc/rtc0/since_epoch)
    ((now - EPOCHSECONDS < 20)) || date --set "@$now" > /dev/null
    sleep 10
done
