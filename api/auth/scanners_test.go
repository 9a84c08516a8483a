package auth

import (
	"encoding/base64"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

func (d *testNode) scanner(lifetime time.Duration) (token string) {
	d.t.Helper()
	image, err := meta.ParseDigest("sha256:" + strings.Repeat("a", 64))
	if err == nil {
		token, err = d.ScannerToken("trivy", "team/app", image, lifetime)
	}
	if err != nil {
		d.t.Fatal(err)
	}
	return token
}

func asScanner(token string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(ScannerUser+":"+token))
}

func TestScannerTokenReadsOneRepositoryInAllModes(t *testing.T) {
	without := func(mode string) *testNode {
		a, err := New(Config{
			Mode: mode, Realm: "r", Ledger: newLedger(t), NodeID: "n", Keys: func() []Key { return []Key{oldKey} },
			ClientAddress: func(*http.Request) netip.Addr { return netip.Addr{} },
		})
		if err != nil {
			t.Fatal(err)
		}
		return &testNode{Authenticator: a, t: t}
	}
	for _, d := range []*testNode{newLedger(t).newNode(t, "n"), newLedger(t, someRules).newNode(t, "n"), without(ModeNone), without(ModeElsewhere)} {
		token := d.scanner(time.Hour)
		for _, login := range []string{"Bearer " + token, asScanner(token)} {
			d.wantPull(login, "yes scanner:trivy")
			d.wantResult(newRequest("GET", "/v2/", login), nil, "yes scanner:trivy")
			d.wantResult(newRequest("POST", "/pontoon.admin.v1.StatusService/GetStatus", login), nil, "KIND_DENIED")
			for _, other := range []policy.Access{pushApp, {Repository: "public/app", Verb: policy.Pull}, {Verb: policy.List}} {
				d.wantResult(newRequest("GET", "/v2/x", login), []policy.Access{other}, "KIND_DENIED", "may pull the image sha256:aaaa")
			}
			if id, _ := d.Authorize(newRequest("GET", "/v2/", login)); d.Allows(id, pushApp) || id.Image == "" {
				t.Errorf("%+v may push, or has no image", id)
			}
		}
	}
}

func TestScannerTokenLifetimeCannotBeExtended(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newLedger(t, someRules).newNode(t, "n")
		token := d.scanner(2 * time.Hour)
		d.bearer(asScanner(token))
		if _, w := d.requestToken(newRequest("GET", TokenPath, "")); w.Code != http.StatusOK || time.Until(d.SignedUntil()["old"]) != 2*time.Hour {
			t.Errorf("%d: after a shorter token the key is needed until %v", w.Code, d.SignedUntil())
		}
		time.Sleep(2 * time.Hour)
		traded := d.bearer(asScanner(token))
		if g, _ := d.requestToken(post("grant_type=password&username=" + ScannerUser + "&password=" + token)); "Bearer "+g.Token != traded {
			t.Errorf("a form got %q", g.Token)
		}
		d.wantPull(traded, "yes scanner:trivy")
		time.Sleep(Leeway + time.Second)
		d.wantPull(traded, "KIND_UNAUTHENTICATED", "expired")
		if _, w := d.requestToken(newRequest("GET", TokenPath, asScanner(token))); w.Code != http.StatusUnauthorized {
			t.Errorf("the endpoint answers %d", w.Code)
		}
	})
}

func TestInvalidScannerTokensAreRejected(t *testing.T) {
	d := newLedger(t, someRules).newNode(t, "n")
	token := d.scanner(time.Hour)
	d.wantPull("Bearer "+strings.TrimPrefix(token, scannerPrefix), "KIND_UNAUTHENTICATED", "send all of it")
	d.wantPull("Bearer "+scannerPrefix+strings.TrimPrefix(d.bearer(""), "Bearer "), "KIND_UNAUTHENTICATED", "not a scanner's")
	d.wantPull("Bearer "+token[:len(token)-4], "KIND_UNAUTHENTICATED")
	v, err := d.tokens.verify(strings.TrimPrefix(token, scannerPrefix))
	if err != nil {
		t.Fatal(err)
	}
	c := v.claims
	c.Issuer = "the cluster that this one was restored from"
	if token, err = d.tokens.sign(c); err != nil {
		t.Fatal(err)
	}
	d.wantPull("Bearer "+scannerPrefix+token, "KIND_UNAUTHENTICATED", "from another cluster")
}
