package gss

import (
	"encoding/binary"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// maxMIC bounds the checksum of a body, in bytes.
const maxMIC = 256

// open returns the arguments in a call's body. It returns false if the body does not match the
// credential's service or fails verification (RFC 2203 §5.3.2).
func (e *entry) open(c *credential, body []byte) ([]byte, bool) {
	if c.service == oncrpc.GSSNone {
		return body, true
	}
	var d xdr.Decoder
	d.Init(body)
	plain := d.Opaque(len(body))
	if c.service == oncrpc.GSSIntegrity {
		mic := d.Opaque(maxMIC)
		if d.Err() != nil || d.Remaining() != 0 || e.ctx.VerifyMIC(mic, plain) != nil {
			return nil, false
		}
	} else {
		if d.Err() != nil || d.Remaining() != 0 {
			return nil, false
		}
		var err error
		if plain, err = e.ctx.Unwrap(plain); err != nil {
			return nil, false
		}
	}
	if len(plain) < 4 || binary.BigEndian.Uint32(plain) != c.seq {
		return nil, false
	}
	return plain[4:], true
}

// An integrity seals results as rpc_gss_integ_data (RFC 2203 §5.3.2.2), without copying them.
type integrity struct {
	ctx Context
	seq uint32
}

// Lead implements oncrpc.Sealer: the length of databody_integ, and seq_num.
func (*integrity) Lead() int { return 8 }

// Seal implements oncrpc.Sealer.
func (i *integrity) Seal(e *xdr.Encoder) error {
	prefix := e.Prefix()
	lead := prefix[len(prefix)-8:]
	binary.BigEndian.PutUint32(lead, uint32(4+e.Len()))
	binary.BigEndian.PutUint32(lead[4:], i.seq)
	parts := e.Segments()
	parts[0] = parts[0][len(prefix)-4:] // the first segment always starts with the prefix
	mic, err := i.ctx.MIC(parts...)
	if err != nil {
		return err
	}
	e.Opaque(mic)
	return nil
}

// A privacy seals results as rpc_gss_priv_data (RFC 2203 §5.3.2.3).
type privacy struct {
	ctx Context
	seq uint32
}

// Lead implements oncrpc.Sealer.
func (*privacy) Lead() int { return 0 }

// Seal implements oncrpc.Sealer.
func (p *privacy) Seal(e *xdr.Encoder) error {
	skip := len(e.Prefix()) - 4
	plain := e.AppendTo(make([]byte, 0, len(e.Prefix())+e.Len()))[skip:]
	binary.BigEndian.PutUint32(plain, p.seq)
	token, err := p.ctx.Wrap(plain)
	if err != nil {
		return err
	}
	e.Truncate(0)
	e.Opaque(token)
	return nil
}
