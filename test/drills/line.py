"""Carries packets between two new TUN devices as a slow line would. Not every kernel has netem, which could do this.

Usage: line.py DEVICE DEVICE BITS_PER_SECOND DELAY_MS
Each line on standard input sets the largest packet that passes, and is answered with the bytes carried so far.
"""

import collections
import contextlib
import fcntl
import os
import select
import struct
import sys
import time

TUNSETIFF = 0x400454CA
IFF_TUN = 0x1
IFF_NO_PI = 0x1000
# Like a router, the line drops packets that would have to queue for longer than this.
QUEUE_S = 0.4


def open_device(name):
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", name.encode(), IFF_TUN | IFF_NO_PI))
    return device


near = open_device(sys.argv[1])
far = open_device(sys.argv[2])
bytes_per_s = int(sys.argv[3]) / 8
delay_s = int(sys.argv[4]) / 1000
queues = {near: collections.deque(), far: collections.deque()}
free_at = {near: 0.0, far: 0.0}
largest = 65535
carried = 0
print(carried, flush=True)

while True:
    due = [queue[0][0] for queue in queues.values() if queue]
    readable, _, _ = select.select([0, near, far], [], [], max(0, min(due) - time.monotonic()) if due else None)
    now = time.monotonic()
    for source in readable:
        data = os.read(source, 65535)
        if source == 0:
            if not data:
                sys.exit()
            largest = int(data)
            print(carried, flush=True)
            continue
        target = far if source == near else near
        if len(data) <= largest and free_at[target] - now <= QUEUE_S:
            free_at[target] = max(now, free_at[target]) + len(data) / bytes_per_s
            queues[target].append((free_at[target] + delay_s, data))
            carried += len(data)
    for target, queue in queues.items():
        while queue and queue[0][0] <= now:
            # Writing fails until the device is up.
            with contextlib.suppress(OSError):
                os.write(target, queue.popleft()[1])
