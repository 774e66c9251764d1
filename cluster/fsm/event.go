package fsm

import "slices"

// An Event reports a change of the state to the machine's listeners. Events are not stored.
// The engine's events are declared in this package, and those of a Core in its own.
type Event interface {
	// IsEvent marks a type as an event. It does nothing.
	IsEvent()
}

// A Restored event reports that the whole state was replaced, so anything cached from it is
// stale.
type Restored struct{}

func (Restored) IsEvent()     {}
func (Marked) IsEvent()       {}
func (WriterOpened) IsEvent() {}
func (WriterFenced) IsEvent() {}
func (refusal) IsEvent()      {}

// Publish delivers an event to the machine's listeners once the batch is readable, unless the
// command fails.
func (tx *Tx) Publish(e Event) { tx.events = append(tx.events, e) }

// A Listener receives the events of a batch, of which there is at least one, and the batch's
// last index. It runs in the apply goroutine, and must neither block nor keep the slice.
type Listener func(index uint64, events []Event)

// Listen registers fn to be called for each batch once that is readable, and with a Restored
// event after Restore. Entries that are replayed after a restart publish their events again.
func (m *Machine) Listen(fn Listener) (cancel func()) {
	m.listenMu.Lock()
	defer m.listenMu.Unlock()
	list := append(slices.Clone(*m.listeners.Load()), &fn)
	m.listeners.Store(&list)
	return func() {
		m.listenMu.Lock()
		defer m.listenMu.Unlock()
		list := slices.DeleteFunc(slices.Clone(*m.listeners.Load()), func(l *Listener) bool { return l == &fn })
		m.listeners.Store(&list)
	}
}

func (m *Machine) notify(index uint64, events []Event) {
	if len(events) == 0 {
		return
	}
	for _, fn := range *m.listeners.Load() {
		(*fn)(index, events)
	}
}
