package redact_test

import (
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

func TestTextRedactsOnlySecrets(t *testing.T) {
	robot, _ := policy.NewSecret("robot:ci", [32]byte{1})
	personal, _ := policy.NewSecret("user:ann", [32]byte{2})
	for _, c := range [][2]string{
		{"got " + robot + " and " + personal[:30] + "...", "got pontoonrobot# and pontoontoken#..."},
		{"/v2/eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhIn0.c2ln-_x/tags", "/v2/#/tags"},
		{"ann:$2y$05$abcdefgh./ABCDEFGH is, ben:$$2y$$05$$abcdefghij", "ann:# is, ben:#"},
		{"open -----BEGIN EC PRIVATE KEY-----\nMHc\n-----END EC PRIVATE KEY-----: no file", "open #: no file"},
		{`got -----BEGIN PRIVATE KEY-----\nMHc...`, "got #"},
		{`"https://ann:p@ss@host/x" http://token@host`, `"https://#@host/x" http://#@host`},
		{"s3://KEY:7a/b+c@bucket s3://KEY:/abc@bucket", "s3://#@bucket s3://#@bucket"},
		{"map[Authorization:[Basic YTpi]] authorization: bearer abc", "map[Authorization:[Basic #]] authorization: bearer #"},
		{`{"Authorization":[]string{"Basic YTpi"}}`, `{"Authorization":[]string{"Basic #"}}`},
		{"?X-Amz-Security-Token=a%2Fb&X-Amz-Signature=0123456789abcdef&x=1", "?X-Amz-Security-Token=#&X-Amz-Signature=#&x=1"},
	} {
		want := strings.ReplaceAll(c[1], "#", redact.Mark)
		if got := redact.Text(c[0]); got != want || redact.Finds(got) {
			t.Errorf("%q became %q, then %q; want %q", c[0], got, redact.Text(got), want)
		}
	}
}

func TestLookalikesAreNotRedacted(t *testing.T) {
	for _, s := range []string{
		"docker://host:5000/team/app:v1@sha256:ab", "https://[::1]:5000/app@sha256:ab", "https://host/app:v1@sha256:ab",
		"ann@example.com", "begins with pontoonrobot or pontoontoken", "a bcrypt hash ($2y$…)",
		"expected an Authorization header of the scheme Basic", "-----BEGIN CERTIFICATE-----",
	} {
		if redact.Finds(s) {
			t.Errorf("%q became %q", s, redact.Text(s))
		}
	}
}

func TestQueryKeepsOnlyProtocolParameters(t *testing.T) {
	got := redact.Query("n=5&pw=a;b?c&digest=sha256:ab?username=x&&flag&last=a;%74oken=y")
	if want := strings.ReplaceAll("n=5&pw=#&digest=sha256:ab?username=#&&flag&last=a;%74oken=#", "#", redact.Mark); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
