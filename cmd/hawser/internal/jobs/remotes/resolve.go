package remotes

import (
	"strings"
	"unicode/utf8"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// maxPrefix is S3's limit on the length of a key, in bytes.
const maxPrefix = 1024

// ParseURL splits s3://BUCKET[/PREFIX]. The prefix is literal, without percent-encoding.
// It is returned empty or with a final slash.
func ParseURL(text string) (bucket, prefix string, err error) {
	rest, ok := strings.CutPrefix(text, "s3://")
	if bucket, prefix, _ = strings.Cut(rest, "/"); !ok || bucket == "" || strings.ContainsAny(bucket, ":@") {
		return "", "", cluster.EINVAL.Errorf("the location must have the form s3://BUCKET or s3://BUCKET/PREFIX")
	}
	prefix, err = parsePrefix(prefix)
	return bucket, prefix, err
}

func parsePrefix(text string) (string, error) {
	if text == "" {
		return "", nil
	}
	text = strings.TrimSuffix(text, "/")
	if len(text) >= maxPrefix || !utf8.ValidString(text) {
		return "", cluster.EINVAL.Errorf("a prefix must be UTF-8 and shorter than %d bytes", maxPrefix)
	}
	for part := range strings.SplitSeq(text, "/") {
		if part == "" || part == "." || part == ".." {
			return "", cluster.EINVAL.Errorf(`the prefix %q has an empty, "." or ".." component`, text)
		}
	}
	return text + "/", nil
}

// Named returns a remote from the local replica of the registry.
func (p *Pool) Named(name string) (registry.Remote, error) {
	v, err := p.registry()
	if err != nil {
		return registry.Remote{}, err
	}
	r, ok := v.RemoteByName(name)
	if !ok {
		return r, cluster.ENOENT.Errorf("there is no remote %q: see `hawser remote list`", name)
	}
	return r, nil
}

// Resolve finds the remote of s3://BUCKET/PREFIX or NAME:PREFIX, and returns the prefix
// within it, which is empty or ends with a slash.
func (p *Pool) Resolve(location string) (r registry.Remote, prefix string, err error) {
	if name, rest, ok := strings.Cut(location, ":"); ok && !strings.HasPrefix(rest, "//") {
		if r, err = p.Named(name); err == nil {
			prefix, err = parsePrefix(strings.TrimPrefix(rest, "/"))
		}
		return r, prefix, err
	}
	bucket, prefix, err := ParseURL(location)
	if err != nil {
		return r, "", err
	}
	v, err := p.registry()
	if err != nil {
		return r, "", err
	}
	r, err = covering(v.Remotes(), bucket, prefix)
	return r, strings.TrimPrefix(prefix, r.Prefix), err
}

// covering returns the remote with the longest prefix that contains a location.
func covering(all []registry.Remote, bucket, prefix string) (best registry.Remote, _ error) {
	for _, r := range all {
		switch {
		case r.Removed || r.Bucket != bucket || !strings.HasPrefix(prefix, r.Prefix):
		case best.ID != 0 && (r.Endpoint != best.Endpoint || r.Prefix == best.Prefix):
			return best, cluster.EINVAL.Errorf("the remotes %s and %s both contain this location: name one, as in %s:%s", best.Name, r.Name, r.Name, prefix[len(r.Prefix):])
		case len(r.Prefix) >= len(best.Prefix):
			best = r
		}
	}
	if best.ID == 0 {
		return best, cluster.ENOENT.Errorf("no remote contains %q: add one with `hawser remote add`", "s3://"+bucket+"/"+prefix)
	}
	return best, nil
}
