package mutation

// Env is the environment variable that names the bug with which a process runs.
const Env = "HAWSER_MUTATION"

// A Bug is a set of broken rules that the tests of whole nodes must detect. It has several
// rules if one of them would otherwise make up for another.
type Bug struct {
	Name   string
	Effect string
	Rules  []Rule
}

// Bugs returns the bugs that Env can name.
func Bugs() []Bug {
	bug := func(name, effect string, rules ...Rule) Bug { return Bug{name, effect, rules} }
	return []Bug{
		// Raft and reads.
		bug("nosync", "the Raft log is never synced", SyncLog),
		bug("earlyack", "a follower acknowledges entries before they are on its disk", FollowerSyncs),
		bug("joinedack", "a follower acknowledges joined appends before their shared sync", JoinedSyncs),
		bug("minority", "an append that fails counts towards the quorum", AppendReplied),
		bug("oldterm", "a pipeline sends the commit index of a later term", PipelineTerm),
		bug("restore", "a replica keeps its old table of writers when it installs a snapshot", RestoreWriters),
		bug("resend", "a command that is proposed again executes again", LaneOnce),
		bug("noconfirm", "a leader gives out read indexes without asking a quorum", ConfirmLeader),
		bug("joinlate", "a read takes the read index of a round that began before it", FreshRound),
		bug("firstvote", "a member whose log went back helps to elect a leader that lacks entries", FirstVote),
		bug("leasegate", "the leader does not wait for the holders of read leases", LeaseGate),
		bug("forever", "a read lease never expires", LeaseExpires),
		bug("stale", "strict reads never synchronize", StrictReads),
		bug("createscope", "a read under a lease ignores the creates in its directory", CreateScope),
		bug("namescope", "a read under a lease ignores the removal of its file", NameScope),
		bug("newinode", "a read under a lease takes an inode that is being created for a deleted one", UnknownInode),
		bug("refusestale", "a change is refused by a replica that lags", RefusalCurrent),

		// Failover and locks.
		bug("nofence", "the commands of a fenced writer execute", FencedWriter),
		bug("takeover", "a takeover does not fence the previous node", TakeoverFences),
		bug("serving", "a front-end replies without the serving lease", ServingLease),
		bug("twice", "a request that is repeated at another node executes again", OriginOnce),
		bug("refuseown", "a repeated request is refused because of its own change", StoredFirst, RefusalOnce),
		bug("rewrite", "a repeated WRITE is refused without a quorum, and executes again as a new request", RefusalCaughtUp),
		bug("locks", "locks never conflict", LockConflict),
		bug("droplocks", "a takeover drops the clients' locks", TakeoverKeepsLocks),
		bug("undelete", "a deleted volume drops the locks of NFSv3 hosts", DeletionKeepsLocks),
		bug("lostclose", "a CLOSE is confirmed although a crash would lose it", CloseWitnessed),
		bug("closeopen", "a close that is repeated after a crash ends a file that is open again", CloseSparesReopen),
		bug("joinedwrite", "a WRITE that has joined others is answered before their commit", JoinedWaits),
		bug("joinedtwice", "a joined WRITE executes again when it is retransmitted after a failover", JoinedOnce),

		// Garbage collection.
		bug("gcinflight", "the collector deletes blobs that are about to be committed", InFlightBlobs),
		bug("gcfilling", "the collector deletes the copies that repair is making", CollectSettled),
		bug("gcleftover", "a leftover copy is deleted although the members' copies have bad blocks", CollectIntact),
		bug("gcrecoded", "the collector takes the new form of a converted blob for an orphan", RecodedBlobs),
		bug("gcsnapshot", "blobs that only a snapshot needs are freed", SnapshotRefs),
		bug("gcclone", "blobs that only a clone needs are freed", CloneRefs),

		// Copies and repair.
		bug("putnosync", "a store acknowledges copies that it has not synced", SyncBlob),
		bug("putsome", "a put does not wait for its last copy", PutEverywhere),
		bug("lastdisk", "the last disk accepts writes alone once the others count as lost", KeepsMinimum),
		bug("fillshort", "repair omits the last blob of a set", FillEverything),
		bug("lostearly", "a blob counts as lost while a disk that may have it is away", LostAnswered),
		bug("fillopen", "repair fills a new member while clients still write to the set", CloseSet, SetQuiet),

		// Moves between pools.
		bug("movefence", "a move does not fence the old pool", MoveFences),
		bug("movelocks", "a move does not wait for locks", MoveAwaitsLocks),
		bug("movedeleg", "a move does not wait for delegations", MoveAwaitsDelegations),
	}
}
