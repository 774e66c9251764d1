package eventlog

import (
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/event"
)

// A Cursor holds the last Seq seen of each node. Unlike a time, it misses no event of a
// node whose clock lags or that was unreachable.
type Cursor map[cluster.NodeID]int64

// A Query selects the newest Limit events that match.
type Query struct {
	Since time.Time    `json:"since"`
	Kinds []event.Kind `json:"kinds"` // empty: all
	After Cursor       `json:"after"`
	Limit int          `json:"limit"`
}

// A Page is the result of a Query.
type Page struct {
	Events    []Event `json:"events"`    // oldest first
	Truncated bool    `json:"truncated"` // older events also match
	Cursor    Cursor  `json:"cursor"`    // selects later events as Query.After
}

// Query searches the log.
func (l *Log) Query(q Query) Page {
	l.mu.Lock()
	p := Page{Cursor: maps.Clone(l.heads)}
	for kind, list := range l.kinds {
		if len(q.Kinds) > 0 && !slices.Contains(q.Kinds, kind) {
			continue
		}
		for _, e := range list {
			if e.Seq > q.After[e.Node] && !e.Time.Before(q.Since) {
				p.Events = append(p.Events, e)
			}
		}
	}
	l.mu.Unlock()
	return q.Merge(p)
}

// Merge combines the results of q from several logs.
func (q Query) Merge(pages ...Page) Page {
	all := Page{Events: []Event{}, Cursor: Cursor{}}
	maps.Copy(all.Cursor, q.After)
	for _, p := range pages {
		all.Events = append(all.Events, p.Events...)
		all.Truncated = all.Truncated || p.Truncated
		for node, seq := range p.Cursor {
			all.Cursor[node] = max(all.Cursor[node], seq)
		}
	}
	slices.SortFunc(all.Events, compare)
	all.Events = slices.CompactFunc(all.Events, func(a, b Event) bool { return compare(a, b) == 0 })
	all.Truncated = all.Truncated || len(all.Events) > q.Limit
	all.Events = newest(all.Events, max(q.Limit, 0))
	return all
}
