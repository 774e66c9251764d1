package cluster

// A Level is a cluster's feature level: the set of Raft commands, peer messages
// and on-disk formats that its nodes may use. It only rises, and only after every
// node supports the new level.
//
// Nodes learn of a new level at different moments. The level therefore decides
// what a node proposes, sends or writes, never what it accepts or how a state
// machine applies a command.
type Level uint16

// The feature levels. Their numbers are stored. Releases 0.1 to 0.8 have the levels 1, 5, 6, 7, 8, 9,
// 10 and 11. Only the replay of old logs and the opening of old data name a level below OldestLevel.
const (
	Level1  Level = 1 // also the level of data that records none
	Level2  Level = 2
	Level3  Level = 3
	Level4  Level = 4
	Level5  Level = 5
	Level6  Level = 6
	Level7  Level = 7
	Level8  Level = 8
	Level9  Level = 9
	Level10 Level = 10
	Level11 Level = 11
	Level12 Level = 12

	// OldestLevel is the lowest level at which this program serves, which is that of the previous
	// release. It also opens data of every lower level, and raises that level before it serves.
	OldestLevel = Level11
	// NewestLevel is the highest level that this program supports.
	NewestLevel = Level12
)
