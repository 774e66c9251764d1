package review

import (
	"cmp"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

const (
	searchBlobs = 4096  // blobs that one search looks for
	searchFiles = 16384 // recorded owners after which a search takes no more blobs
	censusBlobs = 1024  // blobs that one census looks for
	censusEvery = cluster.Time(time.Hour)
)

// A search finds the files that refer to some queued blobs.
type search struct {
	blobs map[cluster.BlobID]*sought
	files []cluster.Ino // that may refer to them
}

type sought struct {
	volume.Review
	missing  int64 // references that have not been found
	overflow bool  // it has more owners than can be recorded
}

func (s *search) add(entry volume.Review, b *volume.Blob, recorded []cluster.Ino) {
	if s.blobs == nil {
		s.blobs = map[cluster.BlobID]*sought{}
	}
	x := &sought{Review: entry}
	if s.blobs[entry.Blob] = x; b.Shares == 0 {
		x.Owners = recorded // the only owner, if the blob exists
		return
	}
	x.missing = int64(b.Refs)
	s.files = append(s.files, recorded...)
}

func (s *search) visit(u volume.BlobUse) {
	x := s.blobs[u.Blob]
	if x == nil || x.overflow || x.missing == 0 {
		return
	}
	x.missing--
	if i, found := slices.BinarySearch(x.Owners, u.Ino); !found {
		x.Owners = slices.Insert(x.Owners, i, u.Ino)
		x.overflow = len(x.Owners) > volume.MaxOwners
	}
}

// scanFiles reads the extents of the recorded owners, and returns how many records that took.
func (s *search) scanFiles(view volume.View) (read int) {
	for _, ino := range sortedSet(s.files) {
		read += 2 // the seeks
		view.ScanFile(ino, func(u volume.BlobUse) bool {
			read++
			s.visit(u)
			return true
		})
	}
	return read
}

// results returns the reviews by blob. One has owners only if they account for all of the
// blob's references; they do not if, for example, a restore from a backup has staged the blob.
func (s *search) results() (reviews []volume.Review) {
	for _, x := range s.blobs {
		if x.missing != 0 || x.overflow {
			x.Owners = nil
		}
		reviews = append(reviews, x.Review)
	}
	slices.SortFunc(reviews, func(a, b volume.Review) int { return cmp.Compare(a.Blob, b.Blob) })
	return reviews
}

// A census is a search through all extents of the volume, for the blobs that had too many
// owners to record. It takes as many passes as the volume's size requires.
type census struct {
	search
	position string
	next     cluster.Time // when another one may begin
}

// add takes a blob unless a census is running, is full or is not due. The blob then stays queued.
func (c *census) add(entry volume.Review, b *volume.Blob, now cluster.Time) {
	if c.position == "" && len(c.blobs) < censusBlobs && now >= c.next {
		c.search.add(entry, b, nil)
	}
}

// advance scans the next extents, and returns the results once it has seen them all.
func (c *census) advance(view volume.View, now cluster.Time) []volume.Review {
	if len(c.blobs) == 0 {
		return nil
	}
	left := passRecords
	c.position = view.ScanExtents(c.position, func(u volume.BlobUse) bool {
		c.visit(u)
		left--
		return left > 0
	})
	if c.position != "" {
		return nil
	}
	results := c.results()
	if c.search = (search{}); len(results) < censusBlobs {
		c.next = now + censusEvery
	}
	return results
}
