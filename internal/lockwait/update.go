package lockwait

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
)

// Broadcast delivers a message to Table.Receive on the other nodes. It returns when they
// have applied it, or after a short timeout.
type Broadcast func(ctx context.Context, message []byte)

// MaxMessage is the size limit of a message, in bytes.
const MaxMessage = 1 << 20

// An update is the replicated part of an entry. Both times are from the hybrid clock.
type update struct {
	Waiter
	status  status
	arrival cluster.Time // orders a file's waiters
	version cluster.Time // orders a waiter's updates
}

// A message is a sequence of big-endian headers, each followed by its callback.
type header struct {
	Server           Server
	File             wireFile
	Client           uint64
	Owner            [16]byte
	Start, End       uint64
	Exclusive        bool
	Status           status
	Arrival, Version cluster.Time
	CallbackLen      uint16
}

func encode(updates []update) (messages [][]byte) {
	for _, u := range updates {
		record, _ := binary.Append(nil, binary.BigEndian, header{ // cannot fail: the size is fixed
			u.Server,
			wireFile{u.File.Volume, u.File.Ino, u.File.Gen},
			u.Client, u.Owner, u.Start, u.End, u.Exclusive,
			u.status, u.arrival, u.version, uint16(len(u.Callback)),
		})
		record = append(record, u.Callback...)
		if last := len(messages) - 1; last >= 0 && len(messages[last])+len(record) <= MaxMessage {
			messages[last] = append(messages[last], record...)
		} else {
			messages = append(messages, record)
		}
	}
	return messages
}

func decode(message []byte) (updates []update, err error) {
	for len(message) > 0 {
		var h header
		n, err := binary.Decode(message, binary.BigEndian, &h)
		end := n + int(h.CallbackLen)
		if err != nil || end > len(message) || h.Start > h.End || h.Status < active || h.Status > probed {
			return nil, fmt.Errorf("lock waiter update %d is truncated or malformed: %w", len(updates), cluster.EINVAL)
		}
		file := File{Volume: h.File.Volume, Ino: h.File.Ino, Gen: h.File.Gen}
		w := Waiter{h.Server, string(message[n:end]), file, h.Client, h.Owner, h.Start, h.End, h.Exclusive}
		updates = append(updates, update{w, h.Status, h.Arrival, h.Version})
		message = message[end:]
	}
	return updates, nil
}

// Receive applies a message from another node. A malformed one changes nothing.
func (t *Table) Receive(message []byte) error {
	updates, err := decode(message)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, u := range updates {
		t.apply(u)
	}
	return err
}

// Snapshot returns messages with all waiters, for a node that may have missed updates.
func (t *Table) Snapshot() [][]byte {
	var updates []update
	t.mu.Lock()
	for _, list := range t.files {
		for _, e := range list {
			updates = append(updates, e.update)
		}
	}
	t.mu.Unlock()
	return encode(updates)
}

// change runs fn under t.mu, and then broadcasts the updates that it returns.
func (t *Table) change(ctx context.Context, fn func() []update) {
	t.mu.Lock()
	updates := fn()
	t.mu.Unlock()
	if t.broadcast != nil {
		for _, m := range encode(updates) {
			t.broadcast(ctx, m)
		}
	}
}

// A wireFile is the File in a header, which is always live.
type wireFile struct {
	Volume cluster.VolumeID
	Ino    cluster.Ino
	Gen    uint32
}
