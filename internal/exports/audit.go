package exports

import (
	"errors"
	"slices"
	"strings"
)

// An AuditLevel says which requests of a rule the access log records. Each level includes the one before it.
type AuditLevel uint8

// The values of the option audit=.
const (
	AuditNone    AuditLevel = iota
	AuditChanges            // requests that change a file or a directory
	AuditAccess             // reads and refusals too
)

var auditNames = []string{AuditNone: "none", AuditChanges: "changes", AuditAccess: "access"}

func parseAuditLevel(name string) (AuditLevel, error) {
	i := slices.Index(auditNames, name)
	if i < 0 {
		return AuditNone, errors.New("expected none, changes or access")
	}
	return AuditLevel(i), nil
}

// DeclinesAudit reports whether r states audit=none, and so does not inherit the level of an export around it.
func (r *Rule) DeclinesAudit() bool {
	return r.Options.Audit == AuditNone && strings.Contains(r.written, "audit=")
}

// HighestAudit returns the highest level among the export's rules.
func (e *Export) HighestAudit() (level AuditLevel) {
	for i := range e.Rules {
		level = max(level, e.Rules[i].Options.Audit)
	}
	return level
}
