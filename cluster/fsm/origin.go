package fsm

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/mutation"
)

// The limits of the results that are stored for origins.
const (
	MaxOps          = 1024    // operations of a request: Origin.Op is below it
	MaxStoredResult = 4 << 10 // bytes in a result that is stored for an origin
)

// An Origin identifies the operation of a client's request that a command belongs to. A command
// with an origin executes once, whichever writers send it and however often: its result is
// stored and returned for each repetition. A slot keeps only the results of its last request.
type Origin struct {
	Session [16]byte // zero: the command has no origin
	Slot    uint32
	Seq     uint32
	Sum     uint32 // checksum of the request; another Sum means another request
	Op      uint16 // number of the operation in its request
	Sub     uint16 // number of the command in its operation
	// Step numbers the commands of a Sub that needs several, each of which continues where the
	// previous one stopped. Only the last one's result is stored.
	Step uint32
	// Ordered means that Seq increases, modulo 2^32. An older Seq, or the same Seq with another
	// Sum, then fails with EREPLAY. Without Ordered, any other Seq or Sum is a new request.
	Ordered bool
}

// IsZero reports whether there is no origin.
func (o *Origin) IsZero() bool { return o.Session == [16]byte{} }

func appendOrigin(dst []byte, o *Origin) []byte {
	dst = append(dst, o.Session[:]...)
	dst = codec.AppendUvarint(dst, uint64(o.Slot))
	dst = codec.AppendUint32(dst, o.Seq)
	dst = codec.AppendUint32(dst, o.Sum)
	dst = codec.AppendUvarint(dst, uint64(o.Op))
	dst = codec.AppendUvarint(dst, uint64(o.Sub))
	dst = codec.AppendUvarint(dst, uint64(o.Step))
	return codec.AppendBool(dst, o.Ordered)
}

func decodeOrigin(d *codec.Dec, o *Origin) {
	copy(o.Session[:], d.Fixed(len(o.Session)))
	o.Slot = d.Uvarint32()
	o.Seq = d.Uint32()
	o.Sum = d.Uint32()
	o.Op = d.Uvarint16()
	o.Sub = d.Uvarint16()
	o.Step = d.Uvarint32()
	if o.Ordered = d.Bool(); o.Op >= MaxOps {
		d.Fail()
	}
}

// Origins names the requests that one command executes together; see Tx.ExecuteFor.
type Origins []Origin

// maxOrigins bounds Origins, and with it the results that one command stores.
const maxOrigins = 1024

// AppendTo appends the encoding of l to dst.
func (l Origins) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(l)))
	for i := range l {
		dst = appendOrigin(dst, &l[i])
	}
	return dst
}

// Decode reads what AppendTo has written for a list that is not empty.
func (l *Origins) Decode(d *codec.Dec) {
	n := d.Count(len(Origin{}.Session))
	if n == 0 || n > maxOrigins {
		d.Fail()
		return
	}
	*l = make(Origins, n)
	for i := range *l {
		decodeOrigin(d, &(*l)[i])
	}
}

// ExecuteFor makes the current command the execution of several requests. If it succeeds, its result is stored
// for each of them, as if each had sent the command. If it fails, no result is stored. ExecuteFor returns
// false if one of the requests must not execute, because it has done so before or its slot has moved on.
// The command must then fail.
func (tx *Tx) ExecuteFor(origins Origins) bool {
	if mutation.JoinedOnce.Broken() {
		return true
	}
	for i := range origins {
		if _, state, found := tx.loadSlot(&origins[i]); found || state == slotOlder {
			return false
		}
	}
	tx.joined = origins
	return true
}

// loadSlot reads the record of o's slot into tx.slotOld, and looks up o in it as findStored does.
func (tx *Tx) loadSlot(o *Origin) (s StoredResult, state slotState, found bool) {
	tx.slotKey = appendSlotKey(tx.slotKey[:0], &o.Session, o.Slot)
	record, ok := tx.Get(tx.slotOld[:0], tx.slotKey)
	tx.slotOld = record
	if !ok {
		return s, slotOther, false
	}
	return findStored(record, o)
}

// slotPrefix begins the key of a slot's record: session, slot.
const slotPrefix = 's'

func appendSlotKey(dst []byte, session *[16]byte, slot uint32) []byte {
	return codec.AppendUint32(append(append(dst, slotPrefix), session[:]...), slot)
}

// A slotHead begins a slot's record. The results of its request's commands
// follow it.
type slotHead struct {
	seq, sum uint32
}

const slotFormat = 1

func (h *slotHead) appendTo(dst []byte) []byte {
	dst = append(dst, slotFormat)
	return codec.AppendUint32(codec.AppendUint32(dst, h.seq), h.sum)
}

func decodeSlotHead(d *codec.Dec) (h slotHead, ok bool) {
	format := d.Uint8()
	h.seq, h.sum = d.Uint32(), d.Uint32()
	return h, d.Err() == nil && format == slotFormat
}

// A StoredResult is the result of an executed command, as stored for its origin.
type StoredResult struct {
	Kind   Kind
	Step   uint32
	Result []byte
}

// A slotEntry is a stored result, with its command's position in the request.
type slotEntry struct {
	StoredResult
	op, sub uint16
}

func appendSlotEntry(dst []byte, e *slotEntry) []byte {
	dst = codec.AppendUvarint(dst, uint64(e.op))
	dst = codec.AppendUvarint(dst, uint64(e.sub))
	dst = codec.AppendUvarint(dst, uint64(e.Step))
	dst = append(dst, byte(e.Kind))
	return codec.AppendBytes(dst, e.Result)
}

func decodeSlotEntry(d *codec.Dec) (e slotEntry, ok bool) {
	e.op, e.sub, e.Step = d.Uvarint16(), d.Uvarint16(), d.Uvarint32()
	e.Kind = Kind(d.Uint8())
	e.Result = d.Bytes(MaxStoredResult)
	return e, d.Err() == nil
}

// A slotState relates an origin to the record of its slot.
type slotState uint8

const (
	slotOther slotState = iota // the record belongs to an earlier request, or there is none
	slotSame                   // it belongs to this request
	slotOlder                  // it belongs to a later request, or to another one with the same Seq
)

// compare relates o to the record whose header is h.
func (h *slotHead) compare(o *Origin) slotState {
	switch {
	case h.seq == o.Seq && h.sum == o.Sum:
		return slotSame
	case !o.Ordered || int32(o.Seq-h.seq) > 0:
		return slotOther
	}
	return slotOlder
}

// findStored looks up o in the record of its slot. It finds a result only if the state is
// slotSame.
func findStored(record []byte, o *Origin) (s StoredResult, state slotState, found bool) {
	d := codec.NewDec(record)
	h, ok := decodeSlotHead(&d)
	if !ok {
		panic(fatalError{errCorruptRecord(appendSlotKey(nil, &o.Session, o.Slot))})
	}
	if state = h.compare(o); state != slotSame {
		return s, state, false
	}
	for d.Len() > 0 {
		e, ok := decodeSlotEntry(&d)
		if !ok {
			panic(fatalError{errCorruptRecord(appendSlotKey(nil, &o.Session, o.Slot))})
		}
		if e.op == o.Op && e.sub == o.Sub {
			return e.StoredResult, state, true
		}
	}
	return s, state, false
}

// LoadResult returns the stored result of the last command with o's Op and Sub, whatever its
// Step, or false if none was executed. If the slot has executed a later request, the result is
// EREPLAY and the Kind is 0.
func LoadResult(r Reader, o *Origin) (s StoredResult, ok bool) {
	var key [1 + 16 + 4]byte
	record, ok := r.Get(nil, appendSlotKey(key[:0], &o.Session, o.Slot))
	if !ok {
		return s, false
	}
	s, state, found := findStored(record, o)
	if state == slotOlder {
		return StoredResult{Result: Result(cluster.EREPLAY)}, true
	}
	return s, found
}

// LoadSlot returns the Seq and Sum of the last request that was executed in a slot.
func LoadSlot(r Reader, session [16]byte, slot uint32) (seq, sum uint32, ok bool) {
	record, _ := r.Get(nil, appendSlotKey(nil, &session, slot))
	d := codec.NewDec(record)
	h, ok := decodeSlotHead(&d)
	return h.seq, h.sum, ok
}

// Results calls visit for each stored result of the sessions whose ids start with prefix.
// A result is valid only during the call.
func Results(r Reader, prefix []byte, visit func(StoredResult)) {
	lower := append([]byte{slotPrefix}, prefix...)
	r.Ascend(lower, codec.AppendUpper(nil, lower), func(_, record []byte) bool {
		d := codec.NewDec(record)
		_, ok := decodeSlotHead(&d)
		for ok && d.Len() > 0 {
			var e slotEntry
			if e, ok = decodeSlotEntry(&d); ok {
				visit(e.StoredResult)
			}
		}
		return true
	})
}
