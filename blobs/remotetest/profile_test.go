package remotetest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/opencontainers/go-digest"
)

// probe sends single requests to a profile. The registry has org/app with the tags a, b and c on one image, and org/lib.
type probe struct {
	*testing.T
	*Registry
	image Image
	// authorization is sent with each request. location is the Location header of the latest response that had one.
	authorization, location string
}

func newProbe(t *testing.T, o Options) *probe {
	o.User, o.Password = "ada", "secret"
	p := &probe{T: t, Registry: New(o)}
	for _, tag := range []string{"a", "b", "c"} {
		p.image = p.AddImage("org/app", tag, []byte("layer"))
	}
	p.AddImage("org/lib", "a")
	return p
}

func (p *probe) send(method, target, contentRange string, body []byte) *httptest.ResponseRecorder {
	if strings.HasPrefix(target, "/") {
		target = URL + target
	}
	req, res := httptest.NewRequest(method, target, bytes.NewReader(body)), httptest.NewRecorder()
	req.Header.Set("Authorization", p.authorization)
	req.Header.Set("Content-Range", contentRange)
	p.ServeHTTP(res, req)
	if location := res.Header().Get("Location"); location != "" {
		p.location = location
	}
	return res
}

// check verifies the status, and that the headers or the body contain each text. A text that starts with ! must be absent.
func (p *probe) check(res *httptest.ResponseRecorder, status int, texts ...string) {
	p.Helper()
	var dump strings.Builder
	if err := res.Header().Write(&dump); err != nil {
		p.Fatal(err)
	}
	got := strings.ReplaceAll(dump.String(), "\r", "") + res.Body.String()
	if res.Code != status {
		p.Errorf("got status %d, want %d:\n%s", res.Code, status, got)
	}
	for _, text := range texts {
		if text, absent := strings.CutPrefix(text, "!"); strings.Contains(got, text) == absent {
			p.Errorf("the response contains %q: got %v, want %v:\n%s", text, absent, !absent, got)
		}
	}
}

// want sends a request such as "GET /v2/" and checks the response.
func (p *probe) want(request string, status int, texts ...string) {
	p.Helper()
	method, target, _ := strings.Cut(request, " ")
	var body []byte
	if method == http.MethodPut {
		body = p.AddImage("org/app", "", []byte("new layer")).Body
	}
	p.check(p.send(method, target, "", body), status, texts...)
}

func (p *probe) anonymous() *probe { p.authorization = ""; return p }
func (p *probe) password() *probe  { p.authorization = "Basic YWRhOnNlY3JldA=="; return p }

// token exchanges the current authorization for a token.
func (p *probe) token(scopes ...string) *probe {
	p.Helper()
	res := p.send(http.MethodGet, p.options.Profile.auth.tokenPath+"?"+url.Values{"scope": scopes}.Encode(), "", nil)
	var body struct {
		Token       string `json:"token"`
		AccessToken string `json:"access_token"`
	}
	if err := json.Unmarshal(res.Body.Bytes(), &body); err != nil || res.Code != http.StatusOK {
		p.Fatalf("get a token for %v: %d %s", scopes, res.Code, res.Body)
	}
	p.authorization = "Bearer " + body.Token + body.AccessToken
	return p
}

// login gets a user's token for actions on org/app.
func (p *probe) login(actions string) *probe {
	p.Helper()
	return p.password().token("repository:org/app:" + actions)
}

// patch sends a chunk to the latest location.
func (p *probe) patch(start int, chunk string, status int, texts ...string) {
	p.Helper()
	p.check(p.send(http.MethodPatch, p.location, fmt.Sprintf("%d-%d", start, start+len(chunk)-1), []byte(chunk)), status, texts...)
}

// finish completes the upload of blob with a PUT that carries last.
func (p *probe) finish(blob, last string, status int, texts ...string) {
	p.Helper()
	separator := "?"
	if strings.Contains(p.location, "?") {
		separator = "&"
	}
	p.check(p.send(http.MethodPut, p.location+separator+"digest="+digest.FromString(blob).String(), "", []byte(last)), status, texts...)
}

func (p *probe) wantStored(blob, stored string) {
	p.Helper()
	if got := p.Content("org/app", digest.FromString(blob)); string(got) != stored {
		p.Errorf("got the blob %.20q of %d bytes, want %.20q of %d bytes", got, len(got), stored, len(stored))
	}
}

// wantRedirect checks that a layer is downloaded from a URL with the given prefix, without credentials.
func (p *probe) wantRedirect(status int, prefix string) {
	p.Helper()
	p.want("HEAD "+p.layer(), 200)
	p.want("GET "+p.layer(), status, "Location: "+prefix)
	if prefix == storage {
		p.want("GET "+p.location, 400)
	}
	defer func(authorization string) { p.authorization = authorization }(p.authorization)
	p.anonymous().want("GET "+p.location, 200, "\nlayer")
}

func (p *probe) layer() string     { return "/v2/org/app/blobs/" + p.image.Layers[0].Digest.String() }
func (p *probe) referrers() string { return "GET /v2/org/app/referrers/" + p.image.Digest.String() }

// mount returns a request that mounts a blob that org/lib has.
func (p *probe) mount() string {
	return startUpload + "?from=org/lib&mount=" + p.AddBlob("org/lib", []byte("shared")).Digest.String()
}

const (
	startUpload = "POST /v2/org/app/blobs/uploads/"
	listTags    = "GET /v2/org/app/tags/list"
	listCatalog = "GET /v2/_catalog"
	manifests   = " /v2/org/app/manifests/"
	storage     = "https://storage.test/"
)

func TestUploadsFollowDistribution(t *testing.T) {
	p := newProbe(t, Options{}).password()
	p.want(startUpload, 202, "Range: 0-0\n")
	first := p.location
	p.patch(3, "def", 416)
	p.patch(0, "abc", 202, "Range: 0-2\n")
	p.location = first
	p.patch(3, "def", 416)
	p.want("GET "+first, 204, "Range: 0-2\n")
	p.patch(3, "def", 202, "Range: 0-5\n")
	p.finish("abcdefg", "g", 201)
	p.wantStored("abcdefg", "abcdefg")
	p.want("GET "+first, 404)
}

func TestProfilesEnforcePermissions(t *testing.T) {
	for _, profile := range Profiles() {
		t.Run(profile.Name, func(t *testing.T) {
			p := newProbe(t, Options{Profile: profile})
			p.want("GET"+manifests+"a", 401)
			if profile == ECR {
				return
			}
			p.anonymous().token("repository:org/app:pull,push").want("GET"+manifests+"a", 200)
			p.want(startUpload, 401)
			p.login("pull,push").want(startUpload, 202)
			p.ExpireTokens()
			p.want(startUpload, 401)
			p.SetPassword("other")
			p.password().want("GET "+profile.auth.tokenPath, 401)
			newProbe(t, Options{Profile: profile, Private: true}).token("repository:org/app:pull").want("GET"+manifests+"a", 401)
		})
	}
}

func TestDockerHub(t *testing.T) {
	p := newProbe(t, Options{Profile: DockerHub, PullLimit: 1})
	p.want("GET /v2/", 401, `realm="https://auth.test/token"`)
	p.password().token(catalogScope).want(listCatalog, 401, "insufficient_scope")
	p.login("pull,push").want("DELETE"+manifests+"a", 401, `scope="repository:org/app:delete"`)
	p.want(p.mount(), 401, `scope="repository:org/app:pull,push repository:org/lib:pull"`)
	p.wantRedirect(307, storage)
	p.login("pull,delete").want("DELETE"+manifests+"a", 405)
	p.want("DELETE"+manifests+p.image.Digest.String(), 403)
	p.want("GET"+manifests+"a", 200, "Ratelimit-Remaining: 0;w=21600")
	p.want("GET"+manifests+"a", 429)
	p.want("HEAD"+manifests+"a", 200)
	p.AddImage("verified/app", "a")
	p.anonymous().token("repository:verified/app:pull").want("GET /v2/verified/app/manifests/a", 200, "!Ratelimit")
}

func TestGHCR(t *testing.T) {
	p := newProbe(t, Options{Profile: GHCR})
	p.want("GET /v2/", 401, `scope="repository:user/image:pull"`)
	p.want("GET /token?scope=repository:user/image:pull", 403)
	p.want("GET /token", 403)
	p.password().token(catalogScope).want(listCatalog, 404)
	p.login("pull,push,delete").want("DELETE"+manifests+p.image.Digest.String(), 405)
	p.want(p.referrers(), 303, "Location: https://web.test/")
	p.wantRedirect(307, storage)
	large := strings.Repeat("x", 4<<20+1)
	p.want(startUpload, 202, "Location: /v2/")
	p.patch(0, large, 416, "4.00MiB")
	p.patch(0, large[1:], 202)
	p.want(startUpload, 202)
	p.finish(large, large, 201)
}

func TestQuay(t *testing.T) {
	p := newProbe(t, Options{Profile: Quay, PageSize: 1, ImmutableTags: true})
	p.want("GET /v2/auth", 401)
	p.password().want("GET /v2/auth", 200, "!expires_in")
	p.want("GET /v2/auth?scope=registry:catalog:*", 400)
	p.want("GET /v2/auth?scope=repository:org/app:pull,push,delete", 400)
	p.anonymous().token("repository:org/app:pull").want(listCatalog, 200, `"repositories":[]`)
	p.password().token().want(listCatalog+"?last=org/app", 200, `["org/app"]`, "?next_page=opaque.org%2Fapp")
	p.want(listCatalog+"?next_page=opaque.org%2Fapp", 200, `["org/lib"]`)
	p.login("pull,push").want("DELETE"+manifests+"c", 202)
	p.want("PUT"+manifests+"a", 409, "TAG_IMMUTABLE")
	referrer := p.AddReferrer("org/app", p.image.Descriptor, "a/b", []byte("signature"))
	p.check(p.send(http.MethodPut, "/v2/org/app/manifests/"+referrer.Digest.String(), "", referrer.Body), 201, "!Oci-Subject")
	p.want(p.referrers(), 200, referrer.Digest.String())
	p.want("GET /v2/org/app/referrers/"+digest.FromString("unknown").String(), 400)
	p.wantRedirect(302, storage)

	p.want(startUpload, 202, "Range: bytes=0--1\n", "Location: https://upstream.test/v2/")
	p.patch(0, "abc", 202, "Range: 0-2\n")
	p.want("GET "+p.location, 204, "Range: bytes=0-3\n", "!Location")
	p.patch(4, "e", 416, "Range: 0-3\n")
	p.patch(2, "cde", 202, "Range: 0-4\n")
	p.finish("abcde", "", 201)
}

func TestQuayLimitsTagLists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProbe(t, Options{Profile: Quay}).login("pull")
		for i := range 100 {
			p.AddImage("org/app", fmt.Sprint("t", i))
		}
		for range 3 {
			p.want(listTags+"?n=1000", 200, `&n=100>; rel="next"`)
		}
		p.want(listTags, 429, "text/html", "!Retry-After")
		time.Sleep(time.Second / 4)
		p.want(listTags, 200)
		p.want(listTags, 429)
	})
}

func TestHarbor(t *testing.T) {
	const basic = `Www-Authenticate: Basic realm="harbor"`
	for _, profile := range []*Profile{Harbor, Harbor27} {
		p := newProbe(t, Options{Profile: profile, ImmutableTags: true})
		p.want("GET /v2/", 401, `Bearer realm="https://upstream.test/service/token"`, "!scope")
		p.want("GET /service/token", 401)
		p.want(listCatalog, 401, basic)
		p.token("repository:org/app:pull").want("GET /v2/", 401, basic)
		p.password().token(catalogScope).want(listCatalog, 401, basic)
		p.want("GET /v2/", 200)
		p.password().want(listCatalog, 200, "org/lib")
		p.login("pull,push").want("DELETE"+manifests+"a", 401, basic)
		p.login("pull,push,delete").want("DELETE"+manifests+"a", 400, "UNSUPPORTED")
		p.want("PUT"+manifests+"a", 412, "immutable")
		p.Block(p.image.Digest)
		p.want("HEAD"+manifests+"a", 412, "PROJECTPOLICYVIOLATION")
		p.want("PUT"+manifests+"new", 201)
		if profile == Harbor {
			p.want(p.referrers(), 200)
			continue
		}
		p.want(p.referrers(), 401, "Www-Authenticate: \n")
		p.anonymous().want(p.referrers(), 401, "Www-Authenticate: \n")
	}
}

func TestGitLab(t *testing.T) {
	p := newProbe(t, Options{Profile: GitLab})
	p.want("GET /v2/", 401, `realm="https://auth.test/jwt/auth"`)
	p.want("GET /jwt/auth", 403)
	p.want("GET /jwt/auth?scope=registry:catalog:*", 403)
	p.password().token(catalogScope).want(listCatalog, 401, "insufficient_scope")
	p.login("pull,delete").want(p.referrers(), 404)
	fallback := "GET" + manifests + "sha256-" + p.image.Digest.Encoded()
	p.want(fallback, 200, "Docker-Content-Digest: "+p.image.Digest.String())
	p.want(fallback+".sig", 404)
	referrer := p.AddReferrer("org/app", p.image.Descriptor, "a/b", []byte("signature"))
	p.want(fallback, 200, referrer.Digest.String())
	p.want("DELETE"+manifests+"a", 202)
	p.wantRedirect(307, storage)
}

func TestECR(t *testing.T) {
	p := newProbe(t, Options{Profile: ECR, ImmutableTags: true})
	p.want("GET /v2/", 401, "Www-Authenticate: Basic")
	p.password().want("POST /v2/org/new/blobs/uploads/", 404, "does not exist")
	p.AddRepository("org/new")
	p.want("POST /v2/org/new/blobs/uploads/", 202)
	p.want(listTags+"?n=1001", 405, "maxResults")
	p.want(listTags+"?n=1&last=a", 200, `["a"]`, "text/plain", "?last=opaque.a")
	p.want(listTags+"?n=1&last=opaque.a", 200, `["b"]`)
	p.want("PUT"+manifests+"a", 400, "TAG_INVALID")
	p.wantRedirect(307, storage)

	part := strings.Repeat("x", 5<<20)
	p.want(p.mount(), 202)
	p.patch(0, part, 201, "Range: 0-5242879\n")
	p.patch(len(part), "end", 201, "Range: 0-5242879\n")
	p.want("GET "+p.location, 404)
	p.finish(part+"end", "", 201)
	p.want(startUpload, 202)
	p.patch(0, part[1:], 201)
	p.finish(part, "x", 400, "at least 5MB")
}

func TestACR(t *testing.T) {
	p := newProbe(t, Options{Profile: ACR})
	p.password().want("GET /oauth2/token", 200, `"access_token"`, `!"token"`)
	p.login("pull").want(listTags, 401, `scope="repository:org/app:metadata_read"`)
	p.login("metadata_read").want(listTags, 200)
	p.login("pull,push,delete").want("DELETE"+manifests+"a", 405)
	p.want(startUpload, 202, "Location: /v2/")
	p.wantRedirect(307, storage)
	p.want("DELETE"+manifests+p.image.Digest.String(), 202)
}

func TestArtifactRegistry(t *testing.T) {
	p := newProbe(t, Options{Profile: ArtifactRegistry})
	p.want("GET /v2/", 401, `realm="https://upstream.test/v2/token"`)
	p.login("pull,push").want(listTags+"?n=1", 200, `"child":[]`, `"manifest":{"sha256:`, `["a","b","c"]`)
	p.wantRedirect(302, "/artifacts-downloads/")
	p.want(startUpload, 202, "Location: /artifacts-uploads/")
	p.anonymous().patch(0, "abc", 202)
	p.patch(3, "def", 405)
	p.finish("abcdef", "def", 405)
	p.want("GET "+p.location, 405)
	p.finish("abc", "", 201)
	p.wantStored("abc", "abc")
}

func TestArtifactory(t *testing.T) {
	p := newProbe(t, Options{Profile: Artifactory})
	p.want(listTags, 401, `scope="repository:app:pull"`)
	p.want(p.referrers(), 401, `Basic realm="Artifactory Realm"`)
	p.password().token().want("GET"+manifests+"missing", 403)
	p.want(listTags+"?n=1", 200, "Link: </v2/app/tags/list?")
	p.want(p.mount(), 202)
	p.patch(0, "abc", 202, "Range: 0-2\n")
	p.patch(3, "de", 202, "Range: 3-4\n")
	p.want("GET "+p.location, 204, "Range: 0-4\n")
	p.finish("abcde", "", 201)
	p.wantStored("abcde", "de")
	p.want(startUpload, 202)
	p.finish("abcde", "abcde", 201)
	p.wantStored("abcde", "abcde")
}

func TestNexus(t *testing.T) {
	newProbe(t, Options{Profile: Nexus, Private: true}).want("GET /v2/", 401, "Www-Authenticate: BASIC ")
	p := newProbe(t, Options{Profile: Nexus})
	p.want("GET /v2/", 401, `service="https://upstream.test/v2/token"`)
	p.password().want(listTags+"?n=1", 200, "Link: </repository/docker/v2/org/app/tags/list?")
	p.want("GET /repository/docker/v2/org/app/tags/list?last=a&n=1", 400)
	p.want(p.referrers(), 404)
	p.want(p.mount(), 202, "Location: /v2/")
}
