package backup

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
)

// A Form is the part of a class that needs certain disks.
type Form struct {
	Copies    uint8             `json:"copies"`
	MinCopies uint8             `json:"min_copies,omitempty"`
	Code      cluster.Code      `json:"code,omitzero"`
	Disk      cluster.DiskClass `json:"disk,omitempty"`
}

// FormOf returns the form of a class.
func FormOf(c cluster.Class) Form { return Form{max(c.Copies, 1), c.MinCopies, c.Code, c.Disk} }

// Apply returns a class with this form.
func (f Form) Apply(c cluster.Class) cluster.Class {
	c.Copies, c.MinCopies, c.Code, c.Disk = f.Copies, f.MinCopies, f.Code, f.Disk
	return c
}

// String returns the form as arguments of `hawser class set`.
func (f Form) String() string {
	text := fmt.Sprint("copies=", f.Copies)
	if f.MinCopies != 0 {
		text += fmt.Sprint(" min_copies=", f.MinCopies)
	}
	if !f.Code.IsZero() {
		text += fmt.Sprint(" ec=", f.Code)
	}
	if f.Disk != cluster.AnyDisk {
		text += fmt.Sprint(" disk=", f.Disk)
	}
	return text
}

// The parts of a form that Nearest can drop, from the least to the most valuable.
const (
	dropMinCopies = 1 << iota
	dropDisk
	dropCode

	dropAll = 1<<iota - 1
)

// Nearest returns f if it fits, and otherwise drops the least of it that makes it fit. Copies
// replace a code, as many as are needed to survive the same number of failures, up to three.
func (f Form) Nearest(fits func(Form) (bool, error)) (Form, error) {
	for dropped := range dropAll {
		if ok, err := fits(f.without(dropped)); ok || err != nil {
			return f.without(dropped), err
		}
	}
	return f.without(dropAll), nil // any cluster takes plain copies
}

func (f Form) without(parts int) Form {
	if parts&dropMinCopies != 0 {
		f.MinCopies = 0
	}
	if parts&dropDisk != 0 {
		f.Disk = cluster.AnyDisk
	}
	if parts&dropCode != 0 && !f.Code.IsZero() {
		f.Copies, f.Code = min(3, max(f.Copies, f.Code.M+1)), cluster.Code{}
	}
	return f
}
