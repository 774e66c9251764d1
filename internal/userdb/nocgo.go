//go:build !cgo || osusergo

package userdb

const linkedNSS = false
