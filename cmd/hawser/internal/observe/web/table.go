package web

import (
	"cmp"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
)

const (
	// maxRows lets a table list the disks, volumes or homes of a large site.
	maxRows = 1000
	// maxSampleRows limits the tables that clients can fill at will, those of locks and events.
	maxSampleRows = 100
)

// A table has the first rows of a list.
type table[T any] struct {
	Rows  []T
	More  bool
	Total int
	Notes []string // the command's warnings
}

func tableOf[T any](rows []T) table[T] { return firstRows(rows, maxRows) }

func firstRows[T any](rows []T, limit int) table[T] {
	return table[T]{Rows: slices.Clone(rows[:min(len(rows), limit)]), More: len(rows) > limit, Total: len(rows)}
}

// rank sorts rows, highest score first.
func rank[T any, S cmp.Ordered](rows []T, score func(T) S) {
	slices.SortStableFunc(rows, func(a, b T) int { return cmp.Compare(score(b), score(a)) })
}

// ranked sorts rows in place, and returns their table.
func ranked[T any, S cmp.Ordered](rows []T, score func(T) S) table[T] {
	rank(rows, score)
	return tableOf(rows)
}

// A repairRow sums the unfinished moves of a volume.
type repairRow struct {
	Volume          string
	Moving, Waiting int
	Done, Total     uint64 // bytes
	Rate            float64
	ETA             time.Duration
	Obstacle        string
}

func repairTable(list []api.VolumeRepair) table[repairRow] {
	var rows []repairRow
	for _, v := range list {
		r := repairRow{Volume: v.Volume, Moving: len(v.Status.Moves), Waiting: len(v.Status.Waits), ETA: v.Status.ETA(), Obstacle: v.Error}
		r.Waiting += v.Status.MoreWaits
		r.Total = v.Status.MoreQueued
		for _, m := range v.Status.Moves {
			r.Done += m.Bytes
			r.Total += m.AllBytes
			r.Rate += m.Rate
		}
		for _, w := range v.Status.Waits {
			r.Total += w.Bytes
			r.Obstacle = cmp.Or(r.Obstacle, w.Why)
		}
		if r.Moving+r.Waiting > 0 || r.Obstacle != "" {
			rows = append(rows, r)
		}
	}
	t := ranked(rows, func(r repairRow) uint64 { return r.Total })
	t.Notes = listing.RepairNotes(list)
	if slices.ContainsFunc(list, listing.RepairDelayed) {
		t.Notes = append(t.Notes, listing.RepairDelay)
	}
	return t
}
