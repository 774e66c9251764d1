package vfs

import (
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/mutation"
)

// A call is one mutating call of a request, in one volume. Its commands carry its origin, so
// that each executes once, whichever front-ends send it.
type call struct {
	m      *mount
	r      *Request
	origin fsm.Origin // origin of the next command; zero if there is none
	replay bool       // it may have been executed
}

// begin starts a mutating call. Calls are identified by their number, so it must precede
// anything that could differ in a replay.
func (s *System) begin(r *Request, f File) (call, error) {
	n := r.NextCall()
	m, err := s.mount(f)
	if err == nil && !f.Live() {
		err = cluster.EROFS
	}
	c := call{m: m, r: r, origin: fsm.Origin{
		Session: n.Session, Slot: n.Slot, Seq: n.Seq, Sum: n.Sum, Op: n.Op, Sub: n.Number, Ordered: n.Ordered,
	}}
	c.replay = n.Replay && !c.origin.IsZero()
	return c, err
}

// stored returns the result of the call's last command, if all or part of the call was executed
// before. It depends only on the origin, because the command's file may no longer exist.
func (c *call) stored() (s fsm.StoredResult, ok bool, err error) {
	if !c.replay {
		return s, false, nil
	}
	// The read index covers every command of an earlier front-end, which was fenced before this
	// one began to serve its clients.
	if err := c.m.replica.strict(c.r); err != nil {
		return s, false, err
	}
	s, ok = fsm.LoadResult(c.m.View.Reader, &c.origin)
	return s, ok, nil
}

// executed returns the stored result of the call's final command, which has the given kind. done
// is true if there is one, or if err prevents knowing. If only a preparatory command of a kind
// in steps was executed, the call resumes after it.
func (c *call) executed(kind fsm.Kind, steps ...fsm.Kind) (body []byte, done bool, err error) {
	s, ok, err := c.stored()
	if err != nil || !ok || mutation.StoredFirst.Broken() {
		return nil, err != nil, err
	}
	body, err = fsm.SplitResult(s.Result)
	switch {
	case s.Kind == kind || s.Kind == 0 || err != nil && slices.Contains(steps, s.Kind):
		return body, true, err
	case slices.Contains(steps, s.Kind):
		c.origin.Step = s.Step + 1
		return nil, false, nil
	}
	return nil, true, cluster.EREPLAY // the origin belongs to a different request
}

// resume is like executed, for a call of several steps. res is the result of the last executed
// step, and done reports that none remain.
func (c *call) resume(kind fsm.Kind) (res volume.AttrResult, done bool, err error) {
	s, ok, err := c.stored()
	if err != nil || !ok {
		return res, err != nil, err
	}
	body, err := fsm.SplitResult(s.Result)
	switch {
	case err != nil:
		return res, true, err
	case s.Kind != kind:
		return res, true, cluster.EREPLAY
	}
	c.origin.Step = s.Step + 1
	res, err = volume.DecodeAttrResult(body)
	return res, err != nil || !res.More, err
}

// propose executes the call's next command, unless a read shows that it fails. It returns EAGAIN if
// the command had no effect because this front-end was fenced. It does not retry, because the client
// may have made newer changes through another node.
func (c *call) propose(b fsm.Body) ([]byte, error) {
	if err := c.refusal(b); err != nil {
		return nil, err
	}
	s, err := c.m.proposer.leasedSession(c.r)
	if err != nil {
		return nil, err
	}
	body, _, err := c.m.proposer.proposeFrom(s, c.r, &c.origin, b)
	if errors.Is(err, cluster.EFENCED) {
		err = cluster.EAGAIN
	}
	return body, err
}

// once executes the call's only command, unless it was executed before, and
// returns its result.
func (c *call) once(b fsm.Body) ([]byte, error) {
	if body, done, err := c.executed(b.Kind()); done {
		return body, err
	}
	return c.propose(b)
}

// remember caches the attributes from the call's command in the request, except in a replay,
// where they may be old.
func (c *call) remember(a *Attr) {
	if !c.replay {
		c.r.remember(c.m.ID, a)
	}
}
