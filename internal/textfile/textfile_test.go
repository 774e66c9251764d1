package textfile

import "testing"

func TestNormalize(t *testing.T) {
	for file, want := range map[string]string{
		"":                             "",
		"a":                            "a",
		"\ufeff":                       "",
		"\ufeffa\r\nb\rc\n":            "a\nb\nc\n",
		"\xff\xfe\xe9\x00\r\x00\n\x00": "é\n",
		"\xfe\xff\x00\xe9\x00\r\x00\n": "é\n",
		"\xff\xfea\x00b":               "a\ufffd",
		"caf\xe9\x00\xff":              "caf\xe9\x00\xff",
		"\ufeffcaf\xe9":                "caf\xe9",
	} {
		if got := Normalize([]byte(file)); got != want {
			t.Errorf("%q: got %q, want %q", file, got, want)
		}
	}
}
