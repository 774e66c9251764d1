package apply

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/internal/exports"
)

// ApplyExports replaces the exports. It applies all or none, because one export can restrict a part of another.
func (r *Restorer) ApplyExports(ctx context.Context) error {
	saved, detached := r.entries[exportSection.name], r.detachedVolume()
	var list []savedEntry
	for _, e := range saved {
		clients := r.usableClients(e)
		omit := func(reason string) {
			r.options.Notice(fmt.Sprintf("the export of %s to %s is omitted, because %s", display(e.path()), strings.Join(clients, " "), reason))
		}
		switch {
		case len(clients) == 0:
		case r.isMissing(e.path()):
			omit("its volume or junction is not restored")
		case e.path() == "/" && detached != "" && len(saved) > 1:
			omit(fmt.Sprintf("it would cover volume %s, which has lost its junction and the exports that applied there", detached))
		default:
			list = append(list, e.withClients(clients))
		}
	}
	refusal, err := r.applyEntries(ctx, exportSection.name, list)
	if err = cmp.Or(err, refusal); err != nil {
		return fmt.Errorf("restore the exports: %w", err)
	}
	return nil
}

// detachedVolume returns a volume that is restored without its junction, or "".
func (r *Restorer) detachedVolume() string {
	for _, e := range r.entries[junctionSection.name] {
		if volume := e.get("volume"); r.isMissing(e.path()) && !r.missing["/"+volume] {
			return volume
		}
	}
	return ""
}

// usableClients returns the rules of an export, except those that look like a range of addresses.
// The old cluster has kept such a rule as a host name that matches nobody, but a new one refuses it.
func (r *Restorer) usableClients(e savedEntry) (clients []string) {
	for _, client := range e.clients() {
		entry, _ := exports.ParseEntry(e.path(), []string{client}) // the plan reports the error
		if err := exports.RefuseNewRanges(entry.Rules, slices.Values([]string{})); err != nil {
			r.options.Notice(fmt.Sprintf("a rule of the export of %s is omitted: %v", display(e.path()), err))
			continue
		}
		clients = append(clients, client)
	}
	return clients
}

// clients returns the rules of an export.
func (e savedEntry) clients() (clients []string) {
	for pair := range slices.Chunk(e.node.Content, 2) {
		if pair[0].Value != "clients" {
			continue
		}
		for _, n := range pair[1].Content {
			clients = append(clients, n.Value)
		}
	}
	return clients
}

// withClients returns a copy of an export with other rules.
func (e savedEntry) withClients(clients []string) savedEntry {
	list := &yaml.Node{Kind: yaml.SequenceNode}
	for _, client := range clients {
		list.Content = append(list.Content, text("", client).value)
	}
	e = e.without("clients")
	e.node.Content = append(e.node.Content, record{{"clients", list}}.node().Content...)
	return e
}
