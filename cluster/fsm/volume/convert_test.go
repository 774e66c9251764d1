package volume

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

var someConversion = Conversion{
	ID: 1 << 40, Dir: 1 << 50, Path: "/main/a", Copies: 2, Code: cluster.Code{K: 4, M: 2}, Disk: cluster.HDD, Unit: 5, Begun: 3, State: Converted, Ended: 4,
	Pass: 5, Walked: 6, Files: 7, Blobs: 8, Bytes: 1 << 60, Kept: 9, Errors: 10,
}

// TestConversion: a conversion is begun, reported of and ends; what is over
// stays so, and gives way to new ones.
func TestConversion(t *testing.T) {
	e := newData(t)
	defer e.close()
	put := func(c Conversion) (Conversion, error) {
		body, err := e.apply("", PutConversion{Conversion: c})
		if err != nil {
			return Conversion{}, err
		}
		r, err := DecodePutConversionResult(body)
		return r.Conversion, err
	}
	begin := Conversion{Dir: cluster.RootIno, Path: "/main", Copies: 2, Code: code21, Disk: cluster.SSD, Unit: 1}
	for name, c := range map[string]struct {
		change func(*Conversion)
		want   cluster.Errno
	}{
		"no copies":    {func(c *Conversion) { c.Copies = 0 }, cluster.EINVAL},
		"no such ec":   {func(c *Conversion) { c.Code.K = 1 }, cluster.EINVAL},
		"no such disk": {func(c *Conversion) { c.Disk = cluster.DiskClasses }, cluster.EINVAL},
		"no such unit": {func(c *Conversion) { c.Unit = cluster.StripeUnits }, cluster.EINVAL},
		"no such dir":  {func(c *Conversion) { c.Dir = 99 }, cluster.ESTALE},
		"a file":       {func(c *Conversion) { c.Dir = e.create("file") }, cluster.ENOTDIR},
		"over":         {func(c *Conversion) { c.State = Converted }, cluster.EINVAL},
		"a long path":  {func(c *Conversion) { c.Path = strings.Repeat("x", maxConversionPath+1) }, cluster.EINVAL},
	} {
		x := begin
		c.change(&x)
		if _, err := put(x); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	first, err := put(begin)
	if err != nil || first.ID != e.index || first.Begun == 0 || first.State != Converting {
		t.Fatalf("%+v, %v", first, err)
	}
	if got := e.view.Codes(); len(got) != 1 || got[0] != code21 {
		t.Errorf("codes %v: there would be no sets for it", got)
	}
	if got := e.view.Disks(); !slices.Equal(got, []cluster.DiskClass{cluster.SSD}) {
		t.Errorf("disks %v: there would be no sets for them", got)
	}
	report := first
	report.Walked, report.Bytes, report.Path, report.Copies, report.Disk, report.Unit = 7, 8, "other", 1, cluster.HDD, 2
	got, err := put(report)
	want := first
	want.Walked, want.Bytes = 7, 8
	if err != nil || got != want {
		t.Errorf("a report: %+v, %v, want %+v", got, err, want)
	}
	// Begun anew, the reports of the one before are refused.
	second, err := put(begin)
	if err != nil || second.ID <= first.ID || second.Walked != 0 {
		t.Fatalf("%+v, %v", second, err)
	}
	if _, err := put(report); !errors.Is(err, cluster.ENOENT) {
		t.Errorf("a report of what was begun anew: %v", err)
	}
	done := second
	done.State = Converted
	if got, err = put(done); err != nil || got.Ended == 0 {
		t.Errorf("the end: %+v, %v", got, err)
	}
	if _, err := put(second); !errors.Is(err, cluster.ENOENT) {
		t.Errorf("a report after the end: %v", err)
	}
	e.check()
	// There is room for as many as run; what is over goes first.
	var dirs []Conversion
	for i := range maxConversions {
		r, err := DecodeCreateResult(e.must("", Create{Dir: cluster.RootIno, Name: fmt.Sprint(i), Type: cluster.TypeDirectory, Gen: 1}))
		if err != nil {
			t.Fatal(err)
		}
		c, err := put(Conversion{Dir: r.Attr.Ino, Copies: 3})
		if err != nil {
			t.Fatalf("conversion %d: %v", i, err)
		}
		dirs = append(dirs, c)
	}
	if _, ok := e.view.Conversion(cluster.RootIno); ok || len(e.view.Conversions()) != maxConversions {
		t.Errorf("the one that was over is there still, or others are not: %d", len(e.view.Conversions()))
	}
	if _, err := put(begin); !errors.Is(err, cluster.ENOSPC) {
		t.Errorf("one too many: %v", err)
	}
	dirs[3].State = ConversionCancelled
	if _, err := put(dirs[3]); err != nil {
		t.Fatal(err)
	}
	if _, err := put(begin); err != nil {
		t.Errorf("in place of a cancelled one: %v", err)
	}
	e.check()
	e.replay()
}

// TestRunningConversionKeepsItsRivals fills the table with finished conversions while an earlier one runs.
// The records of those to another class must stay, or the earlier one would convert their files again.
func TestRunningConversionKeepsItsRivals(t *testing.T) {
	for _, keeps := range []bool{false, true} {
		e := newData(t)
		put := func(c Conversion) (Conversion, error) {
			body, err := e.apply("", PutConversion{Conversion: c})
			if err != nil {
				return c, err
			}
			r, err := DecodePutConversionResult(body)
			return r.Conversion, err
		}
		convert := func(name string, copies uint8) (cluster.Ino, error) {
			dir, _ := DecodeCreateResult(e.must("", Create{Dir: cluster.RootIno, Name: name, Type: cluster.TypeDirectory, Gen: 1}))
			c, err := put(Conversion{Dir: dir.Attr.Ino, Copies: copies})
			if err == nil {
				c.State = Converted
				_, err = put(c)
			}
			return c.Dir, err
		}
		outer, err := put(Conversion{Dir: cluster.RootIno, Copies: 1, KeepsRivals: keeps})
		first, firstErr := convert("first", 3)
		_, sameErr := convert("same", 1)
		err = errors.Join(err, firstErr, sameErr)
		for i := range maxConversions - 2 { // the last one needs the place of another
			_, next := convert(fmt.Sprint(i), 3)
			err = errors.Join(err, next)
		}
		if _, kept := e.view.Conversion(first); kept != keeps || err != nil {
			t.Errorf("KeepsRivals is %t: the first rival is kept: %t (%v)", keeps, kept, err)
		}
		if _, err := convert("too many", 3); errors.Is(err, cluster.ENOSPC) != keeps {
			t.Errorf("KeepsRivals is %t: with only rivals in the table, got %v", keeps, err)
		}
		outer.State = Converted
		_, err = put(outer)
		if _, later := convert("later", 3); err != nil || later != nil {
			t.Errorf("after the end of the earlier one, got %v and %v", err, later)
		}
		e.check()
		e.replay()
		e.close()
	}
}
