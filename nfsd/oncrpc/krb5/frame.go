package krb5

import (
	"bytes"
	"encoding/binary"

	"github.com/hawserfs/hawser/nfsd/oncrpc/gss"
)

// The types of context establishment tokens (RFC 4121 §4.1).
const (
	kindAPReq = 0x0100
	kindAPRep = 0x0200
)

// mechanism is the DER-encoded OID at the start of a frame.
var mechanism = append([]byte{0x06, byte(len(gss.OIDKerberos))}, gss.OIDKerberos...)

// unframe strips the framing from a context establishment token (RFC 2743 §3.1), and returns its
// type and contents.
func unframe(b []byte) (kind uint16, inner []byte, ok bool) {
	if len(b) < 2 || b[0] != 0x60 {
		return 0, nil, false
	}
	n, b := int(b[1]), b[2:]
	if n >= 0x80 {
		k := n - 0x80
		if k == 0 || k > 3 || len(b) < k {
			return 0, nil, false
		}
		n = 0
		for _, c := range b[:k] {
			n = n<<8 | int(c)
		}
		b = b[k:]
	}
	if n != len(b) || !bytes.HasPrefix(b, mechanism) || len(b) < len(mechanism)+2 {
		return 0, nil, false
	}
	b = b[len(mechanism):]
	return binary.BigEndian.Uint16(b), b[2:], true
}

// frame is the inverse of unframe.
func frame(kind uint16, inner []byte) []byte {
	n := len(mechanism) + 2 + len(inner)
	b := make([]byte, 0, n+5)
	b = append(b, 0x60)
	switch {
	case n < 0x80:
		b = append(b, byte(n))
	case n < 0x100:
		b = append(b, 0x81, byte(n))
	case n < 0x10000:
		b = append(b, 0x82, byte(n>>8), byte(n))
	default:
		b = append(b, 0x83, byte(n>>16), byte(n>>8), byte(n))
	}
	b = append(b, mechanism...)
	b = binary.BigEndian.AppendUint16(b, kind)
	return append(b, inner...)
}
