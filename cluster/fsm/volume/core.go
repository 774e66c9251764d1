package volume

import (
	"encoding/binary"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A handler runs one kind of command.
type handler struct {
	// apply appends the encoded result to dst, which begins with space for the Errno. It returns that
	// with OK or an error, which may also have a result. The engine rolls back the writes of a command that fails.
	apply   func(tx *fsm.Tx, env *fsm.Envelope, body, dst []byte) ([]byte, cluster.Errno)
	feature fsm.Feature // what a cluster needs to propose the command
}

// needs returns h for a command that the previous release cannot apply.
func (h handler) needs(f fsm.Feature) handler {
	h.feature = f
	return h
}

// A decoder is a command that reads itself from d.
type decoder[C any] interface {
	*C
	decode(d *codec.Dec)
}

// command makes a handler of a function that gets the decoded command. A body
// that cannot be decoded is refused with EINVAL.
func command[C any, P decoder[C]](apply func(tx *fsm.Tx, env *fsm.Envelope, c P, dst []byte) ([]byte, cluster.Errno)) handler {
	return handler{apply: func(tx *fsm.Tx, env *fsm.Envelope, body, dst []byte) ([]byte, cluster.Errno) {
		c := P(new(C))
		d := codec.NewDec(body)
		c.decode(&d)
		if !tx.Decoded(&d) {
			return dst, cluster.EINVAL
		}
		return apply(tx, env, c, dst)
	}}
}

// decodeBody decodes the body of a command for a column of the table. The result is incomplete
// if the body is malformed, which does no harm, because the handler then refuses the command.
func decodeBody[C any, P decoder[C]](body []byte) P {
	c := P(new(C))
	d := codec.NewDec(body)
	c.decode(&d)
	return c
}

// core implements fsm.Core.
type core struct{}

// New returns the core of a volume's state machine.
func New() fsm.Core { return core{} }

// CachedRanges implements fsm.RangeCacher: an inode's entries, extents, states and parents, and
// the old versions of 256 consecutive inodes.
func (core) CachedRanges() []byte {
	return []byte{prefixDirent, prefixExtent, prefixState, prefixParent, prefixHistory}
}

// Feature implements fsm.FeatureLister.
func (core) Feature(kind fsm.Kind) fsm.Feature { return commands[kind].handler.feature }

// Apply runs one command.
func (core) Apply(tx *fsm.Tx, _ uint64, env *fsm.Envelope, body []byte) []byte {
	dst := tx.Result(cluster.OK)
	h := commands[env.Kind].handler.apply
	if h == nil {
		return tx.UnknownKind()
	}
	out, errno := h(tx, env, body, dst)
	if refusal := tx.Refusal(); refusal != cluster.OK {
		out, errno = dst, refusal
	}
	binary.BigEndian.PutUint16(out, uint16(errno))
	return out
}
