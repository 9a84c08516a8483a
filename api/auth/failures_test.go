package auth

import (
	"context"
	"fmt"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

func TestFailedLoginsReportOnlyExistingNames(t *testing.T) {
	l := newLedger(t, someRules)
	d := l.newNode(t, "n1")
	var failures string
	var metaErr error
	d.cfg.OnFailure = func(_ context.Context, id policy.Identity) {
		failures += fmt.Sprintf("%s,%s,%s,%t", id.Method, id.Name, id.Subject, id.Secret != "")
	}
	d.cfg.OnRefusal = func(_ context.Context, err error) { metaErr = err }
	secret, token := l.issue("robot:ci", ""), d.bearer(basic("ann", "ann"))
	wrong, _ := policy.NewSecret("robot:ci", [32]byte{})
	for name, c := range map[string]struct{ authorization, want string }{
		"nothing":        {"", ""},
		"no right":       {basic("ann", "ann"), ""},
		"narrow token":   {token, ""},
		"wrong password": {basic("ann", "x"), "htpasswd,user:ann,user:ann,false"},
		"unknown user":   {basic("hunter2", "x"), "htpasswd,,,false"},
		"wrong secret":   {basic("ci", wrong), "robot,robot:ci,robot:ci,false"},
		"unknown robot":  {basic("hunter2", secret), "robot,,,false"},
		"wrong address":  {basic("ci", secret), "robot,robot:ci,robot:ci,true"},
		"forged token":   {token + "A", "token,,,false"},
		"unreadable":     {"Basic !", "unknown,,,false"},
	} {
		r := newRequest("GET", "/v2/other/tags/list", c.authorization)
		failures, r.RemoteAddr = "", "198.51.100.1:1"
		if _, err := d.Authorize(r, policy.Access{Repository: "other", Verb: policy.Pull}); err == nil || failures != c.want {
			t.Errorf("%s: %v: heard %q, expected %q", name, err, failures, c.want)
		}
	}
	failures = ""
	if d.requestToken(post("grant_type=password&username=ben&password=x")); failures != "htpasswd,user:ben,user:ben,false" || metaErr == nil {
		t.Errorf("the token endpoint told %q and %v", failures, metaErr)
	}
}
