"""Counts the round trips and bytes that a kernel client needs for several ways of reading a file.

Usage: roundtrips.py SERVER READ_AHEAD_KB. The file is /main/model, and the result is JSON.

The client mounts a relay, which holds its calls until it sends no more, and then delivers all their
replies together. That is one round trip, however fast the server is.
"""
import json
import mmap
import multiprocessing
import os
import select
import socket
import subprocess
import sys

PAGE = 4096
QUIET_SECONDS = 0.1
trips, fetched = multiprocessing.RawValue("q"), multiprocessing.RawValue("q")


def receive(connection):
    """Returns the next RPC record, and ends the process if the connection is closed."""
    record = b""
    while head := connection.recv(4, socket.MSG_WAITALL):
        record += head + connection.recv(int.from_bytes(head, "big") & 0x7FFFFFFF, socket.MSG_WAITALL)
        if head[0] & 0x80:
            return record
    sys.exit()


def relay(listener):
    # On the guest's one CPU, the relay then runs only while the reader waits.
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    client, _ = listener.accept()
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    server = socket.create_connection((sys.argv[1], 2049))
    while True:
        calls = [receive(client)]
        while select.select([client], [], [], QUIET_SECONDS)[0]:
            calls.append(receive(client))
        server.sendall(b"".join(calls))
        replies = []
        while len(replies) < len(calls):
            record = receive(server)
            if record[11] == 1:  # a reply, and not a callback
                replies.append(record)
        pages = sum(len(reply) // PAGE for reply in replies)
        if pages:
            trips.value += 1
            fetched.value += pages * PAGE
        client.sendall(b"".join(replies))


def mapped(file, mapping):
    return mapping[::PAGE]


def page(file, mapping):
    return mapping[len(mapping) // 2]


def advised(file, mapping):
    mapping.madvise(mmap.MADV_RANDOM)
    return page(file, mapping)


def pread(file, mapping):
    return os.pread(file.fileno(), PAGE, len(mapping) // 2)


def measure(read):
    trips.value = fetched.value = 0
    with open("/mnt/nfs/model", "rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as mapping:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        read(file, mapping)
    os.statvfs("/mnt/nfs")  # its reply follows those of the remaining READs
    return {"trips": trips.value, "kb": fetched.value // 1024}


listener = socket.create_server(("127.0.0.1", 0))
multiprocessing.get_context("fork").Process(target=relay, args=[listener], daemon=True).start()
subprocess.run(["sh", "-ec", f"""
    mount -t nfs4 -o vers=4.2,port={listener.getsockname()[1]} 127.0.0.1:/main /mnt/nfs
    echo {sys.argv[2]} >/sys/class/bdi/$(mountpoint -d /mnt/nfs)/read_ahead_kb"""], check=True)
print(json.dumps({read.__name__: measure(read) for read in (pread, advised, page, mapped)}))
subprocess.run(["umount", "/mnt/nfs"], check=True)
