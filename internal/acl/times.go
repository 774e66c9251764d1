package acl

import "github.com/hawserfs/hawser/cluster"

// ValidDelegatedTimes reports whether set, which has SetDelegated, changes nothing but the times
// of a regular file.
func ValidDelegatedTimes(set *cluster.SetAttr, t cluster.FileType) bool {
	return t == cluster.TypeRegular && set.Mask&^(cluster.SetDelegated|cluster.SetAtime|cluster.SetMtime) == 0
}

// WithDelegatedTimes returns a with the times that the holder of a write delegation reports (RFC
// 9754 §5). A new modification time also advances the ctime, up to now. The caller advances the
// change attribute if the modification time differs.
//
// The RFC ignores a time that is before the file's, and limits one that is in the future to now.
// That applies here only to a user who could not set the same times with an ordinary SETATTR.
// Linux reports the times that the owner has set with utimensat(2) in no other way, so those rules
// would discard the times that tar and cp -p restore.
func WithDelegatedTimes(a cluster.Attr, cred *cluster.Cred, set *cluster.SetAttr, now cluster.Time) cluster.Attr {
	anyTime := MaySet(&a, cred, set)
	accept := func(stored, reported cluster.Time) cluster.Time {
		if anyTime {
			return reported
		}
		return max(stored, min(reported, now))
	}
	if set.Mask&cluster.SetAtime != 0 {
		a.Atime = accept(a.Atime, set.Atime)
	}
	if mtime := accept(a.Mtime, set.Mtime); set.Mask&cluster.SetMtime != 0 && mtime != a.Mtime {
		a.Mtime, a.Ctime = mtime, max(a.Ctime, min(mtime, now))
	}
	return a
}
