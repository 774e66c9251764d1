package segment

import (
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Linux has no call that only waits until a range of a file is cached. Splicing the range into a
// pipe does that: the kernel reads the disk as it would for a read of that size, and gives the pipe
// references to the pages instead of copies. Closing the pipe drops them.

const (
	// pipeSize is the default of fs.pipe-max-size, in bytes.
	pipeSize = 1 << 20
	// maxPipes keeps the process within the default of fs.pipe-user-pages-soft, and bounds the
	// descriptors that it uses.
	maxPipes = 48
	// requestStep is how many bytes one hint asks for. Linux cuts a hint to the disk's largest request or
	// its read-ahead, which is at least shortStep by default.
	requestStep = 512 << 10
	shortStep   = 128 << 10
)

var openPipes atomic.Int32

// A pipe holds the descriptors for reading and for writing.
type pipe [2]int

// openPipe returns a pipe that takes pipeSize bytes, if the limits allow one.
func openPipe() (p pipe, ok bool) {
	if openPipes.Add(1) > maxPipes || unix.Pipe2(p[:], unix.O_CLOEXEC) != nil {
		openPipes.Add(-1)
		return p, false
	}
	if _, err := unix.FcntlInt(uintptr(p[1]), unix.F_SETPIPE_SZ, pipeSize); err != nil {
		p.close()
		return p, false
	}
	return p, true
}

func (p pipe) close() {
	unix.Close(p[0])
	unix.Close(p[1])
	openPipes.Add(-1)
}

// lacksPages reports whether a page of the n bytes at off is known to be missing from the page cache.
// Linux tells that from version 6.5 on.
func (f *file) lacksPages(off int64, n int) bool {
	var stat unix.Cachestat_t
	if unix.Cachestat(uint(f.fd), &unix.CachestatRange{Off: uint64(off), Len: uint64(n)}, &stat, 0) != nil {
		return false
	}
	size := int64(unix.Getpagesize())
	first, last := off/size, (off+int64(n)-1)/size
	return int64(stat.Cache) <= last-first
}

// awaitPages brings n bytes of a segment at off into the page cache, without copying them. Its request to the
// disk begins at from, which is at most off. If it returns false, the caller makes an ordinary read, which
// reports any fault of the disk.
func (s *Store) awaitPages(f *file, from, off int64, n int) bool {
	end := off + int64(n)
	request := func() { f.requestPages(from, int(end-from)) }
	if !f.random.Load() { // a hint would keep the kernel from reading ahead
		off, request = from, nil
	}
	for off < end {
		got := s.spliceOnce(f, off, int(min(end-off, pipeSize)), request)
		if got <= 0 {
			return false
		}
		off += int64(got)
		request = nil
	}
	return true
}

// requestPages asks the disk for the missing pages of n bytes at once. A splice alone would wait for one request
// before it makes the next. requestPages does not wait for the data, but can block if the disk hangs.
func (f *file) requestPages(off int64, n int) {
	hint := func(step int) {
		for done := 0; done < n; done += step {
			_ = unix.Fadvise(f.fd, off+int64(done), int64(min(step, n-done)), unix.FADV_WILLNEED) // only a hint
		}
	}
	hint(requestStep)
	if n > shortStep {
		hint(shortStep) // for the pages that Linux has cut off
	}
}

// requestHead calls requestPages for a record's head in the read activity.
func (s *Store) requestHead(f *file, off int64, n int) {
	if f.fd < 0 {
		return
	}
	f.hold()
	_ = s.reads.run(operation{cached: true, refused: f.drop, do: func() error { // the read that follows reports a hang
		defer f.drop()
		f.requestPages(off, n)
		return nil
	}})
}

// spliceOnce calls request unless that is nil, waits for up to n bytes, and returns their number.
func (s *Store) spliceOnce(f *file, off int64, n int, request func()) int {
	p, ok := openPipe()
	if !ok {
		return 0
	}
	f.hold()
	release := func() {
		p.close()
		f.drop()
	}
	var got int
	err := s.reads.run(operation{bytes: int64(n), refused: release, do: func() error {
		defer release()
		if request != nil {
			request()
		}
		spliced, err := unix.Splice(f.fd, &off, p[1], nil, n, 0) // the pipe is empty, so only the disk can block
		got = int(spliced)
		return err
	}})
	if err != nil {
		return 0
	}
	return got
}
