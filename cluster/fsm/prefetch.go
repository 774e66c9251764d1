package fsm

import "runtime"

// One goroutine applies a machine's commands, so each record that it must look up in Pebble, or
// even read from the disk, delays all later commands. Other goroutines therefore read those
// records into the record cache while the commands are being replicated. The cache always equals
// the database, so this changes what a command costs, never what it does.

// A Prefetcher is a Core that can tell which records its commands will read.
type Prefetcher interface {
	// Prefetch reads from r what the command is likely to read when it is applied. Calls run
	// concurrently with each other and with Apply, and r may lack any earlier command.
	Prefetch(r Reader, kind Kind, body []byte)
}

// Prefetch starts to read the records that commands will need, and does not wait for that. It
// does nothing if as many batches are in progress as there are CPUs. The caller must not modify
// the commands.
func (m *Machine) Prefetch(commands [][]byte) {
	core, ok := m.opts.Core.(Prefetcher)
	if !ok || int(m.prefetching.Load()) >= runtime.GOMAXPROCS(0) {
		return
	}
	s := m.acquire() // Close waits for its release
	if s == nil {
		return
	}
	m.prefetching.Add(1)
	go func() {
		defer s.release()
		defer m.prefetching.Add(-1)
		for _, cmd := range commands {
			m.prefetchOne(core, cmd)
		}
	}()
}

func (m *Machine) prefetchOne(core Prefetcher, cmd []byte) {
	// A damaged record causes a panic. Apply reads the same record, and handles that.
	defer func() { _ = recover() }()
	env, body, err := ParseCommand(cmd)
	if err == nil {
		core.Prefetch(m.Reader(), env.Kind, body)
	}
}
