package accesslog

import (
	"log/slog"
	"path/filepath"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/pathfind"
	"github.com/hawserfs/hawser/internal/fileaudit"
	"github.com/hawserfs/hawser/internal/problem"
)

// Names tells the paths of files. It is a *pathfind.Namer.
type Names interface {
	Found(t fileaudit.Target, isDir bool)
	Locate(fileaudit.Target) pathfind.Location
}

// Config configures a Log.
type Config struct {
	Node cluster.NodeID
	Dir  string // is created with the first record
	Size int64  // of all files together, in bytes
	// Spare is node.data. The log must not fill its disk, and keeps its marker there.
	Spare  string
	Names  Names
	Logger *slog.Logger
	// FileAt returns the inode at a path of the form /VOLUME/REST in this node's replica, or 0 for a directory or a missing file.
	FileAt func(path string) cluster.Ino
}

// A Log is a fileaudit.Recorder. It uses no disk and no timer until it gets a record.
type Log struct {
	node     cluster.NodeID
	names    Names
	fileAt   func(path string) cluster.Ino
	files    *files
	queue    *queue
	summary  *summary
	searches chan struct{} // has an element for each running search
}

// Open returns a node's log, which must be closed.
func Open(c Config) *Log {
	s := newShares(c)
	return open(c, s.common, s)
}

func open(c Config, f *files, out output) *Log {
	l := &Log{node: c.Node, names: c.Names, fileAt: c.FileAt, files: f, summary: newSummary(), searches: make(chan struct{}, maxSearches)}
	// A lost record must not stand for later events.
	l.queue = startQueue(c.Node, out, &marker{path: filepath.Join(c.Spare, "audit.open")}, l.summary.clear, c.Logger)
	return l
}

// Close writes and syncs the queued records. It waits only for a bounded time.
func (l *Log) Close() { l.queue.close() }

// Found implements fileaudit.Recorder.
func (l *Log) Found(t fileaudit.Target, isDir bool) { l.names.Found(t, isDir) }

// Record implements fileaudit.Recorder.
func (l *Log) Record(e fileaudit.Event) {
	var batch uint64
	if e.IsSummarized() {
		batch = l.addOnce(&e)
	} else {
		batch = l.queue.add(l.encode(&e), e.IsChange())
	}
	if e.IsChange() {
		l.queue.await(batch)
	}
}

// addOnce queues the record of an event, unless a recent one stands for it. It returns the batch that has the record.
func (l *Log) addOnce(e *fileaudit.Event) uint64 {
	key := l.summary.keyOf(e)
	if batch, ok := l.summary.find(key); ok {
		return batch
	}
	line := l.encode(e)
	return l.summary.findOrAdd(key, func() uint64 { return l.queue.add(line, e.IsChange()) })
}

// Counts returns how many records have been written and lost since the log was opened.
func (l *Log) Counts() (written, lost uint64) { return l.queue.counts() }

// Problems reports a disk that is too slow, and records that were recently lost.
func (l *Log) Problems() (list problem.List) {
	if trouble := l.queue.trouble(time.Now()); trouble != "" {
		list.Add(problem.AccessLog, string(l.node), "the access log of node %s %s", l.node, trouble)
	}
	return list
}
