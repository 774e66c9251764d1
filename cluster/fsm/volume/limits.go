package volume

import "github.com/hawserfs/hawser/internal/mutation"

// A limit is a bound that decides the outcome of a command. Logs replay with it, so a release can
// never change it.
type limit int

const (
	// maxTruncate is the most records that a truncation frees at once.
	maxTruncate limit = MaxPunch

	// maxLocks bounds the locks on one inode, because a command may have to read all of them.
	maxLocks limit = 16384

	// maxStates bounds the states of one file, because a command may have to read all
	// of them. It allows a state for each of maxLocks. Only PutStates may exceed it, for the opens
	// of an unlinked file, which then gets no new state or lock.
	maxStates limit = 32768

	// countStep is how many directories and entries one CountQuotas visits.
	countStep limit = 256

	// minImpliedFiles is how many files even a small limit on size allows; see Quota.implyFiles.
	minImpliedFiles limit = 100_000
)

// loweredLimits has the values that a test has substituted for limits. It exists
// only under the build tag "mutation".
var loweredLimits map[limit]int

// value returns the limit that is in force.
func (l limit) value() int {
	if mutation.Enabled {
		if n, ok := loweredLimits[l]; ok {
			return n
		}
	}
	return int(l)
}
