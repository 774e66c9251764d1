package api

import (
	"bytes"
	"encoding/json"
)

// A QuotaKind says what a quota applies to.
type QuotaKind string

// The kinds of quotas.
const (
	QuotaTree      QuotaKind = "tree"       // a directory tree or a volume
	QuotaEachChild QuotaKind = "each-child" // the limits that new subdirectories get
	QuotaUser      QuotaKind = "user"
	QuotaGroup     QuotaKind = "group"
)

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
	Path      string    `json:"path"`           // for a user or group, the path of the volume
	Kind      QuotaKind `json:"kind,omitempty"` // default: QuotaTree
	ID        uint32    `json:"id,omitempty"`   // of the user or group
	Size      *uint64   `json:"size,omitempty"`
	Files     *uint64   `json:"files,omitempty"`
	SoftSize  *uint64   `json:"soft_size,omitempty"`
	SoftFiles *uint64   `json:"soft_files,omitempty"`
}

// A Quota describes limits, of which 0 means none, and their usage. Files include
// directories. For QuotaEachChild, the usage is that of the whole tree.
type Quota struct {
	Path      string     `json:"path"`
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
}

// DiskUsage is the usage of a tree that has counters.
type DiskUsage struct {
	Path     string `json:"path"`
	Bytes    uint64 `json:"bytes"`
	Files    uint64 `json:"files"`
	Counting bool   `json:"counting"` // the usage is incomplete
}

func (r *QuotaRequest) extend() (extended, *string) {
	type fields QuotaRequest
	return &struct {
		*fields
		exactPath
	}{fields: (*fields)(r)}, &r.Path
}

// MarshalJSON adds "path_base64" if the path is not UTF-8.
func (r QuotaRequest) MarshalJSON() ([]byte, error) { return marshalPath(&r) }

func (q *Quota) extend() (extended, *string) {
	type fields Quota
	return &struct {
		*fields
		exactPath
	}{fields: (*fields)(q)}, &q.Path
}

// MarshalJSON adds "path_base64" if the path is not UTF-8.
func (q Quota) MarshalJSON() ([]byte, error) { return marshalPath(&q) }

func (u *DiskUsage) extend() (extended, *string) {
	type fields DiskUsage
	return &struct {
		*fields
		exactPath
	}{fields: (*fields)(u)}, &u.Path
}

// MarshalJSON adds "path_base64" if the path is not UTF-8.
func (u DiskUsage) MarshalJSON() ([]byte, error) { return marshalPath(&u) }

// UnmarshalJSON restores the path of a quota in a list.
func (q *Quota) UnmarshalJSON(b []byte) error { return decode(json.NewDecoder(bytes.NewReader(b)), q) }
