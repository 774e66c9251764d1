package s3

import (
	"strings"
	"testing"
)

func TestParseKeys(t *testing.T) {
	const pair = "aws_access_key_id = id\naws_secret_access_key = s3/cr+t#=\n"
	const other = "[other]\naws_access_key_id=x\naws_secret_access_key=y\n"
	for _, c := range []struct{ file, profile, wantErr string }{
		{pair, "", ""},
		{"[lake]\n" + pair, "", ""},
		{other + "[default]\n" + pair, "", ""},
		{"[profile lake] # note\n" + pair + other, "lake", ""},
		{"\ufeff# keys\r\nexport AWS_ACCESS_KEY_ID=\"id\" # note\r\nAWS_SECRET_ACCESS_KEY='s3/cr+t#='", "", ""},
		{"[lake]\n" + pair + other, "", "no profile"},
		{pair, "lake", "no profile"},
		{"aws_access_key_id = id\ns3/cr+t#=", "", "line 2"},
		{pair + "aws_access_key_id = 2", "", "line 3"},
		{pair + "aws_session_token = “t”", "", "ASCII"},
		{"a\x00", "", "UTF-8"},
		{"\xff\xfe" + strings.Join(strings.Split(pair, ""), "\x00") + "\x00", "", ""},
		{"", "", "must both be set"},
	} {
		got, err := ParseKeys([]byte(c.file), c.profile)
		if c.wantErr == "" && got != (Keys{Access: "id", Secret: "s3/cr+t#="}) ||
			c.wantErr != "" && (err == nil || !strings.Contains(err.Error(), c.wantErr) || strings.Contains(err.Error(), "cr+t")) {
			t.Errorf("%q: got %v, %v, want error %q", c.file, got, err, c.wantErr)
		}
	}
}
