package webdataset

import (
	"context"
	"crypto/sha256"
	"fmt"
	"hash"
	"strings"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/shardset"
)

const (
	maxShards      = 1_000_000 // names have six digits
	maxSampleFiles = 10_000
)

// A plan assigns every file to a shard.
type plan struct {
	Index
	lists       []shardset.List[entry] // the files of each shard
	fingerprint string                 // covers each file's shard, position, name, size and mtime
}

// A planner cuts sorted entries into shards. Each cut is at the sample boundary
// nearest to an equal share of what remains, so the last shard is not a small remainder.
type planner struct {
	plan
	spool      *shardset.Spool[entry]
	hash       hash.Hash
	shardSize  int64
	dotted     bool  // Options.DottedFields
	bytesLeft  int64 // including the current shard
	shardsLeft int64 // likewise
	shard      Shard
	sample     []entry
}

// makePlan divides the sorter's entries, whose tar sizes add up to total.
func makePlan(ctx context.Context, s *shardset.Sorter[entry], spool *shardset.Spool[entry], total int64, o Options) (*plan, error) {
	p := planner{spool: spool, hash: sha256.New(), shardSize: o.ShardSize, dotted: o.DottedFields, bytesLeft: total}
	if p.shardsLeft = p.shardsNeeded(); p.shardsLeft > maxShards {
		return nil, fmt.Errorf("%d shards exceed the limit of %d; increase --shard-size", p.shardsLeft, maxShards)
	}
	if err := s.Merge(ctx, p.add); err != nil {
		return nil, err
	}
	if err := p.endSample(); err != nil {
		return nil, err
	}
	p.fingerprint = fmt.Sprintf("v1 %x\n", p.hash.Sum(nil))
	return &p.plan, p.endShard()
}

func (p *planner) shardsNeeded() int64 { return (p.bytesLeft + p.shardSize - 1) / p.shardSize }

func (p *planner) add(e entry) error {
	if n := len(p.sample); n > 0 {
		switch last := p.sample[n-1]; {
		case last.Key != e.Key:
			if err := p.endSample(); err != nil {
				return err
			}
		case last.field() == e.field():
			return fmt.Errorf("%q and %q conflict because WebDataset ignores the case of extensions; rename one", last.path(), e.path())
		case !p.dotted && strings.Contains(last.Ext+e.Ext, "."):
			return fmt.Errorf("%q and %q would be one sample, because WebDataset splits a name at its first dot; "+
				"rename them so that samples differ before that dot, or pass --dotted-fields if they belong together", last.path(), e.path())
		case n == maxSampleFiles:
			return fmt.Errorf("sample %q has over %d files, such as %q; rename them so that samples differ before the first dot", e.Key, n, e.path())
		}
	}
	p.sample = append(p.sample, e)
	return nil
}

func (p *planner) endSample() error {
	var size int64
	for _, e := range p.sample {
		size += tarSize(e)
	}
	if p.shard.Samples > 0 && p.shard.Bytes+size/2 > p.bytesLeft/p.shardsLeft {
		if err := p.endShard(); err != nil {
			return err
		}
	}
	for _, e := range p.sample {
		fmt.Fprintf(p.hash, "%d %d %d %s\x00", len(p.Shards), e.Size, e.ModTime, e.path())
		if err := p.spool.Add(e); err != nil {
			return err
		}
	}
	p.shard.Samples++
	p.shard.Bytes += size
	p.Files += int64(len(p.sample))
	p.sample = p.sample[:0]
	return nil
}

func (p *planner) endShard() error {
	p.bytesLeft -= p.shard.Bytes
	p.shardsLeft = min(p.shardsLeft-1, p.shardsNeeded()) // fewer after an oversized sample
	p.shard.Name = fmt.Sprintf("shard-%06d.tar", len(p.Shards))
	p.shard.Bytes += tarTrailer
	p.Samples += p.shard.Samples
	p.Bytes += p.shard.Bytes
	files, err := p.spool.Finish()
	p.Shards, p.lists, p.shard = append(p.Shards, p.shard), append(p.lists, files), Shard{}
	return err
}
