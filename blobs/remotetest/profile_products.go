package remotetest

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"
)

var quayScope = regexp.MustCompile(`^repository:[^:]+:(pull|push|\*)(,(pull|push|\*))*$`)

// Quay simulates Quay with its rate limits enabled. Sources are files in https://github.com/quay/quay.
//
//   - The token server responds with 401 to a request with neither credentials nor a scope. It responds with 400 to the
//     catalog scope and to the action "delete". Tokens state no lifetime (endpoints/v2/v2auth.py).
//   - Any token lists the catalog, which is empty without credentials (endpoints/v2/catalog.py). Its position is an opaque
//     next_page, and all pages have at most 100 entries (endpoints/v2/__init__.py).
//   - Five tag list requests a second are allowed, with a burst of two. Further ones get an HTML page with 429
//     (conf/nginx/rate-limiting.conf.jnj, conf/nginx/server-base.conf.jnj).
//   - The action "push" deletes tags, a moved immutable tag gets 409, and a pushed referrer gets no OCI-Subject header
//     (endpoints/v2/manifest.py). The referrers of an unknown manifest get 400 (endpoints/v2/referrers.py).
//   - A new upload has the Range "bytes=0--1". The upload status has no Location, and its Range has the prefix "bytes=" and
//     ends one byte too late, as does the Range of a 416 (endpoints/v2/blob.py). Bytes that are sent twice are skipped
//     (data/registry_model/blobuploader.py).
//   - Blob downloads are redirected with 302 (endpoints/v2/blob.py).
var Quay = &Profile{
	Name: "quay",
	auth: authRules{
		tokenPath: "/v2/auth",
		rejectToken: func(scopes []string, isUser bool) http.HandlerFunc {
			if i := slices.IndexFunc(scopes, func(scope string) bool { return !quayScope.MatchString(scope) }); i >= 0 {
				return errorHandlerWithMessage(http.StatusBadRequest, "INVALID_REQUEST",
					"Unable to decode repository and actions: "+scopes[i])
			}
			return rejectAnonymousLogin(scopes, isUser)
		},
		scopes: func(c *call, standard []string) []string {
			switch {
			case c.kind == kindPing || c.kind == kindCatalog:
				return nil
			case c.isRead():
				return standard
			}
			return []string{c.scope("pull,push")}
		},
	},
	pageSize:      100,
	blobRedirect:  http.StatusFound,
	fixedLocation: true,
	serve:         serveQuay,
}

func rejectAnonymousLogin(scopes []string, isUser bool) http.HandlerFunc {
	if !isUser && len(scopes) == 0 {
		return errorHandler(http.StatusUnauthorized, "UNAUTHORIZED")
	}
	return nil
}

func serveQuay(c *call) http.HandlerFunc {
	grants, _ := c.grants()
	m, exists := c.manifest()
	switch {
	case c.kind == kindCatalog && !slices.Contains(grants, userGrant):
		return c.page("repositories", []string{})
	case c.kind == kindCatalog:
		return c.opaquePage("next_page")
	case c.kind == kindTags && !c.listings.admit(5, 2):
		return reply(http.StatusTooManyRequests, "text/html", []byte("<html><body><h1>429 Too Many Requests</h1></body></html>"))
	case c.kind == kindReferrers && !exists:
		return errorHandler(http.StatusBadRequest, "MANIFEST_INVALID")
	case c.overwritesImmutableTag() && m.Digest != digest.FromBytes(c.body):
		return errorHandlerWithMessage(http.StatusConflict, "TAG_IMMUTABLE", "tag is immutable and cannot be overwritten")
	case c.is(http.MethodPut, kindManifest):
		defer c.header.Del("Oci-Subject")
		return c.serve()
	case c.kind == kindUpload:
		return quayUpload(c)
	}
	return nil
}

func quayUpload(c *call) http.HandlerFunc {
	u := c.session()
	start, _, hasRange := c.contentRange()
	switch {
	case c.req.Method == http.MethodPost:
		response := c.serve()
		if c.header.Get("Range") != "" {
			c.header.Set("Range", "bytes=0--1")
		}
		return response
	case u == nil:
		return nil
	case c.isRead():
		c.header.Set("Range", fmt.Sprintf("bytes=0-%d", len(u.data)))
		return reply(http.StatusNoContent, "", nil)
	case hasRange && start > len(u.data):
		response := c.progress(http.StatusRequestedRangeNotSatisfiable, u)
		c.header.Set("Range", fmt.Sprintf("0-%d", len(u.data)))
		return response
	case hasRange && start > 0: // Quay appends a chunk that starts at 0 without checking for an overlap.
		c.body = c.body[min(len(u.data)-start, len(c.body)):]
	}
	c.req = c.req.Clone(c.req.Context())
	c.req.Header.Del("Content-Range")
	return nil
}

// leakyBucket limits requests as nginx's limit_req does with nodelay.
type leakyBucket struct {
	excess float64
	last   time.Time
}

func (b *leakyBucket) admit(perSecond, burst float64) bool {
	now := time.Now()
	excess := max(b.excess-perSecond*now.Sub(b.last).Seconds()+1, 0)
	if excess > burst {
		return false
	}
	b.excess, b.last = excess, now
	return true
}

// Harbor simulates Harbor 2.8 and later. Sources are files under src/ in https://github.com/goharbor/harbor.
//
//   - The token server responds with 401 to a request with neither credentials nor a scope (core/service/token/creator.go).
//   - /v2/ needs a user. The catalog, and every denied request that has an Authorization header, get a Basic challenge
//     (server/middleware/v2auth/auth.go). Assumed: only a password lists the catalog.
//   - Deleting a tag gets 400 (server/registry/manifest.go).
//   - A push to an immutable tag gets 412 (server/middleware/immutable/pushmf.go).
//   - A GET or HEAD of an image that a policy denies gets 412, and pushes still succeed (server/registry/route.go,
//     server/middleware/vulnerable/vulnerable.go); see Registry.Block.
var Harbor = &Profile{Name: "harbor", auth: harborAuth, serve: serveHarbor}

// Harbor27 simulates Harbor up to 2.7, which differs from Harbor in that it has no referrers API. That route gets 401 and
// an empty challenge, with any credentials (src/server/middleware/v2auth/auth.go at v2.7.4, goharbor/harbor#18305).
var Harbor27 = &Profile{Name: "harbor2.7", auth: harborAuth, noReferrers: true, serve: serveHarbor}

var harborAuth = authRules{
	tokenPath: "/service/token", expiresIn: 1800, acceptsBasic: true, noCatalogScope: true,
	rejectToken: rejectAnonymousLogin,
	scopes: func(c *call, standard []string) []string {
		if c.kind == kindPing {
			return []string{userGrant}
		}
		return standard
	},
	challenge: func(c *call, standard string) string {
		switch {
		case c.kind == kindReferrers && c.options.NoReferrers:
			return ""
		case c.kind == kindCatalog || c.req.Header.Get("Authorization") != "":
			return `Basic realm="harbor"`
		}
		return standard
	},
}

func serveHarbor(c *call) http.HandlerFunc {
	m, _ := c.manifest()
	switch {
	case c.kind == kindReferrers && c.options.NoReferrers:
		c.header.Set("Www-Authenticate", "")
		return errorHandlerWithMessage(http.StatusUnauthorized, "UNAUTHORIZED", "un-recognized request: GET "+c.req.URL.Path)
	case c.deletesTag():
		return errorHandlerWithMessage(http.StatusBadRequest, "UNSUPPORTED", "unsupported digest "+c.ref)
	case c.overwritesImmutableTag():
		return errorHandlerWithMessage(http.StatusPreconditionFailed, "PRECONDITION",
			fmt.Sprintf("'%s:%s' configured as immutable", c.name, c.ref))
	case c.kind == kindManifest && c.isRead() && c.blocked[m.Digest]:
		return errorHandlerWithMessage(http.StatusPreconditionFailed, "PROJECTPOLICYVIOLATION",
			"current image cannot be pulled due to configured policy")
	}
	return nil
}

// GitLab simulates the GitLab container registry for a user who is not an administrator.
//
//   - The token server does not grant the catalog scope. Without credentials, it responds with 403 unless a repository
//     scope is requested (an old version of app/services/auth/container_registry_authentication_service.rb in
//     https://github.com/gitlabhq/gitlabhq, portainer/portainer#2956).
//   - Tokens come from another host, and a tag can be deleted (distribution-spec/v1.0/gitlab/report.html in
//     https://github.com/opencontainers/oci-conformance).
//   - There is no referrers API, and the fallback tag sha256-HEX returns the manifest sha256:HEX
//     (oras-project/oras-go#1396). Assumed: a tag that was pushed under that name takes precedence.
//   - Assumed: blob downloads are redirected with 307.
var GitLab = &Profile{
	Name: "gitlab",
	auth: authRules{
		tokenHost: "auth", tokenPath: "/jwt/auth", noCatalogScope: true,
		rejectToken: func(scopes []string, isUser bool) http.HandlerFunc {
			if !isUser && !slices.ContainsFunc(scopes, func(scope string) bool { return strings.HasPrefix(scope, "repository:") }) {
				return errorHandlerWithMessage(http.StatusForbidden, "DENIED", "access forbidden")
			}
			return nil
		},
	},
	noReferrers:  true,
	blobRedirect: http.StatusTemporaryRedirect,
	serve: func(c *call) http.HandlerFunc {
		if _, exists := c.manifest(); c.byTag() && c.isRead() && !exists {
			c.ref = strings.Replace(c.ref, "sha256-", "sha256:", 1)
		}
		return nil
	},
}

// Artifactory simulates JFrog Artifactory, where the first element of a repository name is a repository key. It combines
// behavior of several versions and configurations.
//
//   - The scope in a challenge omits the repository key, and a token works for any scope. The referrers route has a Basic
//     challenge. Mounts start a normal upload. The Range of a PATCH response is that of the chunk
//     (distribution-spec/v1.1/artifactory/report.html in https://github.com/opencontainers/oci-conformance).
//   - A chunked upload succeeds, but only its last chunk is stored (wasmCloud/wasmCloud#3405).
//   - A tag that does not exist gets 403 (sigstore/cosign#2973).
//   - The Link of a tag list omits the repository key (renovatebot/renovate#15080).
var Artifactory = &Profile{
	Name: "artifactory",
	auth: authRules{
		tokenPath: "/v2/token", expiresIn: 3600, acceptsBasic: true, unscoped: true,
		challenge: func(c *call, standard string) string {
			if c.kind == kindReferrers {
				return `Basic realm="Artifactory Realm"`
			}
			return strings.Replace(standard, "repository:"+repositoryKey(c), "repository:", 1)
		},
	},
	noMount:       true,
	fixedLocation: true,
	serve: func(c *call) http.HandlerFunc {
		_, exists := c.manifest()
		switch {
		case c.byTag() && c.isRead() && !exists:
			return errorHandlerWithMessage(http.StatusForbidden, "UNAUTHORIZED", "The client does not have permission for manifest")
		case c.kind == kindTags:
			return c.rewriteLink("/v2/"+repositoryKey(c), "/v2/")
		case c.session() != nil && !c.isRead():
			return artifactoryUpload(c, c.session())
		}
		return nil
	},
}

// repositoryKey returns the first element of the repository name with its slash, or "" if there is only one element.
func repositoryKey(c *call) string { return c.name[:strings.Index(c.name, "/")+1] }

func artifactoryUpload(c *call, u *upload) http.HandlerFunc {
	start := len(u.data)
	response := c.serve()
	if c.header.Get("Range") != "" {
		c.header.Set("Range", fmt.Sprintf("%d-%d", start, len(u.data)-1))
	}
	d := digest.Digest(c.req.URL.Query().Get("digest"))
	if len(u.chunks) > 1 && matchesDigest(d.String(), u.data) {
		c.findOrCreate(c.name).blobs[d] = u.data[len(u.data)-u.chunks[len(u.chunks)-1]:]
	}
	return response
}

// Nexus simulates a Docker connector of Sonatype Nexus Repository.
//
//   - Without anonymous access, the challenge has the scheme "BASIC" in capitals (sonatype/nexus-public#921). With it, tokens
//     come from /v2/token, and the service is that URL (vmware/vic#8391). Assumed: a token works for any scope.
//   - The Link of a listing starts with /repository/NAME, which the connector rejects (sonatype/nexus-public#1011).
//   - Assumed: there is no referrers API, mounts start a normal upload, and upload URLs are relative.
var Nexus = &Profile{
	Name: "nexus",
	auth: authRules{
		tokenPath: "/v2/token", acceptsBasic: true, unscoped: true,
		challenge: func(c *call, _ string) string {
			if c.options.Private {
				return `BASIC realm="Sonatype Nexus Repository Manager"`
			}
			return fmt.Sprintf(`Bearer realm="%[1]s/v2/token",service="%[1]s/v2/token"`, c.origin())
		},
	},
	noReferrers: true, noMount: true,
	fixedLocation: true, relativeLocation: true,
	serve: func(c *call) http.HandlerFunc {
		switch {
		case strings.HasPrefix(c.req.URL.Path, "/repository/"):
			return reply(http.StatusBadRequest, "text/html", []byte("<html><body>Not a Docker request</body></html>"))
		case c.isListing():
			return c.rewriteLink("</v2/", "</repository/docker/v2/")
		}
		return nil
	},
}
