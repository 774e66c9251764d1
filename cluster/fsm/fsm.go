package fsm

import "github.com/hawserfs/hawser/cluster"

// A Kind says what a command does. Kinds below FirstCoreKind are the engine's.
// Numbers are stored in logs and are never reused.
type Kind uint8

// The engine's own commands. They carry no writer and may be applied twice.
const (
	KindOpenWriter   Kind = 1  // creates a writer and fences the node's earlier ones
	KindFenceWriter  Kind = 2  // fences a writer
	KindDropSessions Kind = 3  // deletes the results stored for sessions
	KindMark         Kind = 4  // marks an index at which replicas are compared
	KindSkipWriters  Kind = 15 // advances the id of the next writer
	FirstCoreKind    Kind = 16
)

// CommandVersion is the newest command format that this program knows. A
// command with a higher version is unknown: see Options.OnUnknown.
// Version 2 has an Origin; commands without one are written as version 1.
const CommandVersion = 2

// An Envelope is the header of every command.
type Envelope struct {
	Version uint8
	Kind    Kind
	// Writer, Lane and Seq make the command execute exactly once. A lane has one command in
	// flight at a time, whose Seq is one above the last. Repeating a Seq returns the first
	// result. Commands of writer 0 are not deduplicated.
	Writer cluster.WriterID
	Lane   uint16
	Seq    uint64
	// LowWater is the writer's low-water mark: each of its blobs with a lower counter is either
	// committed or permanently abandoned.
	LowWater uint32
	// Time is when the proposer made the command.
	Time cluster.Time
	// Origin, unless it is zero, identifies the client's request. It makes the command execute
	// exactly once even if another writer has already sent it.
	Origin Origin
}

// A Body is a command without its envelope.
type Body interface {
	Kind() Kind
	// AppendTo appends the body's encoding to dst.
	AppendTo(dst []byte) []byte
}

// A Writer is one incarnation of a front-end in this group.
type Writer struct {
	ID       cluster.WriterID
	Node     cluster.NodeID
	Nonce    uint64 // chosen by the front-end, so that OpenWriter may be repeated
	Fenced   bool
	LowWater uint32
	Opened   cluster.Time
	FencedAt cluster.Time // 0 if it is not fenced, or its record is in format 1
	Retired  bool         // see FenceWriter.Retired
}

// A Reader reads a state machine's keys. A Tx also sees the writes of its batch so far, whereas
// a Machine's reader sees only the applied state.
type Reader interface {
	// Get appends the value of key to dst, and reports whether there is one.
	Get(dst, key []byte) (value []byte, ok bool)
	// Ascend calls fn for each key in [lower, upper) in order until it returns
	// false. key and value are valid during the call only.
	Ascend(lower, upper []byte, fn func(key, value []byte) bool)
}

// A Core defines the commands of a state machine.
type Core interface {
	// Apply runs the command at a log index in tx and returns its result, whose first two bytes
	// are a big-endian Errno. If that is not OK, the engine rolls back the command's writes. The
	// engine owns the result.
	Apply(tx *Tx, index uint64, env *Envelope, body []byte) (result []byte)
}
