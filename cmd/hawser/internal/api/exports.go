package api

import (
	"iter"
	"net/netip"

	"github.com/hawserfs/hawser/cluster"
)

// An Export is a path and its rules.
type Export struct {
	FilePath
	Clients []string `json:"clients"`           // CLIENT(OPTIONS)
	Line    int      `json:"line,omitempty"`    // in a request: its line in a file, for errors
	Problem string   `json:"problem,omitempty"` // in a list
	Notice  string   `json:"notice,omitempty"`  // in a list: a rule that is not fully enforced
	Claim   bool     `json:"claim,omitempty"`   // in a list: the CSI driver manages it, and ExportApply leaves it alone
}

// ExportMoved is the Problem of an export whose path no longer leads to its directory.
const ExportMoved = "the exported directory was moved or deleted: set or remove this export"

// An ExportAction is a kind of change to the exports.
type ExportAction string

// The actions of an ExportRequest.
const (
	ExportAdd    ExportAction = "add"    // add clients to the paths
	ExportSet    ExportAction = "set"    // replace the clients of the paths
	ExportRemove ExportAction = "remove" // remove the listed clients of the paths, or all
	ExportApply  ExportAction = "apply"  // replace all exports
)

// An ExportRequest changes the exports atomically.
type ExportRequest struct {
	Action  ExportAction `json:"action"`
	Exports []Export     `json:"exports"`
	DryRun  bool         `json:"dry_run,omitempty"`
	// Inherit says, by the name of a volume in a junction, whether it is to inherit the exports around that.
	Inherit map[string]bool `json:"inherit,omitempty"`
}

// An ExportChange is the result of an ExportRequest. A changed export is in both lists.
type ExportChange struct {
	Removed []Export `json:"removed"`
	Added   []Export `json:"added"`
	Notices []string `json:"notices,omitempty"`
	DryRun  bool     `json:"dry_run,omitempty"`
	// Inherit has the volumes that begin or cease to inherit.
	Inherit map[string]bool `json:"inherit,omitempty"`
	// Unconfirmed nodes did not respond. They serve no client until they have the change.
	Unconfirmed []cluster.NodeID `json:"unconfirmed,omitempty"`
}

// An ExportDecision explains the access of one address to a path.
type ExportDecision struct {
	Address   netip.Addr `json:"address"`
	Allowed   bool       `json:"allowed"`
	Undecided bool       `json:"undecided,omitempty"` // until a name lookup succeeds
	Export    string     `json:"export,omitempty"`    // for display
	Rule      string     `json:"rule,omitempty"`
	Options   string     `json:"options,omitempty"` // with defaults
	Steps     []string   `json:"steps"`
	Notice    string     `json:"notice,omitempty"` // if the rule is not fully enforced
	// In a cluster with pools, Pool serves the path, and Mount has some ADDRESS:PATH that lead
	// there without a referral.
	Pool  string   `json:"pool,omitempty"`
	Mount []string `json:"mount,omitempty"`
}

// An ExportRoot identifies a directory, whatever path it has later.
type ExportRoot struct {
	Volume cluster.VolumeID `json:"volume"`
	Ino    cluster.Ino      `json:"ino"`
	Gen    uint32           `json:"gen"`
	// Created is when the directory was created. A restore keeps that.
	Created cluster.Time `json:"created_ns,omitempty"`
	Empty   bool         `json:"empty,omitempty"`
}

// ExportRules yields the rules of all exports in a list.
func ExportRules(list []Export) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, e := range list {
			for _, rule := range e.Clients {
				if !yield(rule) {
					return
				}
			}
		}
	}
}
