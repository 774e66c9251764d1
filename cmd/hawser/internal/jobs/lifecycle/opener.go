package lifecycle

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A power failure can lose the close of a file, which then holds back a rule. Such a file has a recorded open that no
// front-end has seen in use. A pass names it in its Activity.

const (
	// openPatience is how long an open file must have been unchanged before a pass names it.
	openPatience = time.Hour
	// maxIdleOpens bounds the files about which a pass asks the nodes.
	maxIdleOpens = 1024
	// awaitsClose begins the Activity that names the file. It is stored, so never change the value.
	awaitsClose = "waiting for the close of "
)

// AwaitsClose reports whether the Activity names an open file whose close a crash may have lost.
func (s Status) AwaitsClose() bool { return strings.HasPrefix(s.Activity, awaitsClose) }

// An idleOpen is a file that holds back a rule, and has long been unchanged.
type idleOpen struct {
	ino    cluster.Ino
	path   string
	client uint64
}

// noteIdleOpen remembers a file that the pass has left out, if a client has had it open for writing without changing it.
func (p *pass) noteIdleOpen(path string, a *cluster.Attr) {
	if len(p.idleOpens) == maxIdleOpens || p.since(a.Ctime) < openPatience {
		return
	}
	var opener uint64
	p.view.States(a.Ino, func(s *volume.State) bool {
		if s.Kind == volume.StateLock {
			opener = 0 // the close of a file with a lock is never lost
			return false
		}
		if s.Kind == volume.StateOpen && s.Access&volume.ShareWrite != 0 {
			opener = s.Client
		}
		return true
	})
	if opener != 0 {
		p.idleOpens = append(p.idleOpens, idleOpen{ino: a.Ino, path: path, client: opener})
	}
}

// awaitedClose returns the Activity for the first idleOpen that no node knows to be in use, or "".
func (p *pass) awaitedClose(ctx context.Context) string {
	if len(p.idleOpens) == 0 {
		return ""
	}
	inos := make([]cluster.Ino, len(p.idleOpens))
	for i, f := range p.idleOpens {
		inos[i] = f.ino
	}
	inUse, err := p.InUse(ctx, inos)
	if err != nil {
		return "" // the next pass asks again
	}
	for _, f := range p.idleOpens {
		if inUse[f.ino] || !p.view.OpenForWriting(f.ino) {
			continue
		}
		client := fmt.Sprintf("client %016x", f.client)
		if p.Client != nil {
			client = p.Client(f.client)
		}
		return fmt.Sprintf("%s%q by %s", awaitsClose, f.path, client)
	}
	return ""
}
