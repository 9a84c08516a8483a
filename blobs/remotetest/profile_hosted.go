package remotetest

import (
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/opencontainers/go-digest"
)

// DockerHub simulates Docker Hub. Sources are files in https://github.com/docker/docs.
//
//   - Tokens come from another host, and blob downloads are redirected with 307. Only a digest can be deleted: a tag gets
//     405, and a manifest that has a tag gets 403 (content/reference/api/registry/latest.yaml).
//   - That API has no catalog. Assumed: the token server never grants its scope.
//   - Manifest GETs count against a limit, and HEADs do not. Images of verified publishers, here the namespace "verified",
//     are not counted and have no rate limit headers
//     (https://github.com/docker/docs/blob/main/content/manuals/docker-hub/usage/pulls.md).
var DockerHub = &Profile{
	Name:         "dockerhub",
	auth:         authRules{tokenHost: "auth", tokenPath: "/token", expiresIn: 300, noCatalogScope: true},
	pullLimit:    100,
	blobRedirect: http.StatusTemporaryRedirect,
	serve: func(c *call) http.HandlerFunc {
		m, exists := c.manifest()
		switch {
		case c.deletesTag():
			return unsupported()
		case c.is(http.MethodDelete, kindManifest) &&
			slices.Contains(slices.Collect(maps.Values(c.find(c.name).tags)), digest.Digest(c.ref)):
			return errorHandler(http.StatusForbidden, "DENIED")
		case c.kind == kindManifest && c.isRead() && exists && strings.HasPrefix(c.name, "verified/"):
			return c.sendManifest(m)
		}
		return nil
	},
}

const ghcrPlaceholderScope = "repository:user/image:pull"

// GHCR simulates the GitHub Container Registry.
//
//   - The challenge of /v2/ names a placeholder scope (cloudflare/serverless-registry#148). Assumed: a token
//     request without credentials gets 403 for that scope, and if it has no scope.
//   - The catalog responds with 404 (src/pkg/reg/adapter/githubcr/adapter.go in https://github.com/goharbor/harbor).
//   - Deleting a manifest gets 405 (podman-container-tools/skopeo#1880, fluxcd/pkg#328).
//   - There is no referrers API (dataaxiom/ghcr-cleanup-action#13). Its route redirects with 303 to a page on another host
//     (artifacthub/hub#4785, Azure/acr#891).
//   - A PATCH of more than 4 MiB gets 416 (oras-project/rust-oci-client#35, ocx-sh/ocx#237). A monolithic PUT has no such
//     limit (kitops-ml/kitops#780).
//   - Assumed: blob downloads are redirected with 307, and upload URLs are relative.
var GHCR = &Profile{
	Name: "ghcr",
	auth: authRules{
		tokenPath: "/token",
		rejectToken: func(scopes []string, isUser bool) http.HandlerFunc {
			if !isUser && (len(scopes) == 0 || slices.Contains(scopes, ghcrPlaceholderScope)) {
				return errorHandler(http.StatusForbidden, "DENIED")
			}
			return nil
		},
		challenge: func(c *call, standard string) string {
			if c.kind == kindPing {
				return fmt.Sprintf(`%s,scope="%s"`, standard, ghcrPlaceholderScope)
			}
			return standard
		},
	},
	noReferrers:   true,
	blobRedirect:  http.StatusTemporaryRedirect,
	fixedLocation: true, relativeLocation: true,
	serve: func(c *call) http.HandlerFunc {
		switch {
		case c.kind == kindCatalog:
			return http.NotFound
		case c.is(http.MethodDelete, kindManifest):
			return unsupported()
		case c.kind == kindReferrers:
			return redirect(http.StatusSeeOther, c.otherHost("web")+"/packages/"+c.name)
		case c.is(http.MethodPatch, kindUpload) && len(c.body) > 4<<20:
			return errorHandlerWithMessage(http.StatusRequestedRangeNotSatisfiable, "REQUESTED_RANGE_NOT_SATISFIABLE",
				"the request body is too large and exceeds the maximum permissible limit of 4.00MiB")
		}
		return nil
	},
}

// ECR simulates a private registry of Amazon Elastic Container Registry.
//
//   - Every request needs basic authentication
//     (https://github.com/awsdocs/amazon-ecr-user-guide/blob/1e8d7c3ff7874609fcc8561366be5851583eb4c7/doc_source/registry_auth.md).
//   - A push does not create a repository (dotnet/sdk-container-builds#279); see Registry.AddRepository. Assumed: the error
//     is 404 NAME_UNKNOWN.
//   - Listings are paged (docker-archive/migrator#96), and n above 1000 is an error (google/go-containerregistry#681; the
//     status is assumed). They have the type text/plain, and "last" is an opaque token (platform_registry_api/api.py in
//     https://github.com/neuro-inc/platform-registry-api).
//   - A PATCH gets 201 instead of 202 (openai/tart#273). Its Range stays at the end of the first chunk
//     (aws/containers-roadmap#2831). A request for the upload status gets 404 (dotnet/sdk#33019, for ECR Public).
//   - Each chunk but the last must have 5 MiB (dotnet/sdk-container-builds#424). Assumed: the final PUT fails with 400.
//   - A push to an immutable tag gets TAG_INVALID (moby/buildkit#3776; the status is assumed).
//   - Assumed: blob downloads are redirected with 307, and mounts start a normal upload.
var ECR = &Profile{
	Name: "ecr",
	auth: authRules{
		acceptsBasic: true,
		challenge:    func(c *call, _ string) string { return fmt.Sprintf(`Basic realm="%s/"`, c.origin()) },
	},
	pageSize:      100,
	noMount:       true,
	blobRedirect:  http.StatusTemporaryRedirect,
	fixedLocation: true,
	serve: func(c *call) http.HandlerFunc {
		switch {
		case c.name != "" && c.repositories[c.name] == nil:
			return errorHandlerWithMessage(http.StatusNotFound, "NAME_UNKNOWN",
				fmt.Sprintf("The repository with name '%s' does not exist in the registry", c.name))
		case c.isListing():
			return ecrListing(c)
		case c.overwritesImmutableTag():
			return errorHandlerWithMessage(http.StatusBadRequest, "TAG_INVALID",
				fmt.Sprintf("The image tag '%s' already exists in the '%s' repository "+
					"and cannot be overwritten because the repository is immutable.", c.ref, c.name))
		case c.session() != nil:
			return ecrUpload(c, c.session())
		}
		return nil
	},
}

func ecrListing(c *call) http.HandlerFunc {
	if n, err := strconv.Atoi(c.req.URL.Query().Get("n")); err == nil && n > 1000 {
		return errorHandlerWithMessage(http.StatusMethodNotAllowed, "UNSUPPORTED",
			"Invalid parameter at 'maxResults': must be less than or equal to 1000")
	}
	listing := c.opaquePage("last")
	return func(w http.ResponseWriter, req *http.Request) { listing(plainText{w}, req) }
}

// plainText replaces the content type of a response.
type plainText struct{ http.ResponseWriter }

func (w plainText) WriteHeader(status int) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.ResponseWriter.WriteHeader(status)
}

func ecrUpload(c *call, u *upload) http.HandlerFunc {
	switch {
	case c.isRead():
		return http.NotFound
	case c.req.Method == http.MethodPatch && len(c.body) > 0 && c.continues(u):
		c.serve()
		c.header.Set("Range", fmt.Sprintf("0-%d", u.chunks[0]-1))
		return reply(http.StatusCreated, "", nil)
	case c.req.Method == http.MethodPut:
		allButLast := u.chunks
		if len(c.body) == 0 && len(u.chunks) > 0 {
			allButLast = u.chunks[:len(u.chunks)-1]
		}
		if slices.ContainsFunc(allButLast, func(size int) bool { return size < 5<<20 }) {
			return errorHandlerWithMessage(http.StatusBadRequest, "BLOB_UPLOAD_INVALID",
				"All layer parts except the last part should be at least 5MB")
		}
	}
	return nil
}

// ACR simulates Azure Container Registry, used with a token of a scope map.
//
//   - The token server responds with "access_token" only (https://github.com/Azure/acr/blob/main/docs/Token-BasicAuth.md).
//   - Listing tags needs the action metadata_read (src/pkg/reg/adapter/azurecr/auth.go in
//     https://github.com/goharbor/harbor, Azure/acr#676). The wording of that challenge is assumed.
//   - Deleting a tag gets 405, and upload URLs are relative (distribution-spec/v1.1/azurecontainerregistry/report.html in
//     https://github.com/opencontainers/oci-conformance).
//   - Assumed: blob downloads are redirected with 307, and a page has at most 100 entries.
var ACR = &Profile{
	Name: "acr",
	auth: authRules{
		tokenPath: "/oauth2/token", tokenField: "access_token",
		scopes: func(c *call, standard []string) []string {
			if c.kind == kindTags {
				return []string{c.scope("metadata_read")}
			}
			return standard
		},
	},
	pageSize:         100,
	blobRedirect:     http.StatusTemporaryRedirect,
	relativeLocation: true,
	serve: func(c *call) http.HandlerFunc {
		if c.deletesTag() {
			return unsupported()
		}
		return nil
	},
}

// ArtifactRegistry simulates Google Artifact Registry.
//
//   - Tokens come from /v2/token (oras-project/oras#157).
//   - Chunked uploads are not supported (https://cloud.google.com/artifact-registry/docs/reference/docker-api, as quoted in
//     dotnet/sdk-container-builds#287). Assumed: one PATCH is accepted, as Docker sends it, and further data or a request
//     for the upload status gets 405.
//   - Upload and download URLs are outside /v2/ and need no token (platform_registry_api/api.py in
//     https://github.com/neuro-inc/platform-registry-api). The status of the redirect is assumed.
//   - The tag list has the additional fields "child" and "manifest" (pkg/v1/google/list.go in
//     https://github.com/google/go-containerregistry). Assumed: it is not paged.
var ArtifactRegistry = &Profile{
	Name:          "artifactregistry",
	auth:          authRules{tokenPath: "/v2/token", expiresIn: 3600},
	fixedLocation: true,
	serve: func(c *call) http.HandlerFunc {
		const repository = "/namespaces/project/repositories/repository"
		if u := c.uploads[path.Base(c.req.URL.Path)]; u != nil && strings.HasPrefix(c.req.URL.Path, "/artifacts-uploads/") {
			c.kind, c.name, c.ref = kindUpload, u.repository, path.Base(c.req.URL.Path)
		}
		switch u := c.session(); {
		case u != nil && (c.isRead() || (len(u.chunks) > 0 && len(c.body) > 0)):
			return reply(http.StatusMethodNotAllowed, "", nil)
		case c.kind == kindUpload:
			response := c.serve()
			if c.header.Get("Location") != "" {
				c.header.Set("Location", "/artifacts-uploads"+repository+"/uploads/"+c.ref)
			}
			return response
		case c.isDownload():
			return redirect(http.StatusFound, "/artifacts-downloads"+repository+"/downloads/"+c.downloadID())
		case c.kind == kindTags && c.repositories[c.name] != nil:
			return googleTagList(c)
		}
		return nil
	},
}

func googleTagList(c *call) http.HandlerFunc {
	p := c.find(c.name)
	manifests := map[digest.Digest]map[string]string{}
	for d, m := range p.manifests {
		manifests[d] = map[string]string{"mediaType": m.MediaType}
	}
	return reply(http.StatusOK, "application/json", encode(map[string]any{
		"child": []string{}, "manifest": manifests, "name": c.name, "tags": slices.Sorted(maps.Keys(p.tags)),
	}))
}
