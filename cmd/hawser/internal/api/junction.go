package api

// A Junction places a volume on a directory of another.
type Junction struct {
	FilePath        // starts with a volume that is in no junction
	Volume   string `json:"volume"`
	State    string `json:"state"` // adding, active, lost, removing or removed
	// Inherits means that the exports around the junction apply to the clients that match none of the volume.
	Inherits bool `json:"inherits"`
	// Notices say how AddJunction or RemoveJunction has changed the access to the volume, and its protection.
	Notices []string `json:"notices,omitempty"`
}

// JunctionLost is the state of a junction that would be active, but whose directory a recovery has lost.
const JunctionLost = "lost"

// A JunctionRequest names a junction. Only AddJunction needs the volume.
type JunctionRequest struct {
	FilePath
	Volume string `json:"volume,omitempty"`
}
