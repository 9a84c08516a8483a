package auth

import (
	"net/http"
	"testing"
)

func TestAClientReplacesHarborsTokenAtHarborsEndpoint(t *testing.T) {
	harbors := signed(`{"alg":"RS256","kid":"ABCD:EFGH","typ":"JWT"}`, `{"iss":"harbor-token-issuer","aud":"harbor-registry"}`, oldKey)
	const query = "service=harbor-registry&scope=repository:team/app:pull"
	for _, rules := range [][]string{nil, {someRules}} {
		d := newLedger(t, rules...).newNode(t, "n1")
		d.wantPull("Bearer "+harbors, "KIND_UNAUTHENTICATED", "Bearer realm=", `error="invalid_token"`)
		form := post("grant_type=password&username=ann&password=ann&" + query)
		form.URL.Path = HarborTokenPath
		for _, r := range []*http.Request{newRequest("GET", HarborTokenPath+"?account=ann&"+query, basic("ann", "ann")), form} {
			granted, _ := d.requestToken(r)
			d.wantPull("Bearer "+granted.Token, "yes", "ann")
		}
		if _, w := d.requestToken(newRequest("GET", HarborTokenPath+"?"+query, basic("ann", "wrong"))); w.Code != http.StatusUnauthorized {
			t.Errorf("a wrong password: %d %s", w.Code, w.Body)
		}
	}
}
