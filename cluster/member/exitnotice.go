package member

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/wait"
)

// An Obituary is a process-exit notice. It lets a node's floating addresses fail over at once,
// without waiting for missed heartbeats. It is prepared while the process runs. Its sender must
// be certain that the process has exited, because the other nodes then assume that it answers no
// client.
type Obituary struct {
	Node    cluster.NodeID `json:"node"`
	Process string         `json:"process"` // as in its heartbeats
	Cluster string         `json:"cluster"` // the cluster id that its endpoint presents
	Peers   []string       `json:"peers"`   // addresses of the other nodes
	// Dir is the node's data directory. The sender reads its credentials there, since
	// the cluster may have been secured after the notice was written.
	Dir string `json:"dir,omitempty"`
	// Floating lists the node's floating addresses; see AddConn.
	Floating []LastConns `json:"floating,omitempty"`
}

// LastConns holds the connections that a floating address had when its node's process exited.
type LastConns struct {
	Addr     netip.Addr         `json:"addr"`
	Identity cluster.IdentityID `json:"identity"`
	Epoch    uint32             `json:"epoch"`
	Clients  []netip.AddrPort   `json:"clients,omitempty"`
}

// AddConn adds a client's connection to a floating address to the notice. The other nodes do not know the
// connections of the process's last half second, and could not wake those clients.
func (o *Obituary) AddConn(local netip.Addr, client netip.AddrPort) {
	for i := range o.Floating {
		if f := &o.Floating[i]; f.Addr == local.Unmap().WithZone("") {
			f.Clients = append(f.Clients, client)
		}
	}
}

// Obituary returns the process-exit notice for a watchdog to send when this process has
// ended.
func (n *Node) Obituary() Obituary {
	id := n.local.get()
	o := Obituary{Node: n.cfg.Self, Process: n.process, Cluster: id.peerID(), Dir: n.cfg.Dir}
	if r, err := n.Registry(); err == nil {
		for _, node := range r.Nodes() {
			if node.ID != n.cfg.Self && node.State != registry.NodeRemoved {
				o.Peers = append(o.Peers, node.PeerAddr)
			}
		}
		for _, i := range r.Identities() {
			if i.Floating() && i.Node == n.cfg.Self {
				o.Floating = append(o.Floating, LastConns{Addr: i.Addr.Addr(), Identity: i.ID, Epoch: i.Epoch})
			}
		}
	}
	return o
}

// An endedRequest reports a process's exit to the leader of group 0.
type endedRequest struct {
	Node    cluster.NodeID `json:"node"`
	Process string         `json:"process"`
}

var errKnown = errors.New("exit notice delivered")

// exitNoticeEvery is the interval at which a notice is resent until a leader confirms it.
const exitNoticeEvery = 50 * time.Millisecond

// Send sends the notice to all nodes until the leader of group 0 confirms it or ctx ends.
func (o *Obituary) Send(ctx context.Context) error { return o.send(ctx, nil) }

// credentialsTimeout bounds the wait for a disk that may be the reason for the exit.
const credentialsTimeout = time.Second

func (o *Obituary) credentials() (peer.Security, error) {
	if o.Dir == "" {
		return nil, nil
	}
	var security peer.Security
	done := make(chan error, 1)
	go func() {
		var err error
		security, err = PeerSecurity(o.Dir, o.Node)
		done <- err
	}()
	select {
	case err := <-done:
		return security, err
	case <-time.After(credentialsTimeout):
		return nil, fmt.Errorf("timed out reading %s", o.Dir)
	}
}

// connLists returns the final list of each address.
func (o *Obituary) connLists() (lists []connsRequest) {
	for _, f := range o.Floating {
		if len(f.Clients) > 0 {
			lists = append(lists, connsRequest{ID: f.Identity, Epoch: f.Epoch, Version: finalConns, Packed: packConns(f.Clients)})
		}
	}
	return lists
}

func (o *Obituary) send(ctx context.Context, network peer.Network) error {
	// Without credentials, an open cluster still accepts the notice; a secure one refuses the
	// connection.
	security, unreadable := o.credentials()
	e, err := peer.Listen(peer.Config{Self: o.Node, ClusterID: o.Cluster, Listen: "127.0.0.1:0", Network: network, Security: security})
	if err != nil {
		return err
	}
	q := request{Ended: &endedRequest{o.Node, o.Process}}
	lists := o.connLists()
	ctx, known := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	for _, addr := range o.Peers {
		wg.Go(func() {
			for _, list := range lists {
				_, _ = askFrom(ctx, nil, e, addr, request{Conns: &list}) // a failure only delays the newest clients
			}
			for again := true; again; again = wait.Sleep(ctx, exitNoticeEvery) {
				if a, err := askFrom(ctx, nil, e, addr, q); err == nil && a.Done {
					known(errKnown)
				}
			}
		})
	}
	wg.Wait()
	known(nil)
	if cause := context.Cause(ctx); len(o.Peers) > 0 && cause != errKnown {
		err = fmt.Errorf("failed to notify the leader that node %s exited: %w", o.Node, errors.Join(cause, unreadable))
	}
	return errors.Join(err, e.Close())
}
