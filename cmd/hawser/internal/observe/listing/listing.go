// Package listing decides what the lists of a cluster say: their rows, the figures that are unknown, and their
// warnings. The commands print the result, and the web page shows it.
package listing

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/internal/runner"
)

// A Table is a list as text.
type Table struct {
	Columns  []string
	Rows     [][]string
	None     string   // stands for a table without rows
	Notes    []string // follow the rows
	Warnings []string // say why rows are missing or figures are too low
}

// Unknown stands for a figure that has not been measured, or does not apply.
const Unknown = "-"

func newTable(none string, columns ...string) Table { return Table{None: none, Columns: columns} }

func (t *Table) add(cells ...string) { t.Rows = append(t.Rows, cells) }

// moment names its time zone, because the reader of a web page does not know that of the server.
func moment(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }

// Missing returns a warning for each node that has not contributed to a report.
func Missing(missing []monitor.Missing) (warnings []string) {
	for _, m := range missing {
		warnings = append(warnings, fmt.Sprintf("no report from node %s: %s", m.Node, bytename.QuoteUnprintable(m.Error)))
	}
	return warnings
}

// TopWarnings says what the figures of a report omit.
func TopWarnings(top monitor.Top) []string {
	warnings := Missing(top.Missing)
	if top.Untracked > 0 {
		warnings = append(warnings, fmt.Sprintf("too many clients or users: %d requests are missing from their rows", top.Untracked))
	}
	return warnings
}

// Ops rounds a rate of requests. A single request is about 0.5/s, and counts as 1.
func Ops(rate float64) float64 { return math.Round(rate + 0.1) }

// Names joins names that clients may have chosen.
func Names[T ~string](names []T) string {
	var quoted []string
	for _, name := range names {
		quoted = append(quoted, bytename.QuoteUnprintable(string(name)))
	}
	return strings.Join(quoted, ",")
}

// Clients is the list of `hawser clients`.
func Clients(list monitor.Clients) Table {
	t := newTable("no clients", "ADDRESS", "PROTOCOLS", "NODES", "READ", "WRITTEN", "OPS", "IDLE", "NAME")
	for _, c := range list.Clients {
		idle := Unknown
		if c.Idle != nil {
			idle = c.Idle.String()
		}
		t.add(c.Address.String(), cmp.Or(Names(c.Protocols), "NFSv4"), cmp.Or(Names(c.Nodes), Unknown),
			humanize.IBytes(c.Read), humanize.IBytes(c.Written), fmt.Sprint(c.Ops), idle, Names(c.Names))
	}
	t.Warnings = Missing(list.Missing)
	return t
}

// Jobs is the list of `hawser jobs`. Unless all is set, it omits the idle jobs that have no error.
func Jobs(list monitor.Jobs, all bool) Table {
	t := newTable("no job is running or failing", "SUBJECT", "JOB", "NODE", "STATE", "PROGRESS", "LAST ERROR")
	for _, j := range list.Jobs {
		if all || j.State != runner.Idle || j.Error != "" {
			t.add(cmp.Or(j.Subject, Unknown), bytename.QuoteUnprintable(j.Name), string(j.Node), string(j.State),
				cmp.Or(j.Progress, Unknown), cmp.Or(bytename.QuoteUnprintable(j.Error), Unknown))
		}
	}
	t.Warnings = Missing(list.Missing)
	return t
}

// Locks is the list of `hawser locks list`.
func Locks(list api.LockList) Table {
	t := newTable("no locks", "CLIENT", "PROTOCOL", "ADDRESS", "NAME", "TYPE", "BYTES", "FILE", "LOCK")
	for _, l := range list.Locks {
		file, end := l.Path, "end"
		if file == "" {
			file = fmt.Sprintf("inode %d in /%s", l.Inode, l.Volume)
		}
		if l.Length != 0 {
			end = strconv.FormatUint(l.Start+l.Length-1, 10)
		}
		t.add(l.Client, l.Protocol, l.Address, bytename.QuoteUnprintable(l.Name), l.Type, fmt.Sprintf("%d-%s", l.Start, end), bytename.Path(file).String(), l.ID)
	}
	if list.Truncated {
		t.Notes = []string{fmt.Sprintf("only the first %d locks are shown: specify a file or volume", len(list.Locks))}
	}
	return t
}

// Quotas is the list of `hawser quota list`. It has a row for each quota.
func Quotas(list []api.Quota) Table {
	t := newTable("no quotas", "PATH", "QUOTA", "SIZE", "SOFT", "HARD", "FILES", "SOFT", "HARD", "STATE")
	for _, q := range list {
		row := []string{bytename.Path(q.Exact()).String(), QuotaName(q.Kind, q.ID)}
		columns := func(format func(uint64) string, used, soft, hard uint64) {
			for i, n := range []uint64{used, soft, hard} {
				if i == 0 && !q.Kind.HasUsage() || i > 0 && n == 0 {
					row = append(row, Unknown)
				} else {
					row = append(row, format(n))
				}
			}
		}
		columns(humanize.IBytes, q.UsedBytes, q.SoftSize, q.Size)
		columns(func(n uint64) string { return fmt.Sprint(n) }, q.UsedFiles, q.SoftFiles, q.Files)
		t.add(append(row, string(q.State)+inheritedNote(q.Inherited)+graceNote(q)+CountingNote(q.Counting)+CoveredNote(q.Covered))...)
	}
	return t
}

// CountingNote marks a usage that is incomplete.
func CountingNote(counting bool) string {
	if counting {
		return " (still counting)"
	}
	return ""
}

func inheritedNote(inherited bool) string {
	if inherited {
		return " (default)"
	}
	return ""
}

// graceNote shows the grace period of a default, or when that of a user or group ends.
func graceNote(q api.Quota) string {
	switch {
	case q.Grace != 0:
		return fmt.Sprintf(" (grace period %s)", parse.FormatDuration(q.Grace))
	case !q.GraceUntil.IsZero():
		return fmt.Sprintf(" (grace until %s)", moment(q.GraceUntil))
	}
	return ""
}

// CoveredNote marks a setting of a directory that a junction covers.
func CoveredNote(covered bool) string {
	if covered {
		return " (no effect: a junction covers the directory)"
	}
	return ""
}

// QuotaName says whom a quota limits.
func QuotaName(kind api.QuotaKind, id uint32) string {
	if kind == api.QuotaUser || kind == api.QuotaGroup {
		return fmt.Sprint(kind, " ", id)
	}
	return string(kind)
}
