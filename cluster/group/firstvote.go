package group

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
)

// A member that has just started cannot know whether its log went back (wentback.go). If it did,
// its vote could elect a leader that lacks committed entries. So until the member has learned a
// commit index, it supports no candidate, itself included, that another voter would refuse. A voter
// with the complete log then wins, if it can be reached.
//
// The member asks with a pre-vote in the candidate's name, which changes no state and which every
// release answers. Withholding pre-votes is enough: the elections that skip them are those of a
// new group, and those of members that know a leader.

const (
	// consultTerm marks a pre-vote as such a question. No voter refuses it for its term, and none
	// passes it on.
	consultTerm = math.MaxUint64
	// deferTimeouts is the number of election timeouts after which a member stops asking. A voter
	// with a longer log may be unable to win, for example because its disk has failed, and on an
	// overloaded machine the questions may make every election too slow.
	deferTimeouts = 4
)

var errBetterCandidate = errors.New("the member has just started, and another voter has a longer log than the candidate or knows a leader")

// A firstVote is what a member needs to consult the other voters.
type firstVote struct {
	members  atomic.Pointer[func() ([]Member, error)]
	patience time.Duration             // for the answers; a candidate and then its voter may each use it up
	deferFor time.Duration             // counted from since
	since    atomic.Pointer[time.Time] // the first refusal, or the first request of another candidate
}

// begin starts the time for which the member consults, unless it has begun.
func (f *firstVote) begin() {
	now := time.Now()
	f.since.CompareAndSwap(nil, &now)
}

// mustConsult reports whether the member has to ask the other voters before it supports a request.
func (t *transport) mustConsult(req *raft.RequestPreVoteRequest) bool {
	since := t.first.since.Load()
	expired := since != nil && time.Since(*since) >= t.first.deferFor
	return req.Term != consultTerm && t.committed() == 0 && !expired && mutation.FirstVote.Holds()
}

// refusedByOthers asks the other voters about a candidate. A voter that does not answer in time
// does not count.
func (t *transport) refusedByOthers(req *raft.RequestPreVoteRequest) bool {
	list := t.first.members.Load()
	if list == nil {
		return true // Raft is still starting
	}
	members, err := (*list)()
	if err != nil {
		return true
	}
	question := *req
	question.Term = consultTerm
	refusals := make(chan bool, len(members))
	asked := 0
	for _, m := range members {
		if m.Voter && m.ID != t.layer.self && string(m.ID) != string(req.ID) {
			asked++
			go func() { refusals <- t.refuses(raft.ServerID(m.ID), &question) }()
		}
	}
	deadline := time.NewTimer(t.first.patience)
	defer deadline.Stop()
	for range asked {
		select {
		case refused := <-refusals:
			if refused {
				t.first.begin()
				return true
			}
		case <-deadline.C:
			return false
		case <-t.stop:
			return true
		}
	}
	return false
}

// refuses reports whether a voter answers a pre-vote with no. It retries like RequestVote.
func (t *transport) refuses(id raft.ServerID, req *raft.RequestPreVoteRequest) bool {
	ctx, cancel := context.WithTimeout(context.Background(), t.first.patience)
	defer cancel()
	// The library would keep dialing a voter that is down.
	conn, err := t.layer.dial(ctx, cluster.NodeID(id))
	if err != nil {
		return false
	}
	_ = conn.Close()
	for try := 0; try <= maxPool && ctx.Err() == nil; try++ {
		var resp raft.RequestPreVoteResponse
		err := t.NetworkTransport.RequestPreVote(id, raft.ServerAddress(id), req, &resp)
		if err == nil {
			return !resp.Granted
		}
	}
	return false
}

// deliverAfterConsulting passes a pre-vote to Raft unless another voter refuses its candidate. It
// runs outside deliver's lock, because two members may ask each other at the same time.
func (t *transport) deliverAfterConsulting(rpc raft.RPC, req *raft.RequestPreVoteRequest) {
	t.first.begin()
	if t.refusedByOthers(req) {
		reject(rpc, errBetterCandidate)
		return
	}
	select {
	case t.rpcs <- rpc:
	case <-t.stop:
	}
}
