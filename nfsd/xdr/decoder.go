package xdr

import (
	"encoding/binary"
	"errors"
)

// The errors of a Decoder.
var (
	ErrShort = errors.New("xdr: unexpected end of data")
	ErrLong  = errors.New("xdr: length exceeds the limit")
	ErrBool  = errors.New("xdr: a bool is neither 0 nor 1")
)

// A Decoder reads XDR values from a byte slice. Its error is sticky: after a bad value, all
// further values are zero and nothing more is consumed, so the caller need check Err only once.
//
// The zero Decoder has no input.
type Decoder struct {
	b   []byte
	off int
	err error
}

// NewDecoder returns a Decoder that reads b.
func NewDecoder(b []byte) *Decoder { return &Decoder{b: b} }

// Init resets d to read b.
func (d *Decoder) Init(b []byte) { *d = Decoder{b: b} }

// Err returns the first error, or nil.
func (d *Decoder) Err() error { return d.err }

// Fail makes err the sticky error if there is none yet.
func (d *Decoder) Fail(err error) {
	if d.err == nil {
		d.err = err
	}
}

// Remaining returns the number of bytes not consumed.
func (d *Decoder) Remaining() int { return len(d.b) - d.off }

// Offset returns the number of bytes consumed.
func (d *Decoder) Offset() int { return d.off }

// Between returns the bytes between two offsets, which alias the input.
func (d *Decoder) Between(from, to int) []byte { return d.b[from:to:to] }

// take consumes n bytes, or returns nil.
func (d *Decoder) take(n int) []byte {
	if d.err != nil {
		return nil
	}
	if n > len(d.b)-d.off {
		d.err = ErrShort
		return nil
	}
	p := d.b[d.off : d.off+n : d.off+n]
	d.off += n
	return p
}

// Uint32 decodes an unsigned int, an enum or a length.
func (d *Decoder) Uint32() uint32 {
	if d.err != nil || len(d.b)-d.off < 4 { // avoids take, so that Uint32 can be inlined
		d.Fail(ErrShort)
		return 0
	}
	d.off += 4
	return binary.BigEndian.Uint32(d.b[d.off-4:])
}

// Uint64 decodes an unsigned hyper.
func (d *Decoder) Uint64() uint64 {
	if d.err != nil || len(d.b)-d.off < 8 {
		d.Fail(ErrShort)
		return 0
	}
	d.off += 8
	return binary.BigEndian.Uint64(d.b[d.off-8:])
}

// Int32 decodes an int.
func (d *Decoder) Int32() int32 { return int32(d.Uint32()) }

// Int64 decodes a hyper.
func (d *Decoder) Int64() int64 { return int64(d.Uint64()) }

// Bool decodes a bool. Any value other than 0 or 1 fails with ErrBool (RFC 4506 §4.4).
func (d *Decoder) Bool() bool {
	v := d.Uint32()
	if v > 1 {
		d.Fail(ErrBool)
		return false
	}
	return v == 1
}

// Length decodes a length. It fails with ErrLong if that exceeds max.
func (d *Decoder) Length(max int) int {
	n := d.Uint32()
	if uint64(n) > uint64(max) {
		d.Fail(ErrLong)
		return 0
	}
	return int(n)
}

// Count decodes the length of an array whose elements take at least size (> 0) bytes each. It
// fails with ErrLong if the length exceeds max, and with ErrShort if the remaining input is too
// short, so it is safe to allocate that many elements.
func (d *Decoder) Count(max, size int) int {
	n := d.Length(max)
	if n > d.Remaining()/size {
		d.Fail(ErrShort)
		return 0
	}
	return n
}

// Opaque decodes variable-length opaque data of at most max bytes. The result aliases the input,
// and is nil after an error.
func (d *Decoder) Opaque(max int) []byte {
	return d.FixedOpaque(d.Length(max))
}

// FixedOpaque decodes n bytes and their padding. The result aliases the input, and is nil after
// an error.
func (d *Decoder) FixedOpaque(n int) []byte {
	p := d.take(n + padding(n))
	if p == nil {
		return nil
	}
	return p[:n:n]
}

// String decodes a string of at most max bytes.
func (d *Decoder) String(max int) string { return string(d.Opaque(max)) }

// Skip consumes n bytes.
func (d *Decoder) Skip(n int) { d.take(n) }
