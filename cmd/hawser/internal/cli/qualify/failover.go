package qualify

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/rolling"
	"github.com/hawserfs/hawser/nfsd/client"
)

// A Failover describes the restart of a node, after which a client of its floating address had
// all its data and its lock.
type Failover struct {
	Node         cluster.NodeID `json:"node"`
	Address      string         `json:"address"`
	Writes       int            `json:"writes"`
	LongestWrite time.Duration  `json:"longest_write_ns"`
}

// restartTimeout limits each step of the restart. The node's maintenance also expires after it, if
// the command is interrupted.
const restartTimeout = 5 * time.Minute

// failOver restarts the node that holds a floating address, while a client writes through that address.
func (r *run) failOver(ctx context.Context) (*Failover, error) {
	before, err := r.addresses(ctx)
	if err != nil {
		return nil, err
	}
	address, err := r.chooseAddress(before)
	if err != nil {
		return nil, err
	}
	ip, _, _ := strings.Cut(address.Address, "/")
	holder := slices.IndexFunc(r.status.Nodes, func(n member.NodeStatus) bool { return n.ID == address.Node })
	if holder < 0 {
		return nil, fmt.Errorf("node %s has joined during the tests: repeat them", address.Node)
	}
	_, port, _ := net.SplitHostPort(r.status.Nodes[holder].NFSAddr) // the node has validated it

	r.Progress(fmt.Sprintf("testing the failover of %s from node %s", ip, address.Node))
	w := &writer{addr: net.JoinHostPort(ip, port), dir: r.dir, options: client.Options{UID: r.Bench.UID, GID: r.Bench.GID}}
	err = w.during(ctx, func(ctx context.Context) error {
		return rolling.RestartOne(ctx, r.api, address.Node, rolling.Options{Timeout: restartTimeout, Progress: r.Progress})
	})
	if errors.Is(err, errAction) {
		// The error can quote a health problem, so only the terminal gets its text.
		r.Progress(fmt.Sprintf("%v\nsee `hawser status`; node %s can stay in maintenance for up to %v\n"+
			"once it is up, run `hawser node maintenance cancel %[2]s`", err, address.Node, restartTimeout))
		return nil, fmt.Errorf("the restart of node %s was not safe, or did not finish", address.Node)
	}
	if err != nil {
		return nil, err
	}

	after, err := r.addresses(ctx)
	if err != nil {
		return nil, err
	}
	moved := slices.ContainsFunc(after, func(a member.IdentityStatus) bool { return a.ID == address.ID && a.Epoch > address.Epoch })
	if !moved {
		return nil, fmt.Errorf("%s did not move to another node", ip)
	}
	return &Failover{Node: address.Node, Address: ip, Writes: w.writes, LongestWrite: w.longest}, nil
}

func (r *run) addresses(ctx context.Context) ([]member.IdentityStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return r.api.Addresses(ctx)
}
