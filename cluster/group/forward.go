package group

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

// A follower forwards commands to the leader with one of two services:
//
//	ServicePropose       command          -> head: index u64, body: result
//	ServiceProposeBatch  (len command)... -> (index len result)...
//
// The second uses uvarints. If it fails, the outcome of all
// its commands is unknown. The header of either reply may end with a commitNotice.
//
// The header of either request is wantsNotice, followed by a user id u32 unless the commands are background work.

// forwarders gives each active user a batcher. A batch is answered as a whole, so it would otherwise make
// one user wait for the turn of another. Further users share the last batcher, as ioqueue.Anyone,
// which bounds the calls in flight. It is safe for concurrent use.
type forwarders struct {
	mu  sync.Mutex
	all [32]forwarder
}

type forwarder struct {
	batcher
	user    ioqueue.User // changes only while there are no callers
	callers int
}

func (fs *forwarders) init(run func(context.Context, []proposal)) {
	for i := range fs.all {
		fs.all[i].run, fs.all[i].user = run, ioqueue.Anyone
	}
}

// take returns the forwarder for a user's command. The caller must release it.
func (fs *forwarders) take(u ioqueue.User) *forwarder {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f := fs.choose(u)
	f.callers++
	return f
}

func (fs *forwarders) choose(u ioqueue.User) *forwarder {
	own, common := fs.all[:len(fs.all)-1], &fs.all[len(fs.all)-1]
	var idle *forwarder
	for i := range own {
		f := &own[i]
		if f.user == u {
			return f
		}
		if idle == nil && f.callers == 0 {
			idle = f
		}
	}
	if idle == nil {
		return common
	}
	idle.user = u
	return idle
}

func (fs *forwarders) release(f *forwarder) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f.callers--
}

// proposeThere forwards a command to the leader.
func (g *Group) proposeThere(ctx context.Context, cmd []byte) (uint64, []byte, error) {
	f := g.forwards.take(ioqueue.UserOf(ctx))
	defer g.forwards.release(f)
	if p := f.doAlone(ctx, proposal{data: cmd, user: f.user}); p != nil {
		return p.index, p.result, p.err
	}
	done := f.do(ctx, nil, proposal{data: bytes.Clone(cmd), user: f.user})
	if done == nil {
		return 0, nil, ctx.Err()
	}
	return done[0].index, done[0].result, done[0].err
}

// sendToLeader calls the leader, which must be another node, and gives up when the leader
// changes.
func (g *Group) sendToLeader(ctx context.Context, s peer.Service, head, body []byte) (*peer.Response, error) {
	l := g.lead.Load()
	if l.leader == "" || l.leader == g.cfg.Self {
		return nil, cluster.EAGAIN
	}
	addr, ok := g.cfg.Resolve(l.leader)
	if !ok {
		return nil, cluster.EAGAIN.Errorf("no known address for node %s", l.leader)
	}
	return g.cfg.Peer.CallUntil(ctx, l.changed, addr, s, g.cfg.Channel, head, body)
}

func (g *Group) forwardOne(ctx context.Context, head, cmd []byte) (uint64, []byte, error) {
	r, err := g.sendToLeader(ctx, peer.ServicePropose, head, cmd)
	if err != nil {
		return 0, nil, err
	}
	defer r.Release()
	if len(r.Head) < 8 {
		return 0, nil, cluster.EINTERNAL.Errorf("malformed reply: header of %d bytes", len(r.Head))
	}
	g.trans.receiveNotice(r.From, r.Head[8:])
	return binary.BigEndian.Uint64(r.Head), append([]byte(nil), r.Body...), nil
}

// forwardBatch sends the proposals of one user to the leader in one call.
func (g *Group) forwardBatch(ctx context.Context, proposals []proposal) {
	head := encodeUser(proposals[0].user)
	if p := &proposals[0]; len(proposals) == 1 {
		p.index, p.result, p.err = g.forwardOne(ctx, head, p.data)
		return
	}
	r, err := g.sendToLeader(ctx, peer.ServiceProposeBatch, head, encodeCommands(proposals))
	if err == nil {
		g.trans.receiveNotice(r.From, r.Head)
		err = decodeOutcomes(bytes.Clone(r.Body), proposals)
		r.Release()
	}
	for i := range proposals {
		proposals[i].err = err
	}
}

// forwarded describes the sender of forwarded commands.
type forwarded struct {
	from        cluster.NodeID
	wantsNotice bool
	term        uint64 // this member's term when the commands arrived
}

// servePropose proposes a command for another member.
func (g *Group) servePropose(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	sender, done, err := g.proposeFor(ctx, req, req.Body)
	if err != nil {
		return peer.Reply{}, err
	}
	head := binary.BigEndian.AppendUint64(make([]byte, 0, 8+noticeSize), done[0].index)
	return peer.Reply{Head: g.publishCommit(head, sender, done[0].index), Body: [][]byte{done[0].result}}, nil
}

// serveProposeBatch proposes several commands for another member.
func (g *Group) serveProposeBatch(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	cmds, err := decodeCommands(req.Body)
	if err != nil {
		return peer.Reply{}, err
	}
	sender, done, err := g.proposeFor(ctx, req, cmds...)
	if err != nil {
		return peer.Reply{}, err
	}
	return peer.Reply{Head: g.publishCommit(nil, sender, done[len(done)-1].index), Body: [][]byte{encodeOutcomes(done)}}, nil
}

func (g *Group) proposeFor(ctx context.Context, req *peer.Request, cmds ...[]byte) (forwarded, []proposal, error) {
	sender := forwarded{from: req.From, wantsNotice: bytes.HasPrefix(req.Head, []byte{wantsNotice}), term: g.raft.CurrentTerm()}
	g.trans.want(raft.ServerID(req.From))
	done, err := g.commit(ioqueue.WithUser(ctx, decodeUser(req.Head)), cmds...)
	if errors.Is(err, ErrClosed) {
		err = cluster.EAGAIN
	}
	return sender, done, err
}

// encodeUser returns the header of a request with the commands of u.
func encodeUser(u ioqueue.User) []byte {
	head := append(make([]byte, 0, 5), wantsNotice)
	if !u.Client {
		return head
	}
	return binary.BigEndian.AppendUint32(head, u.ID)
}

func decodeUser(head []byte) ioqueue.User {
	if len(head) < 5 {
		return ioqueue.Background
	}
	return ioqueue.Client(binary.BigEndian.Uint32(head[1:]))
}

func encodeCommands(proposals []proposal) []byte {
	size := 0
	for i := range proposals {
		size += binary.MaxVarintLen32 + len(proposals[i].data)
	}
	b := make([]byte, 0, size)
	for i := range proposals {
		b = appendField(b, proposals[i].data)
	}
	return b
}

// decodeCommands returns commands that alias b.
func decodeCommands(b []byte) ([][]byte, error) {
	cmds := make([][]byte, 0, 16)
	for {
		cmd, rest, ok := cutField(b)
		if !ok || len(cmd) > cluster.MaxCommand || len(cmds) == maxBatchCommands {
			return nil, cluster.EINVAL.Errorf("malformed batch at command %d", len(cmds))
		}
		if cmds, b = append(cmds, cmd), rest; len(b) == 0 {
			return cmds, nil
		}
	}
}

func encodeOutcomes(proposals []proposal) []byte {
	b := make([]byte, 0, 128*len(proposals))
	for i := range proposals {
		b = appendField(binary.AppendUvarint(b, proposals[i].index), proposals[i].result)
	}
	return b
}

// decodeOutcomes sets the index and the result, which aliases b, of each proposal.
func decodeOutcomes(b []byte, proposals []proposal) error {
	for i := range proposals {
		index, n := binary.Uvarint(b)
		result, rest, ok := cutField(b[max(n, 0):])
		if n <= 0 || !ok || i == len(proposals)-1 && len(rest) > 0 {
			return cluster.EINTERNAL.Errorf("malformed reply at result %d of %d", i, len(proposals))
		}
		proposals[i].index, proposals[i].result, b = index, result, rest
	}
	return nil
}

func appendField(b, field []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(field))), field...)
}

func cutField(b []byte) (field, rest []byte, ok bool) {
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) {
		return nil, nil, false
	}
	return b[n:][:size:size], b[n:][size:], true
}
