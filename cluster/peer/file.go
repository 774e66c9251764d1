package peer

import (
	"net"

	"golang.org/x/sys/unix"
)

// A FileRange is a part of a file that is sent with sendfile where possible, without a copy in
// this process. The receiver gets the file's contents at the time of sending, and zeros for any
// part that cannot be read.
type FileRange struct {
	FD  int   // open until Reply.Done is called
	Off int64 // in the file, bytes
	Len int   // bytes; 0: nothing
}

// writeFile writes a part of a file.
func (w *frameWriter) writeFile(r FileRange) error {
	conn, ok := w.conn.(*net.TCPConn)
	if !ok { // TLS or a simulated network
		return w.copyFile(r)
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	for r.Len > 0 {
		sent, fault := 0, error(nil)
		err := raw.Write(func(fd uintptr) bool {
			sent, fault = unix.Sendfile(int(fd), r.FD, &r.Off, min(r.Len, writeBatch))
			return fault != unix.EAGAIN
		})
		if err != nil {
			return err
		}
		if fault == unix.EINTR {
			continue
		}
		if fault != nil || sent <= 0 {
			// Either the file or the connection has failed. Copying tells them apart.
			return w.copyFile(r)
		}
		r.Len -= sent
		w.sent.Add(int64(sent))
	}
	return nil
}

// copyFile is like writeFile, but copies through a buffer.
func (w *frameWriter) copyFile(r FileRange) error {
	buf := newBuffer(min(r.Len, writeBatch))
	defer buf.Release()
	for r.Len > 0 {
		b := buf.b[:min(r.Len, writeBatch)]
		n, err := unix.Pread(r.FD, b, r.Off)
		if err == unix.EINTR {
			continue
		}
		if n = max(n, 0); err != nil || n == 0 {
			clear(b) // the receiver's checksums detect this
			n = len(b)
		}
		if _, err := w.conn.Write(b[:n]); err != nil {
			return err
		}
		r.Off, r.Len = r.Off+int64(n), r.Len-n
		w.sent.Add(int64(n))
	}
	return nil
}
