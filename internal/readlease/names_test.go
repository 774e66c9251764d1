package readlease

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	_ "github.com/hawserfs/hawser/internal/testutil/fixedseed"
)

// A directory maps names to keys. It stands for the state of a replica.
type directory map[string]uint64

func (d directory) resolve(n Name) (uint64, bool) { return d[n.Text], true }

// A nameCommand creates the name to, or renames from to it. An empty to is a removal.
type nameCommand struct {
	from, to string
	unscoped bool
}

// apply runs the command at an index, and returns the existing keys that it affects.
func (c nameCommand) apply(d directory, index uint64) (affected []uint64) {
	if c.from == "" {
		if d[c.to] == 0 {
			d[c.to] = index
		}
		return nil
	}
	key := d[c.from]
	if key == 0 {
		return nil
	}
	affected = []uint64{key, d[c.to]}
	delete(d, c.from)
	if c.to != "" {
		d[c.to] = key
	}
	return affected
}

func (c nameCommand) receive(h *Holder, index, applied uint64) {
	switch {
	case c.unscoped:
		h.Received(index)
	case c.from == "":
		h.ReceivedEffect(index, &Effect{Names: []Name{{Text: c.to}}}, applied)
	default:
		h.ReceivedEffect(index, &Effect{Names: []Name{{Text: c.from, Use: Changes}, {Text: c.to, Use: Changes}}}, applied)
	}
}

// TestReadsWaitForCommandsOnTheirNames receives, replaces and applies random commands on three names,
// with reads in between. No read of a key may be local while an unapplied command affects that key.
func TestReadsWaitForCommandsOnTheirNames(t *testing.T) {
	names := rapid.SampledFrom([]string{"", "a", "b", "c"})
	rapid.Check(t, func(t *rapid.T) {
		var h Holder
		var log []nameCommand
		var applied uint64
		replica := directory{}
		read := func(*rapid.T) {
			var affected []uint64
			leader := directory{}
			for i, c := range log {
				if keys := c.apply(leader, uint64(i+1)); uint64(i) >= applied {
					affected = append(affected, keys...)
				}
			}
			for key := uint64(1); key <= applied; key++ {
				// A reader may have passed CurrentFor before the commands arrived, so it always resolves names.
				local := h.CurrentByName(applied, key, replica.resolve) && h.CurrentFor(&Lease{}, applied, key)
				if local && slices.Contains(affected, key) {
					t.Fatalf("a read of key %d is local at index %d of %+v", key, applied, log)
				}
			}
		}
		receive := func(t *rapid.T) {
			c := nameCommand{names.Draw(t, "from"), names.Draw(t, "to"), rapid.IntRange(0, 5).Draw(t, "scope") == 5}
			if c.from == "" && c.to == "" {
				c.to = "a"
			}
			log = append(log, c)
			c.receive(&h, uint64(len(log)), applied)
		}
		t.Repeat(map[string]func(*rapid.T){
			"":        read,
			"receive": receive,
			"replace": func(t *rapid.T) {
				log = log[:rapid.IntRange(int(applied), len(log)).Draw(t, "kept")]
				h.Truncate(uint64(len(log)))
				receive(t)
			},
			"apply": func(*rapid.T) {
				if applied < uint64(len(log)) {
					applied++
					log[applied-1].apply(replica, applied)
				}
			},
		})
	})
}

// TestNameWaitsForUnscopedCommand lets a reader meet a name while a command without a scope, which
// changes that name, is unapplied. The holder must not keep the name's old key.
func TestNameWaitsForUnscopedCommand(t *testing.T) {
	var h Holder
	replica := directory{"a": 5, "b": 6}
	replace := nameCommand{from: "b", to: "a", unscoped: true}
	replace.receive(&h, 11, 10)
	nameCommand{from: "a"}.receive(&h, 12, 10)
	h.CurrentByName(10, 6, replica.resolve)
	replace.apply(replica, 11)
	if h.CurrentByName(11, 6, replica.resolve) {
		t.Error("a read of the removed key is local")
	}
}

// TestNameIsResolvedOnce applies the command that has last changed a name, and replaces a later such command.
// From then on, reads of other keys must be local, and must share one lookup of that name.
func TestNameIsResolvedOnce(t *testing.T) {
	var h Holder
	nameCommand{to: "a"}.receive(&h, 11, 10)
	nameCommand{to: "a"}.receive(&h, 12, 10)
	h.Truncate(11)
	h.ReceivedEffect(12, &Effect{Names: []Name{{Text: "a", Use: Changes}}}, 10)
	lookups := 0
	resolve := func(Name) (uint64, bool) {
		lookups++
		return 11, true
	}
	for key := range uint64(3) {
		if !h.CurrentByName(11, key, resolve) {
			t.Errorf("a read of key %d waits", key)
		}
	}
	if lookups != 1 {
		t.Errorf("the name was looked up %d times", lookups)
	}
}

// TestBoundOfPendingNames fills the list of names. New names must take no place in it, and must delay no read.
// A removal that no longer fits must delay all reads.
func TestBoundOfPendingNames(t *testing.T) {
	const applied, key = 10, 5
	var h Holder
	index := uint64(applied)
	var e Effect
	receive := func(names ...Name) (local bool) {
		e.Reset()
		e.Names = append(e.Names, names...)
		index++
		h.ReceivedEffect(index, &e, applied)
		return h.CurrentFor(&Lease{}, applied, key)
	}
	removal, creation := Name{Text: "a", Use: Changes}, Name{Text: "b"}
	receive(removal, creation)
	for range maxPendingNames - 1 {
		receive(removal)
	}
	if !receive(creation) || len(h.names.list()) != maxPendingNames {
		t.Errorf("a read waits for a new name, with %d names in the list", len(h.names.list()))
	}
	if receive(removal) {
		t.Error("a read is local, although a removal is not in the list")
	}
}

// TestNamesDelayOnlyTheirKeys receives the removal of a name. Reads of other keys must stay local,
// unless the name is about to change, moves a tree, or is one of too many.
func TestNamesDelayOnlyTheirKeys(t *testing.T) {
	const applied, removed, other = 10, 5, 6
	removal := nameCommand{from: "a"}
	replica := directory{"a": removed, "b": other}
	for name, c := range map[string]struct {
		before  []nameCommand
		resolve Resolver
		local   bool
	}{
		"alone":              {nil, replica.resolve, true},
		"after another name": {[]nameCommand{{to: "c"}}, replica.resolve, true},
		"after its own name": {[]nameCommand{{to: "a"}}, replica.resolve, false},
		"with a tree":        {nil, func(Name) (uint64, bool) { return removed, false }, false},
		"after too many":     {slices.Repeat([]nameCommand{{from: "c"}}, maxPendingNames), replica.resolve, false},
	} {
		var h Holder
		for i, command := range append(c.before, removal) {
			command.receive(&h, applied+1+uint64(i), applied)
		}
		local := func(key uint64) bool {
			return h.CurrentFor(&Lease{}, applied, key) && h.CurrentByName(applied, key, c.resolve)
		}
		if local(other) != c.local || local(removed) || len(h.names.list()) > maxPendingNames {
			t.Errorf("%s: got %v and %v with %d names; want %v and false", name, local(other), local(removed), len(h.names.list()), c.local)
		}
		h.Truncate(applied)
		if !local(removed) {
			t.Errorf("%s: a read waits for a command that was replaced", name)
		}
	}
}
