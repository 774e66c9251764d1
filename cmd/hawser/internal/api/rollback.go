package api

// A RollbackRequest makes the directory at Path equal to its state in a snapshot.
type RollbackRequest struct {
	FilePath
	Snapshot string `json:"snapshot"`
}

// A Rollback counts what a rollback has changed, or would change.
type Rollback struct {
	Removed  uint64     `json:"removed"`  // names that the snapshot does not have
	Replaced uint64     `json:"replaced"` // names that get other contents
	Restored uint64     `json:"restored"` // names that come back
	Reset    uint64     `json:"reset"`    // files and directories that get their old attributes
	Writing  uint64     `json:"writing"`  // files that NFSv4 clients have open for writing
	Losses   []FilePath `json:"losses"`   // the first paths that are removed or replaced
	// Undo names the snapshot of the state before. It is empty if nothing was changed.
	Undo string `json:"undo,omitempty"`
}

// A RollbackProgress counts the steps of a rollback. The first one precedes all changes.
type RollbackProgress struct {
	Undo  string `json:"undo"`
	Done  uint64 `json:"done"`
	Total uint64 `json:"total"`
}
