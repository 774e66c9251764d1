package api

import (
	"encoding/json"
	"reflect"
	"testing"
)

// TestPathsInJSON checks that messages carry any path exactly, and that only a path that is not UTF-8 adds a key.
func TestPathsInJSON(t *testing.T) {
	plain, odd := NewFilePath("/é"), NewFilePath("/\xff")
	for want, message := range map[string]any{
		`{"volume":"main","name":"a"}`:                        SnapshotRequest{NewVolumePath("main"), "a"},
		`{"volume":"/\\xff","path_base64":"L/8=","name":"a"}`: SnapshotRequest{NewVolumePath("/\xff"), "a"},
		`{"path":"/é","pin":true}`:                            WarmRequest{FilePath: plain, Pin: true},
		`{"path":"/\\xff","path_base64":"L/8=","pin":true}`:   WarmRequest{FilePath: odd, Pin: true},
		`{"path":"/é"}`:                                       ScrubRequest{FilePath: &plain},
		`{"node":"n1"}`:                                       ScrubRequest{Node: "n1"},
	} {
		if got, err := json.Marshal(message); err != nil || string(got) != want {
			t.Errorf("got %s, %v, want %s", got, err, want)
		}
		decoded := reflect.New(reflect.TypeOf(message))
		if err := json.Unmarshal([]byte(want), decoded.Interface()); err != nil || !reflect.DeepEqual(decoded.Elem().Interface(), message) {
			t.Errorf("%s: got %+v, %v", want, decoded.Elem(), err)
		}
	}
}
