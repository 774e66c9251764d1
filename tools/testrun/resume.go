package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

// testSetting matches the environment variables that decide what a test does.
var testSetting = regexp.MustCompile(`^(CI|GOFLAGS|(HAWSER|RAPID)_\w*)=`)

// resumeShard runs a shard, unless it has passed with the same inputs. A pass is remembered only if
// the inputs were the same before and after the run.
func resumeShard(out io.Writer, dir, name string, command []string) error {
	before, digestErr := digestInputs(command)
	earlier, readErr := readResult(dir, name)
	if digestErr == nil && readErr == nil && earlier.Inputs == before {
		fmt.Fprintf(out, "%s: has passed on this tree; RESUME=no runs it again\n", name)
		return nil
	}
	// If this run ends without a result, the report must not find the earlier result.
	if err := os.Remove(resultPath(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if digestErr != nil {
		return digestErr
	}
	if err := runShard(out, dir, name, command); err != nil {
		return err
	}
	after, err := digestInputs(command)
	if err != nil {
		return err
	}
	if after != before {
		fmt.Fprintf(out, "%s: the tree has changed meanwhile, so the next run repeats this shard\n", name)
		return nil
	}
	passed, err := readResult(dir, name)
	if err != nil {
		return err
	}
	passed.Inputs = before
	return writeResult(dir, name, passed)
}

// digestInputs digests a command, the settings of the tests, and the files below the working
// directory that git does not ignore. Committing a file does not change the digest.
func digestInputs(command []string) (string, error) {
	listing, err := exec.Command("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").Output()
	if err != nil {
		return "", fmt.Errorf("listing the tree with git, which the full tier needs: %w", err)
	}
	settings := slices.DeleteFunc(os.Environ(), func(v string) bool { return !testSetting.MatchString(v) })
	slices.Sort(settings)
	digest := sha256.New()
	fmt.Fprintf(digest, "%q %q\n", command, settings)
	for _, path := range slices.Sorted(strings.SplitSeq(string(listing), "\x00")) {
		info, err := os.Stat(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue // the file is deleted, but git does not know that yet
		}
		if err != nil {
			return "", err
		}
		if !info.Mode().IsRegular() {
			continue
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(digest, "%q %v %x\n", path, info.Mode(), sha256.Sum256(content))
	}
	return fmt.Sprintf("%x", digest.Sum(nil)), nil
}
