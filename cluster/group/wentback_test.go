package group

import (
	"encoding/hex"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
)

// A lossLog notes whether a member has logged that it abstains.
type lossLog struct{ abstained atomic.Bool }

func (l *lossLog) Write(p []byte) (int, error) {
	if strings.Contains(string(p), "this node does not vote until it has caught up") {
		l.abstained.Store(true)
	}
	return len(p), nil
}

// TestLogWentBack restarts a member from an old copy of its directory, as a follower and as the
// former leader. It must record the loss, and vote again once it has the lost entry. An ordinary
// restart must record none.
func TestLogWentBack(t *testing.T) {
	for _, name := range []string{"follower", "leader", "restart"} {
		t.Run(name, func(t *testing.T) {
			c, leader := patient(t)
			victim, other := c.followers()[0], c.followers()[1]
			c.kill(victim)
			image := t.TempDir()
			noError(t, os.CopyFS(image, os.DirFS(victim.dir)))
			c.start(victim)
			if name == "leader" {
				c.propose(leader, "before=1")
				c.settle()
				leader = c.elect(victim)
			}
			index := c.propose(leader, "acknowledged=1")
			watcher := leader
			if name == "leader" {
				watcher = other
			}
			soon(t, "nobody learns that the member has the entry", func() bool {
				return watcher.group.trans.lengths.get(raft.ServerID(victim.id)) >= index
			})
			c.kill(victim)
			if name != "restart" {
				noError(t, os.RemoveAll(victim.dir))
				noError(t, os.CopyFS(victim.dir, os.DirFS(image)))
			}
			if name == "leader" {
				leader = c.elect(other)
			}
			var log lossLog
			c.logger = slog.New(slog.NewTextHandler(&log, nil))
			c.start(victim)
			c.propose(leader, "after=1")
			c.settle()
			soon(t, "it never votes again", victim.mayVote)
			if noticed := log.abstained.Load(); noticed != (name != "restart") || victim.machine.value("acknowledged") == "" {
				t.Errorf("abstained: %v; its value is %q", noticed, victim.machine.value("acknowledged"))
			}
		})
	}
}

func TestGoldenWentBack(t *testing.T) {
	golden, err := os.ReadFile("../../testdata/golden/v7/went-back.txt")
	noError(t, err)
	notice, err := hex.DecodeString(strings.TrimSpace(string(golden)))
	noError(t, err)
	if index, ok := decodeWentBack(notice); !ok || index != 258 || string(encodeWentBack(258)) != string(notice) {
		t.Errorf("decoded %d, %v; encoded %x", index, ok, encodeWentBack(258))
	}
}
