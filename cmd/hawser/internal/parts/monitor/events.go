package monitor

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
)

// sharePause batches the events of a burst. It also limits how long a stopping node spends
// on its last ones.
const sharePause = 100 * time.Millisecond

// Events are the cluster's events. Those of a missing node come from the others' copies.
type Events struct {
	eventlog.Page
	Missing []Missing `json:"missing"`
}

// Events merges the matching events of all nodes.
func (m *Monitor) Events(ctx context.Context, q eventlog.Query) (Events, error) {
	if err := checkLimit(q.Limit, eventlog.Keep); err != nil {
		return Events{}, err
	}
	for _, kind := range q.Kinds {
		if !slices.Contains(event.Kinds(), kind) {
			return Events{}, cluster.EINVAL.Errorf("unknown kind of event %q: use one of %v", kind, event.Kinds())
		}
	}
	answers, missing := eventsMethod.gather(ctx, m, m.nodes(), q)
	var pages []eventlog.Page
	for _, a := range answers {
		pages = append(pages, a.reply)
	}
	page := q.Merge(pages...)
	for i := range page.Events {
		m.nameVolume(&page.Events[i])
	}
	return Events{page, missing}, nil
}

// nameVolume adds the volume to an event of a Raft group, which knows only its number.
func (m *Monitor) nameVolume(e *eventlog.Event) {
	var name string
	for _, f := range e.Fields {
		if f.Name == "volume" {
			return
		}
		if id, err := strconv.ParseUint(f.Value, 10, 32); f.Name == "group" && err == nil {
			name = m.cfg.Catalog.VolumeName(cluster.VolumeID(id))
		}
	}
	if name != "" {
		e.Fields = append(slices.Clip(e.Fields), eventlog.Field{Name: "volume", Value: name})
	}
}

func (m *Monitor) localEvents(q eventlog.Query) (eventlog.Page, error) {
	return m.cfg.Events.Query(q), nil
}

func (m *Monitor) receiveEvents(events []eventlog.Event) (struct{}, error) {
	m.cfg.Events.Add(events...)
	return struct{}{}, nil
}

// eventCopies is the most nodes to which a node sends its events. Every node records some events at
// the same moment, such as a new leader of group 0.
const eventCopies = 4

// keepers returns the nodes that get this node's events. Nodes with similar names often fail together,
// so these are spread over the order of names. Each round selects others.
func (m *Monitor) keepers(round int) []Node {
	nodes := m.nodes()
	own := slices.IndexFunc(nodes, func(n Node) bool { return n.ID == m.cfg.Self })
	others := slices.Concat(nodes[own+1:], nodes[:own])
	if len(others) <= eventCopies {
		return others
	}
	var keepers []Node
	for i := range eventCopies {
		keepers = append(keepers, others[(round+i*len(others)/eventCopies)%len(others)])
	}
	return keepers
}

// shareEvents sends this node's events to others, so that they outlive it. A query asks
// every node, so one copy is enough; a batch that no node took is retried.
func (m *Monitor) shareEvents(ctx context.Context) {
	var batch []eventlog.Event
	failures := 0
	send := func(ctx context.Context) {
		batch = append(batch, m.cfg.Events.TakeUnsent()...)
		if batch = batch[max(len(batch)-eventlog.Keep, 0):]; len(batch) == 0 {
			return
		}
		if took, _ := shareMethod.gather(ctx, m, m.keepers(failures), batch); len(took) == 0 {
			failures++
			return
		}
		batch = nil
	}
	for ctx.Err() == nil {
		var retry <-chan time.Time
		if len(batch) > 0 {
			retry = wait.Tick(callTimeout)
		}
		select {
		case <-m.cfg.Events.Recorded():
		case <-retry:
		case <-ctx.Done():
		}
		send(ctx)
		wait.Sleep(ctx, sharePause)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), sharePause)
	defer cancel()
	send(ctx)
}
