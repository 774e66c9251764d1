package gctune

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// minLimitHeadroom is the least garbage, in bytes, for which the memory limit leaves room.
const minLimitHeadroom = 32 << 20

// LimitMemory makes the collector keep the process within a number of bytes, for the rest of its
// life. It does nothing if the environment sets GOMEMLIMIT, or if Start was not called, as in a
// test whose nodes share a process.
func LimitMemory(usable uint64) {
	if started.Load() && os.Getenv("GOMEMLIMIT") == "" {
		adjustLimit(usable)
	}
}

func adjustLimit(usable uint64) {
	s := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(s)
	overhead := s[1].Value.Uint64() - s[2].Value.Uint64() - s[3].Value.Uint64() - s[4].Value.Uint64() // such as stacks
	debug.SetMemoryLimit(int64(memoryLimit(usable, s[0].Value.Uint64()+overhead)))
	runtime.AddCleanup(new(*byte), adjustLimit, usable)
}

// memoryLimit returns Go's memory limit for a process that needs some bytes after a collection. It
// leaves a tenth of the usable memory for what the runtime does not count. If the process needs
// about that much, the limit rises, or the collector would run all the time and free nothing.
func memoryLimit(usable, needed uint64) uint64 {
	return max(usable-usable/10, needed+max(needed/8, minLimitHeadroom))
}
