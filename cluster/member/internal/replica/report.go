package replica

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

// A Digest is a replica's answer in a comparison. At most one field is set.
type Digest struct {
	Hash    string `json:"hash,omitempty"`    // fsm.StateHash, in hexadecimal
	Corrupt string `json:"corrupt,omitempty"` // the error that reading the state returned
}

// A Result is one member's part of a Report.
type Result struct {
	Node  cluster.NodeID `json:"node"`
	Voter bool           `json:"voter"`
	Digest
	Skipped string `json:"skipped,omitempty"` // the reason why there is no Digest
}

// A Report is the outcome of comparing all members of a group at one log index.
type Report struct {
	Index   uint64   `json:"index"`
	Results []Result `json:"results"`
}

// majority returns the hash shared by a majority of all voters and of the replicas
// that returned a hash, or "". The second condition keeps a sole voter from overruling
// the only other copy.
func (r Report) majority() string {
	var voters, hashes int
	votes, copies := map[string]int{}, map[string]int{}
	for _, x := range r.Results {
		if x.Voter {
			voters++
			votes[x.Hash]++
		}
		if x.Hash != "" {
			hashes++
			copies[x.Hash]++
		}
	}
	for hash, n := range copies {
		if 2*votes[hash] > voters && 2*n > hashes {
			return hash
		}
	}
	return ""
}

// Of returns a node's digest, which is zero if the node was not compared.
func (r Report) Of(node cluster.NodeID) Digest {
	for _, x := range r.Results {
		if x.Node == node {
			return x.Digest
		}
	}
	return Digest{}
}

// Outvoted reports whether a majority agrees on a state that the node does not have.
func (r Report) Outvoted(node cluster.NodeID) bool {
	d, majority := r.Of(node), r.majority()
	return majority != "" && d != Digest{} && d.Hash != majority
}

// Problems describes the replicas that differ or are corrupt.
func (r Report) Problems() []string {
	var problems, states []string
	hashes := map[string]bool{}
	for _, x := range r.Results {
		action := "rebuilding it needs a quorum of healthy voters"
		if r.Outvoted(x.Node) {
			action = "the node restarts and rebuilds it from the majority"
		}
		switch {
		case x.Corrupt != "":
			problems = append(problems, fmt.Sprintf("the replica on node %s is corrupt (%s); %s", x.Node, x.Corrupt, action))
		case r.Outvoted(x.Node):
			problems = append(problems, fmt.Sprintf("the replica on node %s differs at index %d; %s", x.Node, r.Index, action))
		case x.Hash != "":
			hashes[x.Hash] = true
			states = append(states, fmt.Sprintf("%s has %.8s", x.Node, x.Hash))
		}
	}
	if len(hashes) > 1 {
		problems = append(problems, fmt.Sprintf("replicas differ at index %d and no majority agrees (%s); none is rebuilt: "+
			"start all nodes, then run `hawser check` on each", r.Index, strings.Join(states, ", ")))
	}
	return problems
}

// supersedes reports whether r replaces old in the status. A known difference is not
// resolved by a comparison that skipped one of the replicas involved.
func (r Report) supersedes(old Report) bool {
	if r.Index < old.Index {
		return false
	}
	return len(r.Problems()) > 0 || len(old.Problems()) == 0 || !slices.ContainsFunc(r.Results, func(x Result) bool {
		return x.Skipped != "" && old.Of(x.Node) != Digest{}
	})
}
