package auth

import (
	"fmt"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

func TestChallengeIsBasicWithoutRulesAndBearerWithRules(t *testing.T) {
	l := newLedger(t)
	d := l.newNode(t, "n1")
	d.wantPull("", `no credentials were sent [Basic realm="Registry"]`)
	d.wantPull(basic("ann", "ann"), "yes ann")
	if _, w := d.requestToken(newRequest("GET", TokenPath, "")); w.Code != 401 {
		t.Errorf("a token for anonymous, who may do nothing: %d", w.Code)
	}
	l.do(someRules)
	d.wantResult(newRequest("GET", "/v2/_catalog", ""), []policy.Access{{Verb: policy.List}}, `scope="registry:catalog:*"]`)
	const bearer = ` [Bearer realm="https://registry.test/auth/token",service="pontoon"`
	anonymous, public := d.bearer(""), []policy.Access{{Repository: "public/app", Verb: policy.Pull}}
	d.wantResult(newRequest("GET", "/v2/", ""), nil, bearer+"]")
	d.wantResult(newRequest("GET", "/v2/", anonymous), nil, "yes")
	for _, name := range []string{"", basic("", ""), anonymous} {
		d.wantResult(newRequest("GET", "/v2/public/app/tags/list", name), public, "yes")
	}
	d.wantResult(newRequest("GET", "/v2/public/app/tags/list", basic("ann", "wrong")), public, "password is wrong")
	d.wantPull("", bearer+`,scope="repository:team/app:pull"]`)
	d.wantPull(anonymous, "anonymous may not pull", `error="insufficient_scope"]`)
	d.wantPull(basic("ann", "ann"), "yes user:ann")
	d.wantResult(newRequest("POST", "/v2/team/app/blobs/uploads/?mount=d&from=base/os", ""), []policy.Access{pushApp}, `scope="repository:team/app:pull,push repository:base/os:pull"]`)
	d.wantResult(newRequest("POST", "/v2/team/app/blobs/uploads/?mount=d", ""), []policy.Access{pushApp}, `pull,push registry:mount:*"]`)
	mounts, _ := d.requestToken(newRequest("GET", TokenPath+"?scope="+mountScope, basic("ann", "ann")))
	d.wantPull("Bearer "+mounts.Token, "insufficient_scope")
	ann := d.bearer(basic("ann", "ann"))
	d.wantResult(newRequest("GET", "/v2/_catalog", ann), []policy.Access{{Verb: policy.List}}, `scope="registry:catalog:*",error="insufficient_scope"]`)
	d.wantResult(newRequest("DELETE", "/v2/team/app/manifests/v1", ann), []policy.Access{{Repository: "team/app", Verb: policy.Delete}}, "KIND_DENIED", "rule team")
}

func TestBearerRealmIsNotOfferedOverPlainHTTP(t *testing.T) { // AUTH-7
	d := newLedger(t, someRules).newNode(t, "n1")
	for _, c := range []struct{ host, url, header, offer string }{
		{"", "http://127.0.0.1:5000", "", `"http://127.0.0.1:5000/auth/token"`},
		{"", "http://[::1]:5000", "", `"http://[::1]:5000/auth/token"`},
		{"https://public.test/", "http://192.0.2.1:5000", "X-Forwarded-For", `"https://public.test/auth/token"`},
		{"", "http://registry.test", "", "[Basic"},
		{"http://registry.test", "http://localhost", "", "[Basic"},
		{"", "http://127.0.0.1:5000", "X-Forwarded-Proto", "[Basic"},
	} {
		r := httptest.NewRequest("GET", c.url+"/v2/", nil)
		r.Header.Set(c.header, "https")
		d.cfg.Host = c.host
		d.wantResult(r, nil, c.offer)
	}
}

func TestAllowUsesLocalStateAndDenyUsesLatestState(t *testing.T) {
	l := newLedger(t, someRules)
	d := l.newNode(t, "n1")
	l.behind = l.State().View()
	defer l.behind.Close()
	if d.wantPull(basic("ann", "ann"), "yes"); l.fresh != 0 {
		t.Errorf("a yes took %d fresh views", l.fresh)
	}
	d.wantPull(basic("ci", l.issue("robot:ci", "")), "yes robot:ci")
	l.do("disable_subject {subject: 'user:ann' disabled: true}")
	d.wantResult(newRequest("GET", "/v2/", basic("ann", "ann")), nil, "user:ann is disabled") // No later check covers these two requests.
	if _, w := d.requestToken(newRequest("GET", TokenPath, basic("ann", "ann"))); w.Code != 401 {
		t.Errorf("a token for who is disabled: %d", w.Code)
	}
}

func TestPullsAreAuthorizedLocallyWithoutQuorum(t *testing.T) {
	l := newLedger(t, someRules)
	d := l.newNode(t, "n1")
	l.noQuorum = true
	g, _ := d.requestToken(newRequest("GET", TokenPath+"?scope=repository:team/app:pull", basic("ann", "ann")))
	if l.failedWrites.Load() > 0 {
		t.Error("a login for a pull waited for a leader")
	}
	ann := "Bearer " + g.Token
	d.wantPull(ann, "yes")
	d.wantPull("", "KIND_UNAUTHENTICATED")
	d.wantResult(newRequest("PUT", "/v2/other/manifests/v1", basic("ann", "ann")), []policy.Access{{Repository: "other", Verb: policy.Push}}, "KIND_UNAVAILABLE")
	l.newNodeWithFile(t, "n2", file(t, entry(t, "ann", "changed"))).wantPull(ann, "has changed")
	newer, _ := policy.NewSecret("robot:ci", [32]byte{})
	d.wantPull(basic("ci", newer), "KIND_UNAVAILABLE")
	if _, w := d.requestToken(newRequest("GET", TokenPath+"?scope=repository:team/app:push", basic("ann", "ann"))); w.Code != 503 {
		t.Errorf("a token that would end within its push: %d", w.Code)
	}
	l.noQuorum = false
	d.wantPull(ann, "without a quorum", "invalid_token")
}

func TestRobotTokensEndWithTheirSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLedger(t, someRules)
		d, first := l.newNode(t, "n1"), l.issue("robot:ci", "")
		token := d.bearer(basic("robot:ci", first+"\r\n"))
		d.wantPull(basic("other", first), "user or password is wrong")
		outside := newRequest("GET", "/v2/", token)
		outside.RemoteAddr = "198.51.100.1:1"
		d.wantResult(outside, nil, "KIND_DENIED", "198.51.100.1")

		second := l.issue("robot:ci", fmt.Sprint("others_expire: ", time.Now().Add(5*time.Minute).UnixNano()))
		d.wantPull(token, "yes robot:ci", "expires on 2000-01-01T00:05:00Z")
		time.Sleep(5 * time.Minute)
		d.wantPull(basic("ci", first), "expired on 2000-01-01T00:05:00Z")
		d.wantPull(token, "expired on", `error="invalid_token"`)

		token = d.bearer(basic("ci", second))
		d.wantPull(token, "yes")
		l.issue("robot:ci", "revoke_others: true")
		d.wantPull(token, "was revoked", `error="invalid_token"`)
		l.do("disable_subject {subject: 'robot:ci' disabled: true}")
		guess, _ := policy.NewSecret("robot:ci", [32]byte{})
		d.wantPull(basic("ci", guess), "user or password is wrong") // AUTH-2
	})
}

func TestPasswordChangeRevokesTokensOnAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLedger(t, someRules)
		ann, ben := entry(t, "ann", "ann"), entry(t, "ben", "ben")
		issuer, twin, salted := l.newNodeWithFile(t, "n1", file(t, ann+ben)), l.newNodeWithFile(t, "n2", file(t, ann+ben)).run(), l.newNode(t, "n3").run()
		hers, his, personal := issuer.bearer(basic("ann", "ann")), issuer.bearer(basic("ben", "ben")), basic("ann", l.issue("user:ann", ""))
		time.Sleep(2 * flushInterval)
		salted.wantPull(hers, "yes")

		rewrite(t, twin.cfg.Path, entry(t, "ann", "new")+ben)
		time.Sleep(2 * flushInterval)
		issuer.bearer(basic("ann", "ann")) // This node still has the old file. A login there must not revive revoked tokens.
		for _, d := range []*testNode{issuer, twin, salted} {
			d.wantPull(hers, "invalid_token")
			d.wantPull(his, "yes")
			d.wantPull(personal, "yes")
		}

		restarted := l.newNodeWithFile(t, "n1", file(t, entry(t, "ben", "new")))
		restarted.wantPull(his, "the password of user:ben has changed")
		restarted.wantPull(personal, "not in the htpasswd file")
		restarted.run()
		time.Sleep(2 * flushInterval)
		salted.wantPull(his, "has ended")
	})
}

func TestLastUseIsRecordedPeriodically(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLedger(t, someRules)
		d, secret := l.newNode(t, "n1").run(), basic("ci", l.issue("robot:ci", ""))
		before, _ := l.State().Applied()
		for range 25 * 60 / 7 {
			d.wantPull(secret, "yes")
			d.wantPull(basic("ann", "ann"), "yes")
			time.Sleep(7 * time.Second)
		}
		v := l.State().View()
		defer v.Close()
		for _, subject := range []string{"robot:ci", "user:ann"} {
			var last time.Time
			v.Access().EachSecret(subject, func(s meta.SecretItem) bool { last = time.Unix(0, s.GetLastUsed()); return true })
			if v.Index()-before > 7 || time.Since(last) > lastUsedResolution {
				t.Errorf("%d writes in 25 minutes; the last use is %v ago", v.Index()-before, time.Since(last))
			}
		}
	})
}
