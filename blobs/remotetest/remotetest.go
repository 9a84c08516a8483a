// Package remotetest is a registry in memory, for tests of what speaks to other registries: it answers as distribution does,
// notes what it is asked, and fails on demand in the ways in which real ones do.
//
// It checks digests, and that a manifest's layers and children are there. It knows one user, who may do everything.
package remotetest

import (
	_ "crypto/sha256" // go-digest knows the algorithms that are linked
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

// URL is an address for a Registry that is reached by its Transport. No name under .test resolves.
const URL = "https://upstream.test"

// Options say what kind of registry it is. The zero value asks for no login, and can do everything.
type Options struct {
	User, Password string
	// Tokens has clients log in at /token, anonymous ones too. Otherwise a User logs in with each request.
	Tokens                            bool
	NoReferrers, NoMount, NoTagDelete bool
	// PageSize bounds the pages of lists.
	PageSize int
	// PullLimit is how many GETs of manifests are answered before 429, with Docker Hub's headers.
	PullLimit int
}

// Registry is an http.Handler, safe for concurrent use.
type Registry struct {
	sent atomic.Int64

	mu           sync.Mutex // guards all below
	options      Options
	repositories map[string]*repository
	uploads      map[string][]byte
	// tokens has the scopes of each.
	tokens                map[string][]string
	logins, pulls, serial int
	requests              []string
	faults                []*planned
}

type repository struct {
	blobs     map[digest.Digest][]byte
	manifests map[digest.Digest]Image
	tags      map[string]digest.Digest
}

// Image is a manifest or an index that the registry was given.
type Image struct {
	v1.Descriptor
	Body   []byte
	Config v1.Descriptor
	Layers []v1.Descriptor
}

// New makes an empty one.
func New(o Options) *Registry {
	return &Registry{options: o, repositories: map[string]*repository{}, uploads: map[string][]byte{}, tokens: map[string][]string{}}
}

func (r *Registry) lock() (unlock func()) {
	r.mu.Lock()
	return r.mu.Unlock
}

// find answers an empty repository for one that is not there, and made makes it.
func (r *Registry) find(name string) *repository {
	if found := r.repositories[name]; found != nil {
		return found
	}
	return &repository{map[digest.Digest][]byte{}, map[digest.Digest]Image{}, map[string]digest.Digest{}}
}

func (r *Registry) made(name string) *repository {
	r.repositories[name] = r.find(name)
	return r.repositories[name]
}

// AddBlob stores a blob, and describes it as a layer.
func (r *Registry) AddBlob(repo string, b []byte) v1.Descriptor {
	defer r.lock()()
	d := digest.FromBytes(b)
	r.made(repo).blobs[d] = b
	return v1.Descriptor{MediaType: v1.MediaTypeImageLayerGzip, Digest: d, Size: int64(len(b))}
}

// AddManifest stores any bytes as a manifest, under a tag unless that is empty.
func (r *Registry) AddManifest(repo, tag, mediaType string, body []byte) v1.Descriptor {
	defer r.lock()()
	return r.made(repo).put(tag, mediaType, digest.FromBytes(body), body)
}

func (p *repository) put(tag, mediaType string, d digest.Digest, body []byte) v1.Descriptor {
	p.manifests[d] = Image{Descriptor: v1.Descriptor{MediaType: mediaType, Digest: d, Size: int64(len(body))}, Body: body}
	if tag != "" {
		p.tags[tag] = d
	}
	return p.manifests[d].Descriptor
}

// encode is for types that cannot fail it.
func encode(v any) []byte {
	b, _ := json.Marshal(v)
	return b
}

// AddImage stores an image with its layers and a configuration. The same layers make the same image.
func (r *Registry) AddImage(repo, tag string, layers ...[]byte) Image {
	m := v1.Manifest{Layers: []v1.Descriptor{}}
	config := v1.Image{Platform: v1.Platform{OS: "linux", Architecture: "amd64"}, RootFS: v1.RootFS{Type: "layers"}}
	for _, l := range layers {
		m.Layers = append(m.Layers, r.AddBlob(repo, l))
		config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, digest.FromBytes(l))
	}
	m.Config = r.AddBlob(repo, encode(config))
	m.Config.MediaType = v1.MediaTypeImageConfig
	return r.add(repo, tag, m)
}

func (r *Registry) add(repo, tag string, m v1.Manifest) Image {
	m.SchemaVersion, m.MediaType = 2, v1.MediaTypeImageManifest
	body := encode(m)
	return Image{r.AddManifest(repo, tag, m.MediaType, body), body, m.Config, m.Layers}
}

func index(children []v1.Descriptor) []byte {
	return encode(v1.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: v1.MediaTypeImageIndex, Manifests: append([]v1.Descriptor{}, children...)})
}

// AddIndex stores an index, whether its children are there or not.
func (r *Registry) AddIndex(repo, tag string, children ...v1.Descriptor) Image {
	body := index(children)
	return Image{Descriptor: r.AddManifest(repo, tag, v1.MediaTypeImageIndex, body), Body: body}
}

// AddReferrer stores an artifact of one layer about a subject. With NoReferrers it keeps the fallback tag, as a client would.
func (r *Registry) AddReferrer(repo string, subject v1.Descriptor, artifactType string, payload []byte) Image {
	config := r.AddBlob(repo, []byte("{}"))
	config.MediaType = v1.MediaTypeEmptyJSON
	image := r.add(repo, "", v1.Manifest{ArtifactType: artifactType, Config: config, Layers: []v1.Descriptor{r.AddBlob(repo, payload)}, Subject: &subject})
	defer r.lock()()
	if p := r.made(repo); r.options.NoReferrers {
		body := index(p.referrers(subject.Digest))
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
		one := p.manifests[d].Descriptor
		if one.ArtifactType, one.Annotations = m.ArtifactType, m.Annotations; m.ArtifactType == "" {
			one.ArtifactType = m.Config.MediaType
		}
		found = append(found, one)
	}
	return found
}

// Remove deletes a tag, or the blob or the manifest of a digest with its tags, whatever needs it.
func (r *Registry) Remove(repo, ref string) {
	defer r.lock()()
	r.find(repo).remove(ref)
}

func (p *repository) remove(ref string) {
	delete(p.blobs, digest.Digest(ref))
	delete(p.manifests, digest.Digest(ref))
	maps.DeleteFunc(p.tags, func(tag string, d digest.Digest) bool { return tag == ref || d.String() == ref })
}

// Tag answers what a tag names; empty if it is not there.
func (r *Registry) Tag(repo, tag string) digest.Digest {
	defer r.lock()()
	return r.find(repo).tags[tag]
}

// Tags answers those of a repository, sorted.
func (r *Registry) Tags(repo string) []string {
	defer r.lock()()
	return slices.Sorted(maps.Keys(r.find(repo).tags))
}

// Has says whether a repository has a blob or a manifest.
func (r *Registry) Has(repo string, d digest.Digest) bool {
	defer r.lock()()
	return r.find(repo).has(d)
}

func (p *repository) has(d digest.Digest) bool {
	_, blob := p.blobs[d]
	_, manifest := p.manifests[d]
	return blob || manifest
}

// SetPassword changes the user's, and ends all tokens.
func (r *Registry) SetPassword(password string) {
	defer r.lock()()
	r.options.Password = password
	clear(r.tokens)
}

// ExpireTokens ends all tokens before their time.
func (r *Registry) ExpireTokens() {
	defer r.lock()()
	clear(r.tokens)
}

// Refill makes all of Options.PullLimit remain again.
func (r *Registry) Refill() {
	defer r.lock()()
	r.pulls = 0
}

// Requests answers "GET /v2/a/tags/list" and the like for all so far, but for those that lacked a login.
func (r *Registry) Requests() []string {
	defer r.lock()()
	return slices.Clone(r.requests)
}

// Count counts those of Requests that have a method, and a part in their path. Empty strings fit all.
func (r *Registry) Count(method, pathPart string) (n int) {
	for _, request := range r.Requests() {
		if m, path, _ := strings.Cut(request, " "); fits(method, pathPart, m, path) {
			n++
		}
	}
	return n
}

func fits(wantMethod, pathPart, method, path string) bool {
	return (wantMethod == "" || wantMethod == method) && strings.Contains(path, pathPart)
}

// Logins counts the requests for tokens, refused ones too.
func (r *Registry) Logins() int {
	defer r.lock()()
	return r.logins
}

// BytesSent counts those of the bodies of blobs and manifests.
func (r *Registry) BytesSent() int64 { return r.sent.Load() }
