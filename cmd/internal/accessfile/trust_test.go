package accessfile

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

func TestTrustClaimsRoundTrip(t *testing.T) {
	const head = "robots:\n- name: ci\n  trust:\n  - issuer: gitlab\n"
	p := mustParse(t, head+"    claims: {project_id: 12345678901234567890, ref_protected: true, a.io/b: [1.10, 'x:*']}\n").Policy
	if got := fmt.Sprint(policy.ClaimsOf(p.GetRobots()[0].GetTrust()[0])); got != "map[a.io/b:[1.10 x:*] project_id:[12345678901234567890] ref_protected:[true]]" {
		t.Errorf("got %s", got)
	}
	if again := mustParse(t, mustFormat(t, p)).Policy; !proto.Equal(p, again) {
		t.Errorf("printed and read again: %v", again)
	}
	wantParseError(t, head, "a.yml:3: robots: \"ci\": trust: claims: got 0")
	wantParseError(t, head+"    claims:\n      ref:\n", `a.yml:6: robots: trust: claim "ref": is empty`)
	wantParseError(t, head+"    ref: main\n", "a.yml:5: robots: trust: unknown key")
}
