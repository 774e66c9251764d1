package shardset

// A Tally counts files and directories by the reason for which the user is told about them.
type Tally []Count

// A Count is the part of a Tally for one reason.
type Count struct {
	Reason  string `json:"reason"`
	Count   int64  `json:"count"`
	Example string `json:"example"`
}

// Add counts a path.
func (t *Tally) Add(path, reason string) {
	for i, c := range *t {
		if c.Reason == reason {
			(*t)[i].Count++
			return
		}
	}
	*t = append(*t, Count{Reason: reason, Count: 1, Example: path})
}
