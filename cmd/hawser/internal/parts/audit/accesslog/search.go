package accesslog

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/pathfind"
	"github.com/hawserfs/hawser/internal/fileaudit"
)

const (
	// MaxLimit is the most records of a Page.
	MaxLimit = 5000
	// SearchTimeout bounds Search, even if the disk hangs.
	SearchTimeout = 10 * time.Second

	searchFor    = 8 * time.Second // after which a search returns what it has found
	maxSearches  = 2               // at a time
	maxPageBytes = 2 << 20         // of one node's lines
	chunkBytes   = 256 << 10       // exceeds the longest line
)

// A Query selects records. Its zero fields select all, and every query selects the gaps of its period.
type Query struct {
	// Paths selects the records of these files and of those below them, and the renames of the
	// directories above them. They have the form of Record.Path.
	Paths []string `json:"paths"`
	// File has the exact bytes of a path. If a file is there, its records under other names are selected too.
	File  []byte    `json:"file,omitempty"`
	UID   *uint32   `json:"uid"`
	Since time.Time `json:"since"`
	Until time.Time `json:"until"` // inclusive
	Limit int       `json:"limit"` // from 1 to MaxLimit

	// Each node resolves File by itself, because only the nodes of the volume's pool can.
	volume string // the path of its root
	inode  cluster.Ino
}

// A Page has the latest records that match a query, oldest first.
type Page struct {
	Records []Record `json:"records"`
	// ContinueUntil is set if earlier records may match too. It is the Until of the query that finds them.
	ContinueUntil time.Time `json:"continue_until,omitzero"`
	// Begins has the time of the first record of each log that has deleted a part of the query's period.
	Begins map[cluster.NodeID]time.Time `json:"begins,omitempty"`
	// Corrupt is the number of damaged lines that the search has noticed.
	Corrupt int `json:"corrupt,omitempty"`
	// Unplaced counts the records that were not selected, but whose partial paths may stand for one of Query.Paths.
	Unplaced int `json:"unplaced,omitempty"`
	// Notices has a sentence for each other reason why records may be missing.
	Notices []string `json:"notices,omitempty"`
}

// Merge combines the pages of several nodes. It omits the records from before the time that all searches have reached.
func (q Query) Merge(pages ...Page) Page {
	all := Page{Records: []Record{}, Begins: map[cluster.NodeID]time.Time{}}
	for _, p := range pages {
		all.Records = append(all.Records, p.Records...)
		all.Corrupt += p.Corrupt
		all.Unplaced += p.Unplaced
		all.Notices = append(all.Notices, p.Notices...)
		if p.ContinueUntil.After(all.ContinueUntil) {
			all.ContinueUntil = p.ContinueUntil
		}
		maps.Copy(all.Begins, p.Begins)
	}
	all.Records = slices.DeleteFunc(all.Records, func(r Record) bool { return r.Time.Before(all.ContinueUntil) })
	slices.SortStableFunc(all.Records, func(a, b Record) int { return a.Time.Compare(b.Time) })
	if surplus := len(all.Records) - q.Limit; surplus > 0 {
		all.ContinueUntil, all.Records = all.Records[surplus-1].Time, all.Records[surplus:]
	}
	return all
}

func (q *Query) matches(r *Record) bool {
	switch {
	case r.Op == OpGap:
		return q.Until.IsZero() || !r.Since.After(q.Until)
	case !q.Until.IsZero() && r.Time.After(q.Until), q.UID != nil && (r.UID == nil || *r.UID != *q.UID):
		return false
	}
	if q.isFile(r.Path, r.Inode) || q.isFile(r.Path, r.Replaced) || q.isFile(r.From, r.FromInode) {
		return true
	}
	moves := r.Op == fileaudit.Rename.String() && r.Result != fileaudit.Denied
	return len(q.Paths) == 0 || slices.ContainsFunc(q.Paths, func(p string) bool {
		return within(r.Path, p) || within(r.From, p) || moves && (within(p, r.Path) || within(p, r.From))
	})
}

// mayStandFor reports whether a path of a record has unknown elements, in whose place one of q.Paths could continue.
func (q *Query) mayStandFor(path string) bool {
	known, _, partial := strings.Cut(path+"/", "/"+pathfind.Unnamed+"/")
	return partial && slices.ContainsFunc(q.Paths, func(p string) bool { return strings.HasPrefix(p, known+"/") })
}

// isFile reports whether a path and an inode of a record belong to q.File.
func (q *Query) isFile(path string, inode cluster.Ino) bool {
	return inode != 0 && inode == q.inode && within(path, q.volume)
}

// within reports whether path is dir or lies below it.
func within(path, dir string) bool {
	rest, ok := strings.CutPrefix(path, dir)
	return ok && dir != "" && (rest == "" || rest[0] == '/')
}

// Search returns this node's records that match q.
func (l *Log) Search(q Query) (Page, error) {
	ctx, cancel := context.WithTimeout(context.Background(), SearchTimeout)
	defer cancel()
	if len(q.File) > 0 {
		volume, _, _ := strings.Cut(string(q.File[1:]), "/")
		q.volume, q.inode = "/"+volume, l.fileAt(string(q.File))
	}
	s := newSearch(l.node, q)
	select {
	case l.searches <- struct{}{}:
	case <-ctx.Done():
		return Page{}, errors.New("earlier searches of its access log are still running")
	}
	l.queue.flush()
	done := make(chan error, 1)
	go func() {
		defer func() { <-l.searches }()
		done <- s.runAll(l.files)
	}()
	select {
	case err := <-done:
		if trouble := l.queue.trouble(time.Now()); trouble != "" { // the log may be unable to write its gap
			s.notice("%s", trouble)
		}
		return s.page, err
	case <-ctx.Done():
		return Page{}, errors.New("the disk of its access log does not respond")
	}
}

// A search reads the log backwards. It decodes only the lines that contain what the query asks for.
type search struct {
	Query
	node         cluster.NodeID
	deadline     time.Time
	since, until []byte // as lines begin; until may be nil
	uid          []byte
	files        [][]byte // a line about a selected file contains one of them

	page    Page
	bytes   int    // of the page's lines
	reached []byte // the beginning of the last line that was examined
}

var (
	gapText     = []byte(`"op":"` + OpGap + `"`)
	partialText = []byte(`"partial":true`)
	renameText  = []byte(`"op":"` + fileaudit.Rename.String() + `"`)
)

const stampBytes = len(linePrefix) + len(timeLayout)

func stampOf(t time.Time) []byte { return appendStamp(nil, t) }

func parseStamp(stamp []byte) time.Time {
	t, _ := time.Parse(timeLayout, strings.TrimPrefix(string(stamp), linePrefix))
	return t
}

func newSearch(node cluster.NodeID, q Query) *search {
	s := &search{Query: q, node: node, deadline: time.Now().Add(searchFor), since: stampOf(q.Since)}
	if !q.Until.IsZero() {
		s.until = stampOf(q.Until)
	}
	if q.UID != nil {
		s.uid = fmt.Appendf(nil, `"uid":%d,`, *q.UID)
	}
	for _, p := range q.Paths {
		_, quoted, _ := bytes.Cut((&Record{Path: p}).marshal(), []byte(`"path":`))
		s.files = append(s.files, bytes.TrimSuffix(quoted, []byte(`"}`)))
	}
	if q.inode != 0 {
		s.files = append(s.files, fmt.Appendf(nil, `inode":%d`, q.inode))
	}
	return s
}

// notice adds a sentence about this node's log to the page.
func (s *search) notice(format string, args ...any) {
	s.page.Notices = append(s.page.Notices, fmt.Sprintf("the access log of node %s %s", s.node, fmt.Sprintf(format, args...)))
}

// runAll searches the common files f and the busy ones, and leaves the records oldest first.
func (s *search) runAll(f *files) error {
	if f.busy == nil || f.busy.stored() == 0 {
		err := s.run(f)
		slices.Reverse(s.page.Records)
		return err
	}
	busy := newSearch(s.node, s.Query)
	s.bytes, busy.bytes = maxPageBytes/2, maxPageBytes/2
	var g errgroup.Group
	g.Go(func() error { return s.run(f) })
	g.Go(func() error { return busy.run(f.busy) })
	err := g.Wait()
	if s.page.Begins[s.node].After(busy.page.Begins[s.node]) {
		busy.page.Begins = nil
	}
	slices.Reverse(s.page.Records)
	slices.Reverse(busy.page.Records)
	s.page = s.Merge(s.page, busy.page)
	return err
}

func (s *search) run(f *files) error {
	list, err := f.list()
	if err != nil {
		return err
	}
	firsts := make([]time.Time, len(list))
	for i, file := range list {
		firsts[i] = f.firstTime(file.number)
	}
	if len(list) > 0 && list[0].number > 1 && firsts[0].After(s.Since) {
		s.page.Begins = map[cluster.NodeID]time.Time{s.node: firsts[0]}
	}
	for i := 1; i < len(list); i++ {
		if list[i].number > list[i-1].number+1 && firsts[i].After(s.Since) {
			s.notice("lacks a file with records from before %s", firsts[i].Format(time.RFC3339))
		}
	}
	for i, file := range slices.Backward(list) {
		// The file after the period is read too, because it can mark a gap that began in the period.
		tooNew := i > 0 && s.until != nil && firsts[i-1].After(s.Until) && firsts[i].After(s.Until)
		tooOld := i+1 < len(list) && !firsts[i+1].IsZero() && firsts[i+1].Before(s.Since) && firsts[i].Before(s.Since)
		if tooNew || tooOld {
			continue
		}
		if err := s.readFile(f, file); err != nil || !s.page.ContinueUntil.IsZero() {
			return err
		}
	}
	return nil
}

// firstTime returns the time of a file's first record, or zero.
func (f *files) firstTime(number uint64) time.Time {
	file, err := f.open(f.path(number))
	if err != nil {
		return time.Time{} // the search reports the error when it reads the file
	}
	defer file.Close()
	var stamp [stampBytes]byte
	n, _ := io.ReadFull(file, stamp[:])
	return parseStamp(stamp[:n])
}

// readFile visits the lines that a part of the log had when it was listed, until the page is complete.
func (s *search) readFile(f *files, part file) error {
	path, size := f.path(part.number), part.size
	file, err := f.open(path)
	if errors.Is(err, fs.ErrNotExist) {
		s.notice("has deleted old records during the search")
		return nil
	} else if err != nil {
		return err
	}
	defer file.Close()
	buf := make([]byte, min(chunkBytes, size))
	for end := size; end > 0; {
		start := max(end-chunkBytes, 0)
		chunk := buf[:end-start]
		if _, err := file.ReadAt(chunk, start); err != nil {
			return fmt.Errorf("failed to read %s: %w", path, err)
		}
		end = start
		if start > 0 { // the next chunk gets the rest of its last line, unless that is longer than any record
			if partial := bytes.IndexByte(chunk, '\n') + 1; partial < len(chunk) {
				chunk, end = chunk[partial:], start+int64(partial)
			}
		}
		if !s.visitLines(chunk) {
			return nil
		}
		if reached := parseStamp(s.reached); time.Now().After(s.deadline) && !reached.IsZero() {
			// The next page includes that time.
			s.page.Records = slices.DeleteFunc(s.page.Records, func(r Record) bool { return r.Time.Equal(reached) })
			s.page.ContinueUntil = reached
			return nil
		}
	}
	return nil
}

// visitLines visits the lines that end in a chunk, last first. It returns false once the page is complete.
func (s *search) visitLines(chunk []byte) bool {
	lines := bytes.Split(chunk, []byte{'\n'})
	for _, line := range slices.Backward(lines[:len(lines)-1]) { // the rest is still being written
		if len(line) < stampBytes || !bytes.HasPrefix(line, []byte(linePrefix)) || line[len(line)-1] != '}' {
			s.page.Corrupt++
			continue
		}
		if !s.mayMatch(line) {
			continue
		}
		var r Record
		switch err := json.Unmarshal(line, &r); {
		case err != nil:
			s.page.Corrupt++
		case !s.matches(&r):
			if r.Partial && (s.mayStandFor(r.Path) || s.mayStandFor(r.From)) {
				s.page.Unplaced++
			}
		case len(s.page.Records) >= s.Limit || s.bytes+len(line) > maxPageBytes:
			s.page.ContinueUntil = r.Time
			return false
		default:
			s.page.Records = append(s.page.Records, r)
			s.bytes += len(line)
		}
	}
	return true
}

func (s *search) mayMatch(line []byte) bool {
	stamp := line[:stampBytes]
	late := s.until != nil && bytes.Compare(stamp, s.until) > 0
	if !late {
		s.reached = append(s.reached[:0], stamp...)
	}
	contains := func(text []byte) bool { return bytes.Contains(line, text) }
	switch {
	case bytes.Compare(stamp, s.since) < 0:
		return false
	case contains(gapText):
		return true
	case late || !contains(s.uid):
		return false
	}
	return len(s.Paths) == 0 || slices.ContainsFunc(s.files, contains) || contains(renameText) || contains(partialText)
}
