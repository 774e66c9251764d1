package api

import (
	"time"
)

// A QuotaKind says what a quota applies to.
type QuotaKind string

// The kinds of quotas.
const (
	QuotaTree      QuotaKind = "tree"       // a directory tree or a volume
	QuotaEachChild QuotaKind = "each-child" // the limits that new subdirectories get
	QuotaUser      QuotaKind = "user"
	QuotaGroup     QuotaKind = "group"
	QuotaEachUser  QuotaKind = "each-user"  // the default for the users of a volume
	QuotaEachGroup QuotaKind = "each-group" // the default for its groups
)

// IsDefault reports whether k is the default quota of users or of groups.
func (k QuotaKind) IsDefault() bool { return k == QuotaEachUser || k == QuotaEachGroup }

// HasUsage reports whether a quota of kind k limits a usage, and does not only give limits to others.
func (k QuotaKind) HasUsage() bool { return k != QuotaEachChild && !k.IsDefault() }

// A QuotaState compares a quota's usage with its limits.
type QuotaState string

// The states of a quota.
const (
	QuotaOK       QuotaState = "ok"
	QuotaOverSoft QuotaState = "over-soft-limit"
	QuotaFull     QuotaState = "full"
)

// A QuotaRequest selects a quota. In SetQuota, a nil limit stays as it is, and 0 removes it.
type QuotaRequest struct {
	FilePath            // for a user or group, the path of the volume
	Kind      QuotaKind `json:"kind,omitempty"` // default: QuotaTree
	ID        uint32    `json:"id,omitempty"`   // of the user or group
	Size      *uint64   `json:"size,omitempty"`
	Files     *uint64   `json:"files,omitempty"`
	SoftSize  *uint64   `json:"soft_size,omitempty"`
	SoftFiles *uint64   `json:"soft_files,omitempty"`
	// Grace is only for a default quota. It is how long any user or group may exceed a soft limit.
	Grace *time.Duration `json:"grace_ns,omitempty"`
}

// A Quota describes limits, of which 0 means none, and their usage. Files include
// directories. For QuotaEachChild and for defaults, the usage is that of the whole tree.
type Quota struct {
	FilePath
	Kind      QuotaKind  `json:"kind"`
	ID        uint32     `json:"id"`
	Size      uint64     `json:"size"`
	Files     uint64     `json:"files"`
	SoftSize  uint64     `json:"soft_size"`
	SoftFiles uint64     `json:"soft_files"`
	UsedBytes uint64     `json:"used_bytes"`
	UsedFiles uint64     `json:"used_files"`
	Counting  bool       `json:"counting"` // the usage is incomplete
	State     QuotaState `json:"state"`
	// Covered means that a junction covers the directory, so the quota limits nothing. Only lists have it.
	Covered bool `json:"covered,omitempty"`
	// Grace is the grace period of a default quota.
	Grace time.Duration `json:"grace_ns,omitempty"`
	// Inherited means that a user or group has no quota of its own, and that the limits are the default's.
	Inherited bool `json:"inherited,omitempty"`
	// GraceUntil is when a soft limit that a user or group exceeds begins or began to be enforced.
	GraceUntil time.Time `json:"grace_until,omitzero"`
}

// DiskUsage is the usage of a tree that has counters.
type DiskUsage struct {
	FilePath
	Bytes    uint64 `json:"bytes"`
	Files    uint64 `json:"files"`
	Counting bool   `json:"counting"` // the usage is incomplete
	// OmitsJunctions is set only by a command in a mount, whose result lacks the volumes in the tree's junctions.
	OmitsJunctions bool `json:"omits_junctions,omitempty"`
}

// MaxQuotaNesting bounds the quota trees around a file, because each write updates them all.
const MaxQuotaNesting = 32
