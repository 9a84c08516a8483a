package remotetest

import (
	"cmp"
	"encoding/hex"
	"net/http"
	"net/url"
	"path"
	"strings"

	"github.com/opencontainers/go-digest"
)

// Profile describes how a real registry service differs from Distribution. It is written from the service's source code,
// documentation and public bug reports, and was not compared with the running service. The comment of each profile gives
// the sources and marks assumptions. A source such as quay/quay#1 is an issue or pull request on GitHub. Behavior that the
// comment does not mention is assumed to be Distribution's, with the referrers API and tag deletion.
//
// Some services send clients to other hosts for tokens and blobs. A profile does so if the registry is addressed by a name
// under .test, because Registry.Transport serves all names. On a socket, it uses the registry's own address.
type Profile struct {
	// Name is a short name in lower case, such as "quay".
	Name string

	auth                 authRules
	pageSize, pullLimit  int
	noReferrers, noMount bool
	// blobRedirect is the status with which a blob download is redirected to a storage host, or 0.
	blobRedirect int
	// fixedLocation omits Distribution's _state parameter from upload URLs. relativeLocation omits their host.
	fixedLocation, relativeLocation bool
	// serve handles an authorized request. It returns nil to leave the request to call.serve.
	serve func(*call) http.HandlerFunc
}

// Profiles returns all profiles.
func Profiles() []*Profile {
	return []*Profile{DockerHub, GHCR, Quay, Harbor27, Harbor, GitLab, ECR, ACR, ArtifactRegistry, Artifactory, Nexus}
}

func (p *Profile) withDefaults(o Options) Options {
	o.PageSize, o.PullLimit = cmp.Or(o.PageSize, p.pageSize), cmp.Or(o.PullLimit, p.pullLimit)
	o.NoReferrers, o.NoMount = o.NoReferrers || p.noReferrers, o.NoMount || p.noMount
	return o
}

func (c *call) serveProfile() http.HandlerFunc {
	p := c.options.Profile
	switch {
	case c.req.URL.Path == p.auth.tokenPath:
		return c.issueToken()
	case c.kind == "" && strings.Contains(c.req.URL.Path, "/downloads/"):
		return c.serveDownload()
	}
	if response := p.serve(c); response != nil {
		return response
	}
	if p.blobRedirect != 0 && c.isDownload() {
		return redirect(p.blobRedirect, c.otherHost("storage")+"/downloads/"+c.downloadID())
	}
	return c.serve()
}

// otherHost returns the origin of another host of the service.
func (c *call) otherHost(name string) string {
	if strings.HasSuffix(c.req.Host, ".test") {
		return strings.Replace(c.origin(), c.req.Host, name+".test", 1)
	}
	return c.origin()
}

func redirect(status int, location string) http.HandlerFunc {
	return http.RedirectHandler(location, status).ServeHTTP
}

// isDownload reports whether the request is a GET of a blob that exists.
func (c *call) isDownload() bool {
	return c.is(http.MethodGet, kindBlob) && c.find(c.name).has(digest.Digest(c.ref))
}

func (c *call) downloadID() string { return hex.EncodeToString([]byte(c.name + "@" + c.ref)) }

// serveDownload serves the target of a blob redirect. The storage host rejects the registry's credentials, so that a test
// fails if a client sends them there.
func (c *call) serveDownload() http.HandlerFunc {
	id, err := hex.DecodeString(path.Base(c.req.URL.Path))
	if err != nil || (c.req.Host == "storage.test" && c.req.Header.Get("Authorization") != "") {
		return reply(http.StatusBadRequest, "application/xml", []byte("<Error><Code>InvalidArgument</Code></Error>"))
	}
	c.name, c.ref, _ = strings.Cut(string(id), "@")
	return c.serveBlob()
}

// opaquePage serves a listing whose position is an opaque value in the given query parameter. A name in its place, or in
// "last", selects the first page.
func (c *call) opaquePage(parameter string) http.HandlerFunc {
	query := c.req.URL.Query()
	position, ok := strings.CutPrefix(query.Get(parameter), "opaque.")
	query.Del("last")
	if ok {
		query.Set("last", position)
	}
	c.req = c.req.Clone(c.req.Context())
	c.req.URL.RawQuery = query.Encode()
	return c.rewriteLink("?last=", "?"+url.QueryEscape(parameter)+"=opaque.")
}

// rewriteLink serves a listing and replaces the first from in its Link header.
func (c *call) rewriteLink(from, to string) http.HandlerFunc {
	response := c.serve()
	if link := c.header.Get("Link"); link != "" {
		c.header.Set("Link", strings.Replace(link, from, to, 1))
	}
	return response
}

func (c *call) isListing() bool { return c.kind == kindTags || c.kind == kindCatalog }

func (c *call) deletesTag() bool { return c.req.Method == http.MethodDelete && c.byTag() }

// overwritesImmutableTag reports whether the request pushes to an existing tag that is immutable.
func (c *call) overwritesImmutableTag() bool {
	return c.options.ImmutableTags && c.is(http.MethodPut, kindManifest) && c.find(c.name).tags[c.ref] != ""
}

func unsupported() http.HandlerFunc {
	return errorHandlerWithMessage(http.StatusMethodNotAllowed, "UNSUPPORTED", "The operation is unsupported.")
}
