package client

import (
	"fmt"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// An FH is a file handle.
type FH []byte

// A Stateid is a stateid4. The zero Stateid is the anonymous one.
type Stateid struct {
	Seqid uint32
	Other [proto.OtherSize]byte
}

// CurrentStateid stands for the stateid that an earlier operation of the compound has set (RFC
// 8881 §16.2.3.1.2).
var CurrentStateid = Stateid{Seqid: 1}

// A Compound is a request under construction. Its methods append operations
// (without SEQUENCE, which Do adds). It can be sent several times.
type Compound struct {
	enc   xdr.Encoder
	ops   []proto.Op
	cache bool // sa_cachethis
	// sequenced is set if an operation carries an NFSv4.0 owner's sequence id, so the compound
	// cannot be resent as a new request.
	sequenced bool
	// The initial buffers of enc and ops, which most compounds fit.
	room    [256]byte
	opsRoom [6]proto.Op
}

// NewCompound returns an empty Compound.
func NewCompound() *Compound {
	c := &Compound{}
	c.enc.Init(c.room[:0])
	c.ops = c.opsRoom[:0]
	return c
}

// Op appends an operation and returns the encoder for its arguments.
func (c *Compound) Op(op proto.Op) *xdr.Encoder {
	c.ops = append(c.ops, op)
	c.enc.Uint32(uint32(op))
	return &c.enc
}

// Cached sets whether the server is asked to cache the reply for a retry. Operations that make
// changes, except WRITE, set it themselves.
func (c *Compound) Cached(cache bool) *Compound {
	c.cache = cache
	return c
}

// Len returns the number of operations.
func (c *Compound) Len() int { return len(c.ops) }

// keepInline is the size in bytes from which parts of a request are sent by reference.
const keepInline = 4 << 10

// appendTo appends the compound. If sequence is not nil, it encodes a first operation.
func (c *Compound) appendTo(e *xdr.Encoder, minor uint32, sequence func(*xdr.Encoder)) {
	e.String("")
	e.Uint32(minor)
	n := c.Len()
	if sequence != nil {
		n++
	}
	e.Uint32(uint32(n))
	if sequence != nil {
		sequence(e)
	}
	var room [4][]byte
	for _, s := range c.enc.AppendSegments(room[:0]) {
		if len(s) < keepInline {
			e.Raw(s)
		} else {
			e.Ref(s, nil)
		}
	}
}

// An OpError is an operation that did not succeed.
type OpError struct {
	Op     proto.Op
	Status proto.Status
}

// Error names the operation and its status.
func (e *OpError) Error() string { return fmt.Sprintf("nfs: %v: %v", e.Op, e.Status) }

// Unwrap returns the status, for errors.Is.
func (e *OpError) Unwrap() error { return e.Status }

// Results holds the results of a compound, which are read in order.
type Results struct {
	Status proto.Status // of the compound: that of the last operation executed
	N      int          // the number of results, excluding SEQUENCE

	reply *oncrpc.Reply
	taken int
}

// parse decodes the header of a COMPOUND's reply.
func parse(reply *oncrpc.Reply) (*Results, error) {
	d := &reply.Results
	r := &Results{reply: reply, Status: proto.Status(d.Uint32())}
	_ = d.String(proto.OpaqueLimit)
	r.N = d.Count(1<<16, 8)
	if err := d.Err(); err != nil {
		reply.Release()
		return nil, fmt.Errorf("nfs: malformed reply: %w", err)
	}
	return r, nil
}

// Next reads the status of the next result, which must be op's, and returns a decoder positioned
// at the rest. If the compound ended earlier, the error wraps its status.
func (r *Results) Next(op proto.Op) (*xdr.Decoder, proto.Status, error) {
	d := &r.reply.Results
	if r.taken == r.N {
		return nil, 0, fmt.Errorf("nfs: no result for %v: the compound ended with %w", op, r.Status)
	}
	r.taken++
	got, status := proto.Op(d.Uint32()), proto.Status(d.Uint32())
	if d.Err() != nil {
		return nil, 0, fmt.Errorf("nfs: malformed reply at %v: %w", op, d.Err())
	}
	if got != op {
		return nil, 0, fmt.Errorf("nfs: malformed reply: got a result for %v, want %v", got, op)
	}
	return d, status, nil
}

// OK reads the next results, which must be successful results of ops, and returns a decoder
// positioned at the body of the last. The others must have no body. A failed operation yields an
// *OpError.
func (r *Results) OK(ops ...proto.Op) (*xdr.Decoder, error) {
	var d *xdr.Decoder
	for _, op := range ops {
		var status proto.Status
		var err error
		if d, status, err = r.Next(op); err != nil {
			return nil, err
		}
		if status != proto.OK {
			return nil, &OpError{Op: op, Status: status}
		}
	}
	return d, nil
}

// Err returns the status of the compound's failed operation, or nil if all succeeded.
func (r *Results) Err() error {
	if r.Status == proto.OK {
		return nil
	}
	return r.Status
}

// Release frees the results, and invalidates everything that aliases them.
func (r *Results) Release() {
	if r != nil && r.reply != nil {
		r.reply.Release()
	}
}

// consume hands the results to get, checks that it decoded them without error, and releases them.
func (r *Results) consume(get func(*Results) error) error {
	defer r.Release()
	if err := get(r); err != nil {
		return err
	}
	if err := r.reply.Results.Err(); err != nil {
		return fmt.Errorf("nfs: malformed results: %w", err)
	}
	return nil
}

// handleAndAttrs reads the results of GETFH and GETATTR.
func (r *Results) handleAndAttrs(fh *FH, a *Attrs) error {
	d, err := r.OK(proto.OpGetfh)
	if err != nil {
		return err
	}
	*fh = getFH(d)
	if d, err = r.OK(proto.OpGetattr); err != nil {
		return err
	}
	return getAttrs(d, a)
}
