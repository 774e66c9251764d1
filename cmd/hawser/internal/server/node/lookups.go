package node

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/fsync"
	"github.com/hawserfs/hawser/internal/lastgood"
	"github.com/hawserfs/hawser/internal/userdb"
	"github.com/hawserfs/hawser/internal/wait"
)

// lookupsFile, in node.data, holds the last answers of the name services.
const lookupsFile = "lookups.json"

// keepLookups loads the last answers of the name services, and starts to save and share new ones.
func (n *Node) keepLookups() {
	n.lookups = lastgood.New(lastgood.Config{Keep: n.conf.NFS.KeepLookups, Sources: userdb.Sources, Logger: n.log})
	path := filepath.Join(n.conf.Node.Data, lookupsFile)
	data, err := os.ReadFile(path)
	if err == nil {
		err = n.lookups.Load(data)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.log.Warn("failed to read the saved answers of the name services; continuing without them", "err", err)
	}
	n.peer.Handle(peer.ServiceLookups, func(ctx context.Context, req *peer.Request) (peer.Reply, error) {
		return req.ServeJSON(ctx, n.receiveLookups)
	})
	var writes wait.Flight
	write := func(data []byte) error {
		return writes.DoInTurn(wait.LogPatience, func() error { return fsync.WriteFile(path, data) })
	}
	n.wg.Go(func() { n.lookups.Save(n.ctx, write) })
	n.wg.Go(func() { n.lookups.Share(n.ctx, n.lookupPeers, n.sendLookups) })
}

// lookupPeers returns the peer addresses of the nodes that may take this node's clients over.
func (n *Node) lookupPeers() (addrs []string) {
	for _, other := range n.otherFrontEnds() {
		addrs = append(addrs, other.Addr)
	}
	return addrs
}

func (n *Node) sendLookups(ctx context.Context, addr string, entries []lastgood.Entry) error {
	_, err := n.peer.CallJSON[peer.NoBody](ctx, peer.Target{Addr: addr, Service: peer.ServiceLookups}, entries)
	return err
}

func (n *Node) receiveLookups(_ context.Context, entries []lastgood.Entry) (peer.NoBody, error) {
	n.lookups.Receive(entries)
	return peer.NoBody{}, nil
}
