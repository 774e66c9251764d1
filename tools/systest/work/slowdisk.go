package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// The requests and flags of Linux's FUSE protocol that a slow disk uses. See fuse(4).
const (
	fuseGetattr   = 3
	fuseOpen      = 14
	fuseRead      = 15
	fuseWrite     = 16
	fuseRelease   = 18
	fuseFsync     = 20
	fuseInit      = 26
	fuseInterrupt = 36

	fuseBigWrites      = 1 << 5
	fuseAsyncDirectIO  = 1 << 15
	fuseMaxPages       = 1 << 22
	fuseOpenDirect     = 1 << 0
	fuseParallelWrites = 1 << 6
)

const (
	maxDiskRequest  = 1 << 20 // bytes
	maxDiskRequests = 1024    // in flight
)

// A fuseRequest is the header of any request, followed by the arguments of a read or write.
type fuseRequest struct {
	Length, Opcode uint32
	ID             uint64
	_              [32]byte
	Offset         uint64
	Size           uint32
	_              [20]byte
}

type fuseInitReply struct {
	Major, Minor, MaxReadahead, Flags uint32
	MaxBackground, Congestion         uint16
	MaxWrite, TimeGranularity         uint32
	MaxPages                          uint16
	_                                 [34]byte
}

type fuseAttrReply struct {
	ValidSeconds, _, Inode, Size uint64
	_                            [44]byte
	Mode, Links                  uint32
	_                            [20]byte
}

type fuseOpenReply struct {
	Handle   uint64
	Flags, _ uint32
}

type fuseReply struct {
	id    uint64
	errno unix.Errno
	body  []byte
	pages [][]byte  // follow the body
	due   time.Time // zero for a reply that is not delayed
}

// A slowDisk is a file in memory, for a loop device. Each read and write takes the same time,
// however many are in flight, and a flush is free. A volume on a network behaves similarly.
type slowDisk struct {
	fuse    int
	data    *pageStore
	latency time.Duration
}

// serveSlowDisk mounts a slowDisk over a file, prints a line, and serves the disk until it is unmounted.
func serveSlowDisk(file string, size int, latency time.Duration) error {
	data, err := newPageStore(size)
	if err != nil {
		return err
	}
	fuse, err := unix.Open("/dev/fuse", unix.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("opening /dev/fuse: %w", err)
	}
	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0", fuse, unix.S_IFREG)
	if err := unix.Mount("slowdisk", file, "fuse", 0, options); err != nil {
		return fmt.Errorf("mounting %s: %w", file, err)
	}
	fmt.Println("mounted")
	return slowDisk{fuse: fuse, data: data, latency: latency}.serve()
}

func (d slowDisk) serve() error {
	delayed := make(chan fuseReply, maxDiskRequests)
	defer close(delayed)
	go d.sendWhenDue(delayed)
	buf := make([]byte, maxDiskRequest+os.Getpagesize())
	for {
		_, err := unix.Read(d.fuse, buf)
		switch {
		case errors.Is(err, unix.ENODEV), errors.Is(err, unix.ECONNABORTED):
			return nil
		case errors.Is(err, unix.EINTR):
			continue
		case err != nil:
			return err
		}
		var request fuseRequest
		n, err := binary.Decode(buf, binary.NativeEndian, &request)
		if err != nil {
			return err
		}
		if request.Opcode == fuseInterrupt {
			continue
		}
		reply, err := d.execute(request, buf[n:])
		if err != nil {
			return err
		}
		if reply.due.IsZero() {
			d.send(reply)
		} else {
			delayed <- reply
		}
	}
}

func (d slowDisk) execute(request fuseRequest, payload []byte) (reply fuseReply, err error) {
	reply.id = request.ID
	switch request.Opcode {
	case fuseInit:
		reply.body, err = binary.Append(nil, binary.NativeEndian, fuseInitReply{
			Major: 7, Minor: 31, Flags: fuseBigWrites | fuseAsyncDirectIO | fuseMaxPages,
			MaxBackground: maxDiskRequests, Congestion: maxDiskRequests,
			MaxWrite: maxDiskRequest, MaxPages: uint16(maxDiskRequest / os.Getpagesize()),
		})
	case fuseGetattr:
		reply.body, err = binary.Append(nil, binary.NativeEndian, fuseAttrReply{
			ValidSeconds: 3600, Inode: 1, Size: uint64(d.data.size()), Mode: unix.S_IFREG | 0o600, Links: 1,
		})
	case fuseOpen:
		reply.body, err = binary.Append(nil, binary.NativeEndian, fuseOpenReply{Flags: fuseOpenDirect | fuseParallelWrites})
	case fuseRead:
		reply.due = time.Now().Add(d.latency)
		reply.pages = d.data.read(int(request.Offset), int(request.Size))
	case fuseWrite:
		reply.due = time.Now().Add(d.latency)
		d.data.write(int(request.Offset), payload[:request.Size])
		reply.body, err = binary.Append(nil, binary.NativeEndian, []uint32{request.Size, 0})
	case fuseFsync, fuseRelease:
	default:
		reply.errno = unix.ENOSYS
	}
	return reply, err
}

// sendWhenDue sleeps in the kernel, because Go's timers can be a millisecond late.
func (d slowDisk) sendWhenDue(replies <-chan fuseReply) {
	for reply := range replies {
		for time.Now().Before(reply.due) {
			pause := unix.NsecToTimespec(int64(time.Until(reply.due)))
			_ = unix.Nanosleep(&pause, nil) // the loop repeats an interrupted sleep
		}
		d.send(reply)
	}
}

func (d slowDisk) send(reply fuseReply) {
	var header [16]byte
	parts := append([][]byte{header[:], reply.body}, reply.pages...)
	length := 0
	for _, part := range parts {
		length += len(part)
	}
	binary.NativeEndian.PutUint32(header[0:], uint32(length))
	binary.NativeEndian.PutUint32(header[4:], -uint32(reply.errno))
	binary.NativeEndian.PutUint64(header[8:], reply.id)
	_, err := unix.Writev(d.fuse, parts)
	if err != nil && !errors.Is(err, unix.ENOENT) { // ENOENT: the kernel has abandoned the request
		fmt.Fprintln(os.Stderr, "work: replying to the kernel:", err)
	}
}
