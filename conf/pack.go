package conf

import "time"

// Pack configures the packing of small files into shared blobs.
type Pack struct {
	After time.Duration `conf:"after" desc:"time a 4 MiB window of a file must be unchanged before its small writes move from the metadata to a blob" min:"1s" max:"24h"`
	Every time.Duration `conf:"every" desc:"interval between scans for data to pack, compact and merge" min:"100ms" max:"1h"`
	Rate  Size          `conf:"rate" reload:"true" kind:"rate" desc:"write limit per volume, in bytes per second, before replication" min:"1MiB" max:"100GiB"`

	MaxInline Size `conf:"max_inline" desc:"small writes that a volume keeps in its metadata until they are packed; further ones go to the data disks" min:"1MiB" max:"100GiB"`
}

// defaultPack returns settings that keep up with ten thousand 4 KiB files per second.
func defaultPack() Pack {
	return Pack{After: time.Minute, Every: 10 * time.Second, Rate: 40 << 20, MaxInline: 1 << 30}
}
