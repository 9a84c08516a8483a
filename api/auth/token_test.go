package auth

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/api/internal/uploadid"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestTokenEndpointRequestForms(t *testing.T) {
	d := newLedger(t, someRules).newNode(t, "n1")
	get := func(query string) *http.Request { return newRequest("GET", TokenPath+"?"+query, basic("ann", "ann")) }
	const ann, both = "grant_type=password&username=ann&password=ann&", "repository:team/app:pull,push repository:b:pull"
	for r, scope := range map[*http.Request]string{
		get("account=ann&client_id=docker&offline_token=true&service=pontoon"):                             "",
		get("scope=repository:team/app:pull,push&scope=repository:b:pull"):                                 both,
		get("scope=repository(plugin):b:pull,odd&scope=repository:host:5000/a:pull&scope=x:y:z"):           "repository:b:pull",
		get("scope=registry:catalog:*&scope="):                                                             catalogScope,
		post(ann + "access_type=offline&scope=repository:team/app:pull,push+repository:b:pull"):            both,
		post(ann + "scope=repository:team/app:pull&scope=repository:team/app:pull,push+repository:b:pull"): both,
	} {
		g, w := d.requestToken(r)
		_, err := time.Parse(time.RFC3339, g.IssuedAt)
		if w.Code != 200 || g.Scope != scope || g.Token != g.AccessToken || g.ExpiresIn != 900 || err != nil ||
			strings.Contains(w.Body.String(), "refresh_token") || w.Header().Get("Cache-Control") != "no-store" {
			t.Errorf("%v: %d %s", r.Form, w.Code, w.Body)
		}
		d.wantResult(newRequest("GET", "/v2/", "Bearer "+g.Token), nil, "yes user:ann")
	}
	var long strings.Builder
	for i := range 200 {
		fmt.Fprintf(&long, "scope=repository:%0200d:pull&", i)
	}
	refused := map[*http.Request]string{
		newRequest("GET", TokenPath, basic("ann", "wrong")):         "401 password is wrong",
		newRequest("GET", TokenPath, d.bearer(basic("ann", "ann"))): "401 scheme Basic",
		newRequest("PUT", TokenPath, ""):                            "405 GET or POST",
		post("grant_type=password&username=ann"):                    "401 password is wrong",
		post("grant_type=refresh_token&refresh_token=x"):            "401 does not issue refresh tokens",
		post("username=ann&password=ann"):                           "400 grant_type",
		post(ann + strings.Repeat("x", maxForm)):                    "400 at most",
		get(strings.Repeat("scope=a:b:c&", maxScopes+1)):            "400 at most",
		get(long.String()):                                          "400 fewer repositories",
	}
	for _, scope := range []string{"pull", "repository:a", ":a:pull", "repository::pull", "repository:a/../b:pull", "repository:a%252fb:pull", "repository:a//b:pull"} {
		refused[get("scope="+scope)] = "400 expected one like"
	}
	for r, want := range refused {
		if g, w := d.requestToken(r); fmt.Sprint(w.Code) != want[:3] || !strings.Contains(w.Body.String(), want[4:]) || g.Token != "" {
			t.Errorf("%.100s: got %d %s, expected %s", r.URL, w.Code, w.Body, want)
		}
	}
}

// signed builds a token without the JWT library.
func signed(header, claims string, key Key) string {
	text := base64.RawURLEncoding.EncodeToString([]byte(header)) + "." + base64.RawURLEncoding.EncodeToString([]byte(claims))
	mac := hmac.New(sha256.New, key.Key)
	mac.Write([]byte(text))
	return text + "." + base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

const (
	goodHeader = `{"alg":"HS256","kid":"old"}`
	goodClaims = `{"iss":"solo","aud":"pontoon","sub":"user:ann","nbf":1000,"exp":9000000000,"scope":"repository:team/app:pull"}`
)

func TestInvalidTokensAreRejectedWithReason(t *testing.T) {
	d := newLedger(t, someRules).newNode(t, "n1")
	with := func(old, now string) string {
		return signed(strings.Replace(goodHeader, old, now, 1), strings.Replace(goodClaims, old, now, 1), oldKey)
	}
	d.wantPull("bearer "+with("", ""), "yes user:ann")
	none := with("HS256", "none")
	for token, words := range map[string]string{
		none[:strings.LastIndex(none, ".")+1]:       "signed with HS256",
		with("HS256", "RS256"):                      "signed with HS256",
		"":                                          "expected a token",
		signed(goodHeader, goodClaims, newKey):      "signature is wrong",
		with("old", "new"):                          "an unknown key",
		with("solo", "other"):                       "another cluster",
		with("9000000000", "2000"):                  "expired on 1970",
		with("1000", "8000000000"):                  "not valid for another",
		with("pull", strings.Repeat("x", maxToken)): "longer than",
		with(`"sub":`, `"sub":"user:ben","sub":`):   "repeated",
		with(`"exp"`, `"x"`):                        "missing",
		with("user:ann", ""):                        "missing",
		with("pontoon", "other"):                    "malformed",
		with("repository:", ""):                     "malformed",
	} {
		for range 2 { // The second attempt may hit the cache.
			d.wantPull("Bearer "+token, "KIND_UNAUTHENTICATED", words, `error="invalid_token"]`)
		}
	}
}

func TestIssuerClockMayBeAheadByTheTokenLifetime(t *testing.T) {
	d := newLedger(t, someRules).newNode(t, "n1")
	issuedIn := func(ahead time.Duration) string {
		return "Bearer " + signed(goodHeader, strings.Replace(goodClaims, "1000", fmt.Sprint(time.Now().Add(ahead).Unix()), 1), oldKey)
	}
	d.wantPull(issuedIn(15*time.Minute), "yes")
	d.wantPull(issuedIn(20*time.Minute), "KIND_UNAUTHENTICATED", "clocks of the nodes differ")
}

func TestEveryKeyVerifiesAndTheFirstSigns(t *testing.T) {
	d := newLedger(t, someRules).newNode(t, "n1")
	before := d.bearer(basic("ann", "ann"))
	d.keys = []Key{newKey, oldKey}
	after := d.bearer(basic("ann", "ann"))
	d.wantPull(before, "yes")
	d.keys = d.keys[:1]
	d.wantPull(after, "yes")
	d.wantPull(before, "former cluster secret")
	if until := d.SignedUntil(); len(until) != 2 || time.Until(until["old"]) < 10*time.Minute {
		t.Errorf("tokens are out until %v", until)
	}
}

func TestExpiredTokenContinuesOnlyItsUploads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLedger(t, someRules)
		d := l.newNode(t, "n1")
		begin := func(digit, by string) string {
			id := strings.Repeat(digit, 32)
			l.do("envelope {actor {name: '" + by + "'}} open_upload {repository: 'team/app' algorithm: 1 store: 's' id: '" + id + "'}")
			return "/v2/team/app/blobs/uploads/" + id
		}
		ann, ben, push := d.bearer(basic("ann", "ann")), d.bearer(basic("ben", "ben")), []policy.Access{pushApp}
		hers, his := begin("a", "user:ann"), begin("b", "user:ben")
		deferred := func(by string) (path string) {
			if err := d.cfg.Ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
				id, err := uploadid.New(v, d.cfg.Keys(), "team/app", by)
				path = "/v2/team/app/blobs/uploads/" + id
				return err
			}); err != nil {
				t.Fatal(err)
			}
			return path
		}
		hersDeferred, hisDeferred := deferred("user:ann"), deferred("user:ben")
		time.Sleep(UploadGrace)
		d.wantResult(newRequest("PATCH", hersDeferred, ann), push, "yes")
		d.wantResult(newRequest("PATCH", hers, ann), push, "yes")
		d.wantResult(newRequest("PUT", his, ben), push, "yes")
		for _, path := range []string{his, hisDeferred, deferred("user:ann"), begin("c", "user:ann"), "/v2/team/app/blobs/uploads/", strings.Replace(hers, "blobs/uploads", "manifests", 1)} {
			d.wantResult(newRequest("PUT", path, ann), push, "the token expired")
		}
		l.do("revoke_secret {subject: 'user:ben'}")
		d.wantResult(newRequest("PUT", his, ben), push, "has ended")
		l.do("apply_policy {revision: 1 sections: 'rules'}")
		d.wantResult(newRequest("PATCH", hers, ann), push, "KIND_DENIED")
		time.Sleep(d.cfg.TokenLifetime)
		d.wantResult(newRequest("PATCH", hers, ann), push, "the token expired")
	})
}

// FuzzScopes checks that parsed scopes contain no unsafe characters and survive formatting and parsing again.
func FuzzScopes(f *testing.F) {
	for _, s := range []string{"", catalogScope, mountScope, "repository:a/b:pull,push repository(x):c:* repository:a/b:delete", "repository:h:1/a:pull", "::"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		scopes, err := parseScopes([]string{text})
		if err != nil {
			return
		}
		formatted := formatScopes(scopes)
		if again, err := parseScopes([]string{formatted}); err != nil || scopes == nil || !slices.Equal(scopes, again) || strings.ContainsAny(formatted, "\"\\\n%") {
			t.Errorf("%v is spelled %q and read as %v, %v", scopes, formatted, again, err)
		}
	})
}

// FuzzTokens checks that no token verifies without the key, and that every verified token has a subject, an expiry and
// scopes.
func FuzzTokens(f *testing.F) {
	f.Add(goodHeader, goodClaims)
	f.Add(`{"alg":"none","kid":"old"}`, `null`)
	f.Add(goodHeader, `{"aud":["pontoon"],"exp":null,"nbf":1e99,"issued":"1"}`)
	all := &tokens{keys: func() []Key { return []Key{oldKey} }, cache: newTTLCache[*verifiedToken](time.Minute, maxCached)}
	f.Fuzz(func(t *testing.T, header, claims string) {
		for _, token := range []string{header, signed(header, claims, newKey)} {
			if _, err := all.verify(token); meta.KindOf(err) != metav1.Kind_KIND_UNAUTHENTICATED {
				t.Errorf("%q: %v", token, err)
			}
		}
		if v, err := all.verify(signed(header, claims, oldKey)); err == nil && (v.Subject == "" || v.Expiry == nil || v.scopes == nil) {
			t.Errorf("accepted %+v", v)
		}
	})
}
