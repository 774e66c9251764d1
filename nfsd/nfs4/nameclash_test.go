package nfs4

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestNameClash lets two machines with one name mount two identities of a node in turn. One change of
// the address is no clash. Its return is one, which names both addresses and is the last event.
func TestNameClash(t *testing.T) {
	var log syncBuffer
	var clashes NameClashes
	share := func(c *Config) { c.Logger, c.Clashes = slog.New(slog.NewTextHandler(&log, nil)), &clashes }
	rigs := []*rig{newRig(t, share), newRig(t, share)}
	mount := func(from string, verifier uint64) {
		for _, r := range rigs {
			r.mount(r.dialFrom(from), "twin", verifier)
		}
	}
	mount("127.0.0.1", 1)
	mount("127.0.0.2", 2)
	if got := rigs[0].p.NameClashes(); len(got) > 0 {
		t.Errorf("a restart with a new address is the clash %v", got)
	}
	log.take()
	for range 3 {
		mount("127.0.0.1", 1)
		mount("127.0.0.2", 2)
	}
	if got := fmt.Sprint(rigs[0].p.NameClashes()); got != "[{twin [127.0.0.1 127.0.0.2]}]" {
		t.Errorf("the clashes are %s", got)
	}
	if l := log.take(); strings.Count(l, event.Client.Attr().String()) != 1 || strings.Count(l, "nfs4_unique_id") != 1 {
		t.Errorf("want one event, got:\n%s", l)
	}
	if got := clashes.list(time.Now().Add(time.Hour)); len(got) > 0 {
		t.Errorf("an hour later, the clashes are %v", got)
	}
}

// TestNameClashBehindNAT checks that the return of a verifier shows two machines at one address, and
// that the reboots of one machine, and its purges of its own state, do not.
func TestNameClashBehindNAT(t *testing.T) {
	var clashes NameClashes
	share := func(c *Config) { c.Clashes = &clashes }
	rigs := []*rig{newRig(t, share), newRig(t, share)}
	mount := func(want string, verifiers ...uint64) {
		t.Helper()
		for _, verifier := range verifiers {
			for _, r := range rigs {
				r.mount(r.dialFrom("127.0.0.1"), "twin", verifier)
			}
		}
		if got := fmt.Sprint(rigs[0].p.NameClashes()); got != want {
			t.Errorf("after the verifiers %v, the clashes are %s, want %s", verifiers, got, want)
		}
	}
	mount("[]", 1, 2, 3, 3, purgeVerifier, 3, purgeVerifier, 3, 4)
	mount("[{twin [127.0.0.1]}]", 3)
	if got := clashes.list(time.Now().Add(time.Hour)); len(got) > 0 {
		t.Errorf("an hour later, the clashes are %v", got)
	}
}

// TestRefusedNameIsAClash checks that a name which is refused to another principal at another address is a clash at once.
func TestRefusedNameIsAClash(t *testing.T) {
	r := newRig(t, nil)
	r.mount(r.dial(), "twin", 1)
	other := r.dialFrom("127.0.0.2")
	other.cred = user(5)
	if _, st := other.exchange("twin", 2, 0); st != proto.ErrClidInuse {
		t.Fatal(st)
	}
	if got := fmt.Sprint(r.p.NameClashes()); got != "[{twin [127.0.0.1 127.0.0.2]}]" {
		t.Errorf("the clashes are %s", got)
	}
}

// TestNameClashesAreBounded reports more names and addresses than are kept. Their room must be free again once they are forgotten.
func TestNameClashesAreBounded(t *testing.T) {
	var clashes NameClashes
	now := time.Now()
	for i := range 2 * maxWatchedNames {
		clashes.note(nameEvent{name: "0", from: fmt.Sprint(i), holder: "a", refused: true}, now, time.Minute)
		clashes.note(nameEvent{name: fmt.Sprint(i), from: "b", holder: "a", refused: true}, now, time.Minute)
	}
	if list := clashes.list(now); len(list) != maxWatchedNames || len(list[0].Addresses) != maxNameAddresses {
		t.Errorf("got %d names, the first with %d addresses", len(list), len(list[0].Addresses))
	}
	if _, isNew := clashes.note(nameEvent{name: "late", from: "b", holder: "a", refused: true}, now.Add(time.Hour), time.Minute); !isNew {
		t.Error("a later clash is not noticed")
	}
}
