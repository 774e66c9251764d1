package api

import "time"

// A RemoveTreeRequest removes a file, or a directory with everything in it.
type RemoveTreeRequest struct {
	FilePath
	// Keep is how long the removal can be undone. The default is volumes.keep_removed.
	Keep *time.Duration `json:"keep_ns,omitempty"`
	// Now is the same as a Keep of 0.
	Now bool `json:"now,omitempty"`
	// MissingOK makes the call succeed if nothing is at the path. The result then has no ID.
	MissingOK bool `json:"missing_ok,omitempty"`
}

// A Removal is a file or tree that has left the namespace, and is not freed yet.
type Removal struct {
	FilePath           // where it was
	ID       string    `json:"id"` // unique in its volume
	Removed  time.Time `json:"removed,omitzero"`
	Due      time.Time `json:"due,omitzero"` // when freeing begins
	// Freeing means that the removal can no longer be undone.
	Freeing    bool   `json:"freeing"`
	FreedFiles uint64 `json:"freed_files"` // including directories
	FreedBytes uint64 `json:"freed_bytes"`
	// Size is missing until the volume's leader has counted the tree.
	Size *RemovalSize `json:"size,omitempty"`
	// Origin is the innermost directory of the path that has been neither moved nor replaced since the removal. Only lists have it.
	Origin FilePath `json:"origin,omitzero"`
	// Automatic means that it holds what a migration or a rule has deleted below the path.
	Automatic bool `json:"automatic,omitempty"`
	// InUse means that the path is a hidden name, which a client removes when it no longer uses the file. There is no undo.
	InUse *FileUser `json:"in_use,omitempty"`
	// Restored is how many of those entries an undo has brought back.
	Restored uint64 `json:"restored,omitempty"`
	// EndedSeals is how many seals of users RemoveTree has ended. An undo does not bring them back.
	EndedSeals int `json:"ended_seals,omitempty"`
}

// A FileUser has removed a file that is still in use on their machine.
type FileUser struct {
	UID     uint32 `json:"uid"`
	Machine string `json:"machine"` // the name that an NFSv4 client gives itself, or the address of an NFSv3 client
}

// A RemovalSize is the size of a removal before freeing. A file's bytes are divided among its hard links.
type RemovalSize struct {
	Files uint64 `json:"files"` // including directories
	Bytes uint64 `json:"bytes"`
}

// A RemovalRequest selects a removal of a path by its ID. Without one, UndoRemoval takes the
// latest, and FreeRemoval the only one. UndoRemoval also takes a path within an automatic removal.
type RemovalRequest struct {
	FilePath
	ID string `json:"id,omitempty"`
	// To is another path in the same volume, at which UndoRemoval restores the tree.
	To *FilePath `json:"to,omitempty"`
}

// A MoveTreeRequest moves a file, or a directory with everything in it, to an unused path in the same volume.
type MoveTreeRequest struct {
	FilePath
	To FilePath `json:"to"`
}
