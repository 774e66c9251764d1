package parse

import "testing"

func TestLinuxSince(t *testing.T) {
	for release, want := range map[string]bool{
		"2.6.32-754.el6.x86_64":        false,
		"3.10.0-1160.el7.x86_64":       false,
		"4.15.0-213-generic":           false,
		"4.18.0-193.el8.x86_64":        false,
		"4.18.0-240.el8.x86_64":        true,
		"4.18.0-553.16.1.el8_10.s390x": true,
		"4.18.0-1024-azure":            false,
		"5.1.21":                       false,
		"5.2":                          true,
		"5.4.0-216-generic":            true,
		"5.10.223":                     true,
		"6.1.176":                      true,
		"7.0-rc1":                      true,
		"":                             false,
		"unknown":                      false,
	} {
		if got := LinuxSince(release, 5, 2); got != want {
			t.Errorf("%q: got %v, want %v", release, got, want)
		}
	}
}
