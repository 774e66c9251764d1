// Package nfsprobe asks an NFS port which server is behind it.
//
// The call is the NULL procedure of NFS, which needs no export, privileged port, TLS or Kerberos. Its
// AUTH_NONE credential has a body, which RFC 5531 §10.1 leaves undefined, and by which a Hawser
// server recognizes it. The server puts its name in the body of the reply's verifier. Other
// servers send an ordinary reply.
package nfsprobe

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
)

const (
	lastFragment = 1 << 31
	idEnd        = 8 // of the record mark and the transaction id
	maxName      = 400
	replyHeader  = 24 // up to the body of the verifier
	credential   = "hawser probe"
)

// CallSize is the size of the call, with its record mark.
const CallSize = 44 + len(credential)

// callTail is the call after its transaction id: CALL, RPC version 2, NFS version 4, NULL, the
// credential and an empty verifier.
var callTail = slices.Concat(words(0, 2, 100003, 4, 0, 0, uint32(len(credential))), []byte(credential), words(0, 0))

func words(values ...uint32) (b []byte) {
	for _, v := range values {
		b = binary.BigEndian.AppendUint32(b, v)
	}
	return b
}

// IsCall reports whether the first CallSize bytes of a connection are the call.
func IsCall(b []byte) bool {
	return len(b) == CallSize && binary.BigEndian.Uint32(b) == uint32(lastFragment|(CallSize-4)) && bytes.Equal(b[idEnd:], callTail)
}

// Reply returns the reply to a call, with its record mark. The name must have at most 400 bytes.
func Reply(call []byte, name string) []byte {
	padding := make([]byte, -len(name)&3)
	body := slices.Concat(call[4:idEnd], words(1, 0, 0, uint32(len(name))), []byte(name), padding, words(0))
	return append(words(lastFragment|uint32(len(body))), body...)
}

// ErrNotRPC means that a program has answered with something other than a reply to the call.
var ErrNotRPC = errors.New("the answer is not an RPC reply")

// Call makes the call on a new connection, and returns the server's name. That is empty if the server
// replies without one, or rejects the call. The caller sets the deadline and closes the connection.
func Call(conn net.Conn) (name string, err error) {
	id := rand.Uint32()
	if _, err := conn.Write(append(words(uint32(lastFragment|(CallSize-4)), id), callTail...)); err != nil {
		return "", err
	}
	reply := make([]byte, replyHeader+maxName)
	if _, err := io.ReadFull(conn, reply[:idEnd]); err != nil {
		return "", err
	}
	if binary.BigEndian.Uint32(reply[4:]) != id {
		return "", ErrNotRPC
	}
	if _, err := io.ReadFull(conn, reply[idEnd:replyHeader]); err != nil {
		return "", err
	}
	size := binary.BigEndian.Uint32(reply[replyHeader-4:])
	accepted := bytes.Equal(reply[idEnd:replyHeader-4], words(1, 0, 0))
	if !accepted || size > maxName {
		return "", nil
	}
	body := reply[replyHeader:][:size]
	if _, err := io.ReadFull(conn, body); err != nil {
		return "", err
	}
	return string(body), nil
}
