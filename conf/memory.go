package conf

const (
	// fullMemory is the memory, in bytes, that the sizes in Default need.
	fullMemory = 4 << 30
	// Beyond growthMemory, cache.data takes a sixteenth of the memory and cache.metadata a thirty-second.
	// The kernel's page cache, which serves the disks' files to all nodes, keeps most of the rest.
	growthMemory = 8 << 30
	// maxMemory is the memory beyond which the caches grow no more.
	maxMemory = 1 << 40
	// minMemorySetting is the least value that all the settings of fitDefaults accept.
	minMemorySetting = 16 << 20
)

// fitDefaults adapts the default sizes to a process that may use some bytes of memory. Below fullMemory,
// the caches and the request memory shrink in proportion. Above growthMemory, the two main caches grow.
func (c *Config) fitDefaults(memory uint64) {
	if memory < fullMemory {
		scale(memory, fullMemory, &c.Cache.Data, &c.Cache.Metadata, &c.Cache.DiskIndex, &c.NFS.MaxRequestMem)
	} else if memory > growthMemory {
		scale(min(memory, maxMemory), growthMemory, &c.Cache.Data, &c.Cache.Metadata)
	}
}

// scale multiplies sizes by memory/base, and rounds them down to whole MiB.
func scale(memory, base uint64, sizes ...*Size) {
	const mib = 1 << 20
	for _, size := range sizes {
		fitted := uint64(*size) / mib * memory / base * mib
		*size = Size(max(fitted, minMemorySetting))
	}
}
