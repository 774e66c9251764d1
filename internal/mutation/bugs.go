package mutation

// Env is the environment variable that names the bug with which a process runs.
const Env = "HAWSER_MUTATION"

// A Bug is a broken rule that the tests of whole nodes must detect.
type Bug struct {
	Name   string
	Rule   Rule
	Effect string
}

// Bugs returns the bugs that Env can name.
func Bugs() []Bug {
	return []Bug{
		// Raft and reads.
		{"nosync", SyncLog, "the Raft log is never synced"},
		{"oldterm", PipelineTerm, "a pipeline sends the commit index of a later term"},
		{"leasegate", LeaseGate, "the leader does not wait for the holders of read leases"},
		{"forever", LeaseExpires, "a read lease never expires"},
		{"stale", StrictReads, "strict reads never synchronize"},

		// Failover and locks.
		{"nofence", FencedWriter, "the commands of a fenced writer execute"},
		{"serving", ServingLease, "a front-end replies without the serving lease"},
		{"locks", LockConflict, "locks never conflict"},
	}
}
