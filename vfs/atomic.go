package vfs

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A Stamp is a file's size, mtime and ctime.
type Stamp = cluster.Stamp

// atomicOptions are checks and reports that a request wants within its command. An FS may
// ignore them, so callers also make the checks beforehand.
type atomicOptions struct {
	track, checkCtime       bool
	ctime                   Time
	directory, nonDirectory bool
}

// A transition is the effect of one command on a file.
type transition struct {
	before Stamp
	after  Attr
	ok     bool
}

// RequireCtime asks Setattr to fail with ECONFLICT unless the file has this ctime. It only
// closes the race after the caller's own check: an FS may ignore it.
func (r *Request) RequireCtime(ctime Time) { r.atomic.checkCtime, r.atomic.ctime = true, ctime }

// RequireDirectory asks Remove to remove only a directory (else ENOTDIR), or only a
// non-directory (else EISDIR). Like RequireCtime, it may be ignored.
func (r *Request) RequireDirectory(directory bool) {
	r.atomic.directory, r.atomic.nonDirectory = directory, !directory
}

// TrackTransition asks Setattr and Write to record their Transition.
func (r *Request) TrackTransition() { r.atomic.track = true }

// Transition returns a file's attributes immediately before and after r changed it, with no
// other change in between. ok is false if they are unknown, as for a retransmitted write. Of the
// writes that are committed together, only one has the transition.
func (r *Request) Transition() (before Stamp, after Attr, ok bool) {
	return r.transition.before, r.transition.after, r.transition.ok
}

// recordTransition keeps the result of a command, if the request has asked for it.
func (c *call) recordTransition(res *volume.AttrResult) {
	if res.HasBefore {
		c.r.transition = transition{res.Before, c.m.inodes.show(c.r, res.Attr), true}
	}
}
