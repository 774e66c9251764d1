package volume

import (
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// These limits on active seals in a volume must not change: logs replay with them.
const (
	MaxSealsOfUser  = 16
	MaxSealsOfUsers = 768 // the rest of MaxSeals is left for administrators and imports
)

// linkedSealPatience is the age at which a seal with unseen links stops waiting. It must not change: logs replay with it.
const linkedSealPatience = cluster.Time(time.Minute)

// A SealUser is the user of a mount who seals or unseals. The zero value is an administrator or a job.
//
// A user's seal marks only that user's inodes, and fails if one of them has a name outside the tree.
// So a finished seal freezes no file of another user, and no entry of another directory.
type SealUser struct {
	Set bool
	UID uint32
}

// UserSealing returns the SealUser with an id.
func UserSealing(uid uint32) SealUser { return SealUser{Set: true, UID: uid} }

// maySeal reports whether u may freeze an inode.
func (u SealUser) maySeal(a *cluster.Attr) bool { return !u.Set || u.UID == 0 || u.UID == a.UID }

// MayEnd reports whether u may unseal s. Even root on a client cannot end an administrator's seal.
func (u SealUser) MayEnd(s *Seal) bool { return !u.Set || s.User.Set && (u.UID == 0 || u == s.User) }

// appendTo appends u as the last field of a command, which older releases lack.
func (u SealUser) appendTo(dst []byte) []byte {
	if !u.Set {
		return dst
	}
	return codec.AppendUvarint(codec.AppendBool(dst, true), uint64(u.UID))
}

func (u *SealUser) decode(d *codec.Dec) {
	if d.Len() == 0 {
		return
	}
	u.Set, u.UID = d.Bool(), d.Uvarint32()
	if !u.Set {
		d.Fail()
	}
}

// UserSealRefusal returns why a user cannot begin a seal of dir: EPERM for another's directory, EEXIST
// if it has a seal, EROFS in a sealed tree or a mirror, EINVAL above a sealed tree, or EDQUOT.
func (v View) UserSealRefusal(dir *cluster.Attr, user SealUser) cluster.Errno {
	other, overlaps := v.OverlappingSeal(dir.Ino)
	switch {
	case !user.maySeal(dir):
		return cluster.EPERM
	case overlaps && other.Dir == dir.Ino:
		return cluster.EEXIST
	case overlaps && v.ancestors(dir.Ino)[other.Dir], isMirror(v.Reader):
		return cluster.EROFS
	case overlaps:
		return cluster.EINVAL
	}
	own, all := 0, 0
	for _, s := range v.Seals() {
		if !s.State.Active() || !s.User.Set {
			continue
		}
		all++
		if s.User == user {
			own++
		}
	}
	if own >= MaxSealsOfUser || all >= MaxSealsOfUsers {
		return cluster.EDQUOT
	}
	return cluster.OK
}

// UserSealsAround returns the active seals that users have of dir, of an ancestor or of a descendant.
func (v View) UserSealsAround(dir cluster.Ino) (seals []Seal) {
	above := v.ancestors(dir)
	for _, s := range v.Seals() {
		if s.User.Set && s.State.Active() && (above[s.Dir] || v.ancestors(s.Dir)[dir]) {
			seals = append(seals, s)
		}
	}
	return seals
}

// UserSealsIn returns the active seals that users have of dir or of a descendant.
func (v View) UserSealsIn(dir cluster.Ino) []Seal {
	return slices.DeleteFunc(v.UserSealsAround(dir), func(s Seal) bool { return !v.ancestors(s.Dir)[dir] })
}

// dropFailedSeals deletes the oldest failed seals of a user, so that they do not accumulate.
func dropFailedSeals(tx *fsm.Tx, user SealUser) {
	var failed []uint64
	for _, s := range (View{Reader: tx}).Seals() {
		if s.User == user && !s.State.Active() {
			failed = append(failed, s.ID)
		}
	}
	for ; len(failed) >= MaxSealsOfUser; failed = failed[1:] {
		deleteSeal(tx, failed[0])
	}
}

// waitsTooLong reports whether a user's seal must fail instead of waiting for the writers of a file. The unseen
// names of marked files may be outside the tree, where neither their directory's owner nor a rule can remove
// them meanwhile. A delegation ends in bounded time, but the user decides how long a file stays open.
func (s *Seal) waitsTooLong(tx *fsm.Tx, file cluster.Ino) bool {
	v := View{Reader: tx}
	return s.outOfPatience(tx.Time()) && !v.WriteDelegated(file)
}

func (s *Seal) outOfPatience(now cluster.Time) bool {
	return s.unseenLinks > 0 && now-s.Since >= linkedSealPatience
}

// adopt makes a user's seal an administrator's.
func (s *Seal) adopt(tx *fsm.Tx) {
	if s.User.Set {
		s.User, s.unseenLinks = SealUser{}, 0
		storeSeal(tx, s)
	}
}
