package group

import "github.com/hashicorp/raft"

// A prefetcher is a state machine that can prepare for commands before they are committed.
// Prefetch must not block.
type prefetcher interface {
	Prefetch(commands [][]byte)
}

// minPrefetch is the smallest append that is prefetched. A group with smaller ones has time to
// apply them, and waking another goroutine would cost more than it saves.
const minPrefetch = 8

// prefetch shows the state machine the commands among entries that are about to be appended.
func (s *logStore) prefetch(logs []*raft.Log) {
	if s.prefetcher == nil || len(logs) < minPrefetch {
		return
	}
	commands := make([][]byte, 0, len(logs))
	for _, l := range logs {
		if l.Type == raft.LogCommand {
			commands = append(commands, l.Data)
		}
	}
	s.prefetcher.Prefetch(commands)
}
