package conf

import "time"

// EC says when and how fast blobs of classes with an erasure code become shards,
// and how fast conversions to other classes go.
type EC struct {
	After time.Duration `conf:"after" desc:"how long a blob of a class with an erasure code stays copies before it becomes shards; whole blobs of a stream become shards at once" min:"1s" max:"720h"`
	Every time.Duration `conf:"every" desc:"how often it is looked what has become cold, and what is to be converted" min:"100ms" max:"1h"`
	Rate  Size          `conf:"rate" kind:"rate" desc:"bytes a second that are given another form at most, in each volume, copies and parity not counted" min:"1MiB" max:"100GiB"`
}

// defaultEC codes a terabyte in three hours.
func defaultEC() EC {
	return EC{After: time.Hour, Every: 10 * time.Second, Rate: 100 << 20}
}
