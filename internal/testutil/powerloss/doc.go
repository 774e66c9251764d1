// Package powerloss simulates what a power cut does to a directory of the real file system.
//
// It watches the calls of fsync(2) and fdatasync(2) in the whole process, with
// seccomp_unotify(2). The code under test therefore needs no seam, and a sync counts only if it
// reaches the kernel, from whichever library. A sync of a file makes its contents durable, and a
// sync of a directory its names. Nothing else does, not even O_SYNC. It cannot watch io_uring, so it
// forbids that, as containers do. This needs Linux 5.7.
//
// A filter cannot be removed, children inherit it, and only one can have a supervisor. A
// process that starts a child which uses this package must call Suspend first.
package powerloss
