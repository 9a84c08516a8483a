package oci

import (
	"bytes"
	"net/http"
	"strings"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Access authenticates and authorizes requests. An identity with a Subject is authorized again by each View and command
// of the request. Implementations must be safe for concurrent use.
type Access interface {
	// Authorize returns the sender of r if the sender has all the requested permissions. With none requested, it only
	// checks for a login, if one is required. A denial is a *meta.Error of KIND_UNAUTHENTICATED or KIND_DENIED. If an
	// error in its chain has the method Challenge() []string, that method supplies the WWW-Authenticate values.
	Authorize(r *http.Request, required ...policy.Access) (policy.Identity, error)
	// Allows reports whether id has one permission. It produces no challenge.
	Allows(id policy.Identity, a policy.Access) bool
}

// challenger is an Access that can add a challenge to an error from a View or a command. A login may expire after
// Authorize.
type challenger interface {
	Challenge(r *http.Request, err error, required ...policy.Access) error
}

func (c *call) authorize(verb policy.Verb) (err error) {
	if verb != "" {
		c.required = []policy.Access{{Repository: c.name, Verb: verb}}
	}
	if c.identity, err = c.Access.Authorize(c.r, c.required...); c.identity.Warning != "" {
		c.warn(c.identity.Warning)
	}
	return err
}

// reauthorize checks the caller's permissions against the state being read (META-8). It skips the check if Config.Access
// authorized the request at the same log index.
func (c *call) reauthorize(v *meta.View) error {
	if c.isScanner() {
		return c.authorizeScanner(v)
	}
	if c.identity.Judged != 0 && c.identity.Judged == v.Index() {
		return nil
	}
	return v.Access().Judge(c.identity, c.required...)
}

func (c *call) withChallenge(err error) error {
	if access, ok := c.Access.(challenger); ok {
		return access.Challenge(c.r, err, c.required...)
	}
	return err
}

// mayPush reports whether the caller may push to the repository, whatever the token's scope. Clients check for existing
// content with a pull token before they push (GC-8).
func (c *call) mayPush() bool {
	pullOnly := c.pullOnly || len(c.r.Header[meta.HeaderPullOnly]) > 0
	return !pullOnly && c.Access.Allows(c.identity, policy.Access{Repository: c.name, Verb: policy.Push})
}

// checkPlaceholder rejects a placeholder image pushed over a tag that the caller may not delete. When a DELETE fails,
// regctl pushes a placeholder over the tag and deletes that. The second DELETE would fail too and leave the tag broken.
// The check only prevents this accident: anyone who may push can overwrite a tag.
func (m pushedManifest) checkPlaceholder() error {
	if len(m.tags) != 1 || !isPlaceholder(m.Body) {
		return nil
	}
	return m.view(false, func(v *meta.View) error {
		tag := m.tags[0]
		if _, err := v.Tag(m.name, tag); meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
			return nil
		}
		rights, err := v.Access().Rights(m.identity)
		if err != nil {
			return err
		}
		return v.Access().Guard(rights, m.name).DropTag(tag)
	})
}

// isPlaceholder reports whether the image's only layer has an archive media type but consists of the two bytes "{}".
func isPlaceholder(body []byte) bool {
	var image ocispec.Manifest
	empty := ocispec.DescriptorEmptyJSON.Digest
	return bytes.Contains(body, []byte(empty)) && meta.UnmarshalManifest(body, &image) == nil &&
		image.ArtifactType == "" && image.Config.Digest != empty &&
		len(image.Layers) == 1 && image.Layers[0].Digest == empty && strings.Contains(image.Layers[0].MediaType, ".tar")
}

// pullsActor returns the actor for commands that result from pulls, since a puller needs no write permission.
func pullsActor() *metav1.Actor { return &metav1.Actor{Name: "system:pulls", Method: "system"} }
