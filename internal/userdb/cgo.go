//go:build cgo && !osusergo

package userdb

// linkedNSS reports whether os/user calls the C library.
const linkedNSS = true
