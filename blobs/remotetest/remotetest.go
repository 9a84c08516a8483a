// Package remotetest provides an in-memory registry for testing registry clients. It behaves like CNCF Distribution,
// records requests, and can inject the failures that real registries show.
//
// It verifies digests and checks that a manifest's layers and children exist. It has a single user, who has all
// permissions.
//
// With Options.Profile it simulates a hosted service or another product instead; see Profile.
package remotetest

import (
	_ "crypto/sha256" // registers the algorithm with go-digest
	_ "crypto/sha512"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

// URL is an address to use with Registry.Transport. Names under .test never resolve.
const URL = "https://upstream.test"

// Options configures a Registry. The zero value requires no authentication and enables all features.
type Options struct {
	User, Password string
	// Tokens requires all clients, including anonymous ones, to get a token from /token. Otherwise, setting User enables
	// basic authentication.
	Tokens                            bool
	NoReferrers, NoMount, NoTagDelete bool
	// PageSize limits the entries per page of a listing.
	PageSize int
	// PullLimit is the number of manifest GET requests allowed before 429 responses. It also enables Docker Hub's rate
	// limit headers.
	PullLimit int

	// Profile selects a service to simulate. The profile decides how clients authenticate, so Tokens is ignored. Clients
	// without credentials may pull, and only User may push.
	Profile *Profile
	// Private denies all access to clients without credentials. It requires a Profile.
	Private bool
	// ImmutableTags rejects a push to an existing tag. The profiles of Quay, Harbor and ECR implement it.
	ImmutableTags bool
}

// Registry is an in-memory registry. It implements http.Handler and is safe for concurrent use.
type Registry struct {
	sent atomic.Int64

	mu           sync.Mutex // guards the fields below
	options      Options
	repositories map[string]*repository
	uploads      map[string]*upload
	// tokens maps each valid token to its scopes.
	tokens                map[string][]string
	logins, pulls, serial int
	requests              []string
	faults                []*plannedFault
	blocked               map[digest.Digest]bool
	listings              leakyBucket
}

type repository struct {
	blobs     map[digest.Digest][]byte
	manifests map[digest.Digest]Image
	tags      map[string]digest.Digest
}

// Image is a manifest or index that was added to the registry.
type Image struct {
	v1.Descriptor
	Body   []byte
	Config v1.Descriptor
	Layers []v1.Descriptor
}

// New returns an empty Registry.
func New(o Options) *Registry {
	if o.Profile != nil {
		o = o.Profile.withDefaults(o)
	}
	return &Registry{
		options: o, repositories: map[string]*repository{}, uploads: map[string]*upload{}, tokens: map[string][]string{},
		blocked: map[digest.Digest]bool{},
	}
}

func (r *Registry) lock() (unlock func()) {
	r.mu.Lock()
	return r.mu.Unlock
}

// find returns the named repository, or a temporary empty one if it does not exist.
func (r *Registry) find(name string) *repository {
	if found := r.repositories[name]; found != nil {
		return found
	}
	return &repository{map[digest.Digest][]byte{}, map[digest.Digest]Image{}, map[string]digest.Digest{}}
}

func (r *Registry) findOrCreate(name string) *repository {
	r.repositories[name] = r.find(name)
	return r.repositories[name]
}

// AddRepository creates an empty repository. ECR requires that before a push.
func (r *Registry) AddRepository(name string) {
	defer r.lock()()
	r.findOrCreate(name)
}

// AddBlob stores a blob and returns a layer descriptor for it.
func (r *Registry) AddBlob(repo string, b []byte) v1.Descriptor {
	defer r.lock()()
	d := digest.FromBytes(b)
	r.findOrCreate(repo).blobs[d] = b
	return v1.Descriptor{MediaType: v1.MediaTypeImageLayerGzip, Digest: d, Size: int64(len(b))}
}

// AddManifest stores body as a manifest without validating it, and tags it unless tag is empty.
func (r *Registry) AddManifest(repo, tag, mediaType string, body []byte) v1.Descriptor {
	defer r.lock()()
	return r.findOrCreate(repo).put(tag, mediaType, digest.FromBytes(body), body)
}

func (p *repository) put(tag, mediaType string, d digest.Digest, body []byte) v1.Descriptor {
	p.manifests[d] = Image{Descriptor: v1.Descriptor{MediaType: mediaType, Digest: d, Size: int64(len(body))}, Body: body}
	if tag != "" {
		p.tags[tag] = d
	}
	return p.manifests[d].Descriptor
}

// encode returns the JSON of v, whose type must always marshal successfully.
func encode(v any) []byte {
	b, _ := json.Marshal(v)
	return b
}

// AddImage stores an image with the given layers and a configuration. The same layers produce the same digest.
func (r *Registry) AddImage(repo, tag string, layers ...[]byte) Image {
	m := v1.Manifest{Layers: []v1.Descriptor{}}
	config := v1.Image{Platform: v1.Platform{OS: "linux", Architecture: "amd64"}, RootFS: v1.RootFS{Type: "layers"}}
	for _, l := range layers {
		layer := r.AddBlob(repo, l)
		m.Layers = append(m.Layers, layer)
		config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, layer.Digest)
	}
	m.Config = r.AddBlob(repo, encode(config))
	m.Config.MediaType = v1.MediaTypeImageConfig
	return r.addImageManifest(repo, tag, m)
}

func (r *Registry) addImageManifest(repo, tag string, m v1.Manifest) Image {
	m.SchemaVersion, m.MediaType = 2, v1.MediaTypeImageManifest
	body := encode(m)
	return Image{r.AddManifest(repo, tag, m.MediaType, body), body, m.Config, m.Layers}
}

func encodeIndex(children []v1.Descriptor) []byte {
	return encode(v1.Index{
		Versioned: specs.Versioned{SchemaVersion: 2},
		MediaType: v1.MediaTypeImageIndex,
		Manifests: append([]v1.Descriptor{}, children...),
	})
}

// AddIndex stores an index without checking that its children exist.
func (r *Registry) AddIndex(repo, tag string, children ...v1.Descriptor) Image {
	body := encodeIndex(children)
	return Image{Descriptor: r.AddManifest(repo, tag, v1.MediaTypeImageIndex, body), Body: body}
}

// AddReferrer stores a single-layer artifact that refers to subject. With NoReferrers, it updates the fallback tag as a
// client would.
func (r *Registry) AddReferrer(repo string, subject v1.Descriptor, artifactType string, payload []byte) Image {
	config := r.AddBlob(repo, []byte("{}"))
	config.MediaType = v1.MediaTypeEmptyJSON
	image := r.addImageManifest(repo, "", v1.Manifest{
		ArtifactType: artifactType,
		Config:       config,
		Layers:       []v1.Descriptor{r.AddBlob(repo, payload)},
		Subject:      &subject,
	})
	defer r.lock()()
	if p := r.findOrCreate(repo); r.options.NoReferrers {
		body := encodeIndex(p.referrers(subject.Digest))
		p.put(strings.Replace(subject.Digest.String(), ":", "-", 1), v1.MediaTypeImageIndex, digest.FromBytes(body), body)
	}
	return image
}

func (p *repository) referrers(subject digest.Digest) (found []v1.Descriptor) {
	for _, d := range slices.Sorted(maps.Keys(p.manifests)) {
		var m v1.Manifest
		if json.Unmarshal(p.manifests[d].Body, &m) != nil || m.Subject == nil || m.Subject.Digest != subject {
			continue
		}
		desc := p.manifests[d].Descriptor
		desc.ArtifactType, desc.Annotations = m.ArtifactType, m.Annotations
		if m.ArtifactType == "" {
			desc.ArtifactType = m.Config.MediaType
		}
		found = append(found, desc)
	}
	return found
}

// Remove deletes a tag or, for a digest, the blob or the manifest and its tags. It does not check for references.
func (r *Registry) Remove(repo, ref string) {
	defer r.lock()()
	r.find(repo).remove(ref)
}

func (p *repository) remove(ref string) {
	delete(p.blobs, digest.Digest(ref))
	delete(p.manifests, digest.Digest(ref))
	maps.DeleteFunc(p.tags, func(tag string, d digest.Digest) bool { return tag == ref || d.String() == ref })
}

// Tag returns the digest that tag points to, or "" if the tag does not exist.
func (r *Registry) Tag(repo, tag string) digest.Digest {
	defer r.lock()()
	return r.find(repo).tags[tag]
}

// Tags returns the sorted tags of a repository.
func (r *Registry) Tags(repo string) []string {
	defer r.lock()()
	return slices.Sorted(maps.Keys(r.find(repo).tags))
}

// Has reports whether a repository contains a blob or manifest with the digest d.
func (r *Registry) Has(repo string, d digest.Digest) bool {
	defer r.lock()()
	return r.find(repo).has(d)
}

func (p *repository) has(d digest.Digest) bool {
	_, blob := p.blobs[d]
	_, manifest := p.manifests[d]
	return blob || manifest
}

// Content returns the stored bytes of a blob or manifest, or nil. The caller must not modify them.
func (r *Registry) Content(repo string, d digest.Digest) []byte {
	defer r.lock()()
	if m, ok := r.find(repo).manifests[d]; ok {
		return m.Body
	}
	return r.find(repo).blobs[d]
}

// Block makes a Harbor profile deny pulls of a manifest, as a project's vulnerability or signature policy does.
func (r *Registry) Block(d digest.Digest) {
	defer r.lock()()
	r.blocked[d] = true
}

// SetPassword changes the user's password and revokes all tokens.
func (r *Registry) SetPassword(password string) {
	defer r.lock()()
	r.options.Password = password
	clear(r.tokens)
}

// ExpireTokens revokes all tokens.
func (r *Registry) ExpireTokens() {
	defer r.lock()()
	clear(r.tokens)
}

// Refill resets the count of pulls against Options.PullLimit, and Quay's limit on tag lists.
func (r *Registry) Refill() {
	defer r.lock()()
	r.pulls, r.listings = 0, leakyBucket{}
}

// Requests returns all requests so far in the form "GET /v2/a/tags/list", except those that received an authentication
// challenge.
func (r *Registry) Requests() []string {
	defer r.lock()()
	return slices.Clone(r.requests)
}

// Count returns the number of Requests that have the given method and contain pathPart in their path. Empty strings match
// all requests.
func (r *Registry) Count(method, pathPart string) (n int) {
	for _, request := range r.Requests() {
		if m, path, _ := strings.Cut(request, " "); matchesRequest(method, pathPart, m, path) {
			n++
		}
	}
	return n
}

func matchesRequest(wantMethod, pathPart, method, path string) bool {
	return (wantMethod == "" || wantMethod == method) && strings.Contains(path, pathPart)
}

// Logins returns the number of token requests, including rejected ones.
func (r *Registry) Logins() int {
	defer r.lock()()
	return r.logins
}

// BytesSent returns the total size of the blob and manifest bodies that were sent.
func (r *Registry) BytesSent() int64 { return r.sent.Load() }
