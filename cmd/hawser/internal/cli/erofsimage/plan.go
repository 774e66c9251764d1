package erofsimage

import (
	"context"
	"crypto/sha256"
	"fmt"
	"hash"
	"path"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/shardset"
)

const (
	blockSize = 4096
	maxImages = 500 // the number of layers that overlayfs allows
	// maxImageBytes keeps an image, with its directories and padding, below 2^32 blocks. The
	// library does not check that limit of the format.
	maxImageBytes = 15 << 40

	imageMemory = 128 << 20 // bytes of memory for the entries of one image
	entryMemory = 1 << 10   // approximate bytes that an entry needs, besides its strings and data
	inodeBytes  = 64        // in the image
)

// A plan assigns every entry to an image.
type plan struct {
	parts       []part
	fingerprint string // covers each entry's image, path and attributes
}

// A part is the plan for one image.
type part struct {
	entries shardset.List[entry] // each directory precedes its entries
	bytes   int64                // estimated
	memory  int64                // estimated
	files   int                  // includes symlinks
}

// A planner cuts sorted entries into parts.
type planner struct {
	plan
	spool     *shardset.Spool[entry]
	hash      hash.Hash
	imageSize int64
	part      part
	ancestors []entry // of the latest entry, and that entry if it is a directory
}

func makePlan(ctx context.Context, s *shardset.Sorter[entry], spool *shardset.Spool[entry], imageSize int64) (*plan, error) {
	p := planner{spool: spool, hash: sha256.New(), imageSize: min(imageSize, maxImageBytes)}
	if err := s.Merge(ctx, p.add); err != nil {
		return nil, err
	}
	if err := p.endPart(); err != nil {
		return nil, err
	}
	p.fingerprint = fmt.Sprintf("e1 %x\n", p.hash.Sum(nil))
	return &p.plan, nil
}

func (p *planner) add(e entry) error {
	if e.Attrs.Size > maxImageBytes {
		return fmt.Errorf("%q is larger than 15 TiB, which is the limit of an image", e.Path)
	}
	parent := path.Dir(e.Path)
	for len(p.ancestors) > 0 && p.ancestors[len(p.ancestors)-1].Path != parent {
		p.ancestors = p.ancestors[:len(p.ancestors)-1]
	}
	if len(p.ancestors) == 0 && e.Path != rootPath {
		return e.changedError() // the scan saw its directory twice
	}
	tooLarge := p.part.files > 0 && p.part.bytes+bytesFor(e) > p.imageSize
	if tooLarge || p.part.memory+memoryFor(e) > imageMemory {
		if err := p.startPart(tooLarge); err != nil {
			return err
		}
	}
	if e.Attrs.Mode.IsDir() {
		p.ancestors = append(p.ancestors, e)
	} else {
		p.part.files++
	}
	return p.include(e)
}

// startPart ends the current part, and starts the next one with the current ancestors.
func (p *planner) startPart(tooLarge bool) error {
	if len(p.parts)+1 == maxImages {
		if tooLarge {
			return fmt.Errorf("the source needs more than %d images; increase --shard-size", maxImages)
		}
		return fmt.Errorf("the source has too many files for %d images; pack its subdirectories separately", maxImages)
	}
	if err := p.endPart(); err != nil {
		return err
	}
	for _, dir := range p.ancestors {
		if err := p.include(dir); err != nil {
			return err
		}
	}
	return nil
}

func (p *planner) include(e entry) error {
	p.part.bytes += bytesFor(e)
	p.part.memory += memoryFor(e)
	fmt.Fprintf(p.hash, "%d %v %s\x00%s\x00", len(p.parts), e.Attrs, e.Path, e.Target)
	if e.Withheld != 0 { // the images of release 0.4 have these bits, and must not be reused
		fmt.Fprintf(p.hash, "-%o\x00", e.Withheld)
	}
	return p.spool.Add(e)
}

func (p *planner) endPart() (err error) {
	p.part.entries, err = p.spool.Finish()
	p.parts = append(p.parts, p.part)
	p.part = part{}
	return err
}

// bytesFor estimates the space that an entry takes in an image.
func bytesFor(e entry) int64 {
	return inodeBytes + (e.Attrs.Size+blockSize-1)/blockSize*blockSize
}

// memoryFor estimates the memory that an entry takes while its image is written. The library may
// store less than a block of data beside the inode, and then buffers it.
func memoryFor(e entry) int64 {
	n := entryMemory + 2*int64(len(e.Path)+len(e.Target))
	if e.Attrs.Size < blockSize {
		n += e.Attrs.Size
	}
	return n
}
