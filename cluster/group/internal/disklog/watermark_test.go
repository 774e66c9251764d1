package disklog

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// TestDelayedWatermark checks that the latest watermark reaches the file after markDelay or at a close,
// and that a delayed one never replaces a later one.
func TestDelayedWatermark(t *testing.T) {
	path := filepath.Join(t.TempDir(), watermarkFile)
	synctest.Test(t, func(t *testing.T) {
		file, err := os.Create(path)
		must(t, err)
		reader, err := os.Open(path)
		must(t, err)
		defer reader.Close()
		f := markFile{file: file}
		want := func(index uint64) {
			t.Helper()
			synctest.Wait()
			if got, err := readWatermark(reader); err != nil || got.index != index {
				t.Fatalf("the file has the index %d, %v; want %d", got.index, err, index)
			}
		}
		f.writeSoon(watermark{index: 1})
		time.Sleep(markDelay / 2)
		f.writeSoon(watermark{index: 2})
		time.Sleep(markDelay / 2)
		want(2)
		f.writeSoon(watermark{index: 3})
		f.write(watermark{index: 4})
		time.Sleep(markDelay)
		want(4)
		f.writeSoon(watermark{index: 5})
		must(t, f.close())
		want(5)
	})
}
