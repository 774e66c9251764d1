// Package pnfs encodes the parts of a pNFS file layout (RFC 8881 §13): the devices that
// list its data servers, and the file handle that a client presents to them.
package pnfs

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
)

// A Handle is the file handle in a layout. It proves to any data server that the layout
// was granted.
type Handle struct {
	File   []byte // the ordinary handle
	Client uint64 // the client's id at the metadata server, which issued its stateids
	// Generation is that of the vfs.WriteLayout, or 0 if the layout only permits reading.
	Generation uint64
}

// The encoding: version (1 byte), flags (1), Client (8, big-endian), Generation (8, only
// with hasGeneration), File, MAC (16).
const (
	handleVersion = 0xd5
	hasGeneration = 2 // 1 marked the unfenced write layouts of feature level 4
	headerSize    = 1 + 1 + 8
	macSize       = 16
)

// IsHandle reports whether b claims to be the encoding of a Handle.
func IsHandle(b []byte) bool { return len(b) > headerSize+macSize && b[0] == handleVersion }

// Encode returns a handle that only the client with the given co_ownerid can use.
func (h Handle) Encode(key *[32]byte, owner string) []byte {
	b := binary.BigEndian.AppendUint64([]byte{handleVersion, 0}, h.Client)
	if h.Generation != 0 {
		b[1] = hasGeneration
		b = binary.BigEndian.AppendUint64(b, h.Generation)
	}
	b = append(b, h.File...)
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
	h := Handle{File: body[headerSize:], Client: binary.BigEndian.Uint64(body[2:])}
	if body[1] == hasGeneration && len(h.File) > 8 {
		h.Generation, h.File = binary.BigEndian.Uint64(h.File), h.File[8:]
	}
	return h, true
}

func mac(key *[32]byte, owner string, body []byte) []byte {
	h := hmac.New(sha256.New, key[:])
	h.Write(binary.BigEndian.AppendUint32([]byte("layout"), uint32(len(body))))
	h.Write(body)
	h.Write([]byte(owner))
	return h.Sum(nil)[:macSize]
}
