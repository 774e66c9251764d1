package api

import (
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/parse"
)

// Tier is the part of a class that moves cold data to a remote. Replies omit the defaults.
type Tier struct {
	Remote      string `json:"remote,omitempty"`       // a name, or none
	RemoteAfter string `json:"remote_after,omitempty"` // a duration, or default
}

// Settings returns the settings that are present as KEY=VALUE, each after sep.
func (t Tier) Settings(sep string) (s string) {
	if t.Remote != "" {
		s = sep + "remote=" + t.Remote
	}
	if t.RemoteAfter != "" {
		s += sep + "remote_after=" + t.RemoteAfter
	}
	return s
}

// RemoteAfter is the value of remote_after, in seconds. 0 is the default.
type RemoteAfter uint32

// ParseRemoteAfter reads a duration or "default".
func ParseRemoteAfter(text string) (RemoteAfter, error) {
	if text == "default" {
		return 0, nil
	}
	d, err := parse.Duration(text)
	if err != nil || d < time.Second || d > 3650*24*time.Hour {
		return 0, cluster.EINVAL.Errorf("remote_after is %q: it must be from 1s to 3650d, or default", text)
	}
	return RemoteAfter(d / time.Second), nil
}

// String uses the largest unit that is exact.
func (a RemoteAfter) String() string {
	if a == 0 {
		return "default"
	}
	if a%60 == 0 {
		return parse.FormatAge(time.Duration(a) * time.Second)
	}
	return fmt.Sprintf("%ds", a)
}
