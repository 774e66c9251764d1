package volume

import "github.com/hawserfs/hawser/internal/mutation"

// A rule is a check on which data safety depends. Mutation tests disable one rule at a time, to
// show that the other tests notice.
type rule uint32

// The rules.
const (
	ruleOwnBlob        rule = 1 << iota // a commit has blobs of its own writer only
	ruleLowWater                        // … that are not below the low-water mark
	ruleOnce                            // … that are not committed already
	ruleNotGarbage                      // … that are not in the delete queue
	ruleEpoch                           // … that were put at the current epoch of their set
	ruleWritable                        // … which is writable
	ruleNewBlob                         // an extent's blob comes with the command
	ruleBlobBounds                      // an extent lies within its blob
	ruleCollect                         // the delete queue keeps what its writer may still commit
	ruleQuiet                           // members of a set with blobs change only while it is read-only
	ruleRetire                          // a set with blobs is not retired
	ruleSetEpoch                        // a set changes only from its current epoch
	ruleConflict                        // locks of different owners exclude each other
	ruleShare                           // opens do not conflict with what others deny
	ruleHeld                            // an unlinked file stays while a writer may have it open
	ruleHeldOver                        // … or a client of a recently fenced writer may
	ruleReaped                          // nothing is added to a file that is being reaped
	ruleStates                          // an unlinked file stays while a state of it is recorded
	ruleSameBytes                       // inline bytes move only if they equal those in the new blob
	ruleSameExtent                      // a range moves only if it still maps to the same part of the same blob
	ruleMarked                          // a file's mark is removed only if it was not marked again since the scan
	ruleSetCode                         // a set's code never changes
	ruleRecodeSame                      // a blob's new form has the bytes of the old one
	ruleRecodeFrom                      // a blob is recoded from the form that was read
	ruleConversionEnds                  // a finished conversion accepts no reports
	ruleSetDisk                         // a set's disk class never changes
	ruleDelegated                       // a write delegation excludes the write opens and locks of other clients
)

// rulesOff has the rules that a test has switched off.
var rulesOff rule

// on reports whether a rule is in force. Only mutation tests switch rules off.
func on(r rule) bool { return !mutation.Enabled || rulesOff&r == 0 }
