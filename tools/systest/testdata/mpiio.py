"""Each rank writes every n-th record of one file, and then reads all records. The records share pages."""

import sys

from mpi4py import MPI

RECORD, ROUNDS = 1000, 20
world = MPI.COMM_WORLD
assert len(set(world.allgather(MPI.Get_processor_name()))) == world.size == 2


def record(version, number):
    return bytes([100 * version + number + 1]) * RECORD


file = MPI.File.Open(world, sys.argv[1], MPI.MODE_CREATE | MPI.MODE_RDWR)
count = ROUNDS * world.size
# The second version replaces data that both clients have cached.
for version, write in enumerate([file.Write_at_all, file.Write_at]):
    for number in range(world.rank, count, world.size):
        write(number * RECORD, record(version, number))
    file.Sync()
    world.Barrier()
    file.Sync()
    data = bytearray(count * RECORD)
    file.Read_at(0, data)
    assert data == b"".join(record(version, number) for number in range(count)), f"version {version} is wrong"
    world.Barrier()
file.Close()
