// Package pnfs encodes the parts of a pNFS file layout (RFC 8881 §13): the devices that
// list its data servers, and the file handle that a client presents to them.
package pnfs

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
)

// A Handle is the file handle in a layout. It proves to any data server that the layout
// was granted, so no server stores layouts.
type Handle struct {
	File   []byte // the ordinary handle
	Client uint64 // the client's id at the metadata server, which issued its stateids
	Write  bool   // the layout's iomode is RW
}

// The encoding: version (1 byte), Write (1), Client (8, big-endian), File, MAC (16).
const (
	handleVersion = 0xd5
	headerSize    = 1 + 1 + 8
	macSize       = 16
)

// IsHandle reports whether b claims to be the encoding of a Handle.
func IsHandle(b []byte) bool { return len(b) > headerSize+macSize && b[0] == handleVersion }

// Encode returns a handle that only the client with the given co_ownerid can use.
func (h Handle) Encode(key *[32]byte, owner string) []byte {
	b := []byte{handleVersion, 0}
	if h.Write {
		b[1] = 1
	}
	b = append(binary.BigEndian.AppendUint64(b, h.Client), h.File...)
	return append(b, mac(key, owner, b)...)
}

// ParseHandle decodes a handle that was issued to owner. The result refers to b.
func ParseHandle(key *[32]byte, owner string, b []byte) (Handle, bool) {
	if !IsHandle(b) {
		return Handle{}, false
	}
	body := b[:len(b)-macSize]
	if !hmac.Equal(mac(key, owner, body), b[len(body):]) {
		return Handle{}, false
	}
	return Handle{File: body[headerSize:], Client: binary.BigEndian.Uint64(body[2:]), Write: body[1] == 1}, true
}

func mac(key *[32]byte, owner string, body []byte) []byte {
	h := hmac.New(sha256.New, key[:])
	h.Write(binary.BigEndian.AppendUint32([]byte("layout"), uint32(len(body))))
	h.Write(body)
	h.Write([]byte(owner))
	return h.Sum(nil)[:macSize]
}
