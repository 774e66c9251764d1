package api

import "github.com/hawserfs/hawser/cmd/hawser/internal/jobs/treescan"

// A UsageRequest asks for the usage of any file or tree, with rows for its subdirectories or
// for groups of its files.
type UsageRequest struct {
	Path  string
	Depth int
	By    string // "user", "group", "age" or "class"
	Top   int    // keeps the largest rows; without By, it implies a Depth of at least 1
	// OmitCovered leaves out the directories that junctions cover, for a caller that scans their volumes.
	OmitCovered bool
}

// A UsageRow is the usage of a directory, or of a group of files.
type UsageRow struct {
	FilePath
	Group string `json:"group,omitempty"` // a user or group id, an age or a class
	treescan.Usage
	OmitsJunctions bool `json:"omits_junctions,omitempty"` // as in DiskUsage
}

// A UsageEvent holds the next rows of a scan, if any.
type UsageEvent struct {
	Rows  []UsageRow `json:"rows,omitempty"`
	Files uint64     `json:"files"` // counted so far
}

// A FindRequest selects files in a tree.
type FindRequest struct {
	Path string
	treescan.Filter
	Attrs bool // return attributes as well as names
	// OmitCovered is as in UsageRequest. RootName, if set, is the name by which Path itself matches.
	OmitCovered bool
	RootName    string
}

// A FindEvent holds the next matches. Their paths are relative to that of the request.
type FindEvent struct {
	Listings []treescan.Listing `json:"listings"`
}

// A FindSummary ends a search.
type FindSummary struct {
	Matches uint64 `json:"matches"`
}
