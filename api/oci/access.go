package oci

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Access finds out who sends a request, and turns away who may not. An identity with a Subject is judged again by each View and
// command of the request. Safe for concurrent use.
type Access interface {
	// Authorize answers who sends r, if they may do all that is asked; nothing
	// asked means "who has logged in, if login is required". A refusal is a *meta.Error of
	// KIND_UNAUTHENTICATED or KIND_DENIED; an error in the chain that has
	// the method Challenge() []string gives the values of WWW-Authenticate.
	Authorize(r *http.Request, asked ...policy.Access) (policy.Identity, error)
	// Allows says the same of one thing quietly, without a challenge.
	Allows(id policy.Identity, a policy.Access) bool
}

// challenger is an Access that adds its challenge to a refusal of a View or a command: a login may end after Authorize.
type challenger interface {
	Challenge(r *http.Request, err error, asked ...policy.Access) error
}

func (c *call) authorize(verb policy.Verb) (err error) {
	if verb != "" {
		c.asked = []policy.Access{{Repository: c.name, Verb: verb}}
	}
	if c.who, err = c.Access.Authorize(c.r, c.asked...); c.who.Warning != "" {
		c.warn(c.who.Warning)
	}
	return err
}

// judge asks the state that is read (META-8), unless the door has asked this very one.
func (c *call) judge(v *meta.View) error {
	if c.scanning() {
		return c.judgeScanner(v)
	}
	if c.who.Judged != 0 && c.who.Judged == v.Index() {
		return nil
	}
	return v.Access().Judge(c.who, c.asked...)
}

func (c *call) challenged(err error) error {
	if access, ok := c.Access.(challenger); ok {
		return access.Challenge(c.r, err, c.asked...)
	}
	return err
}

// mayPush says whether the caller may push here, with this token or the next: clients look what is there with one for pulls (GC-8).
func (c *call) mayPush() bool {
	return c.Access.Allows(c.who, policy.Access{Repository: c.name, Verb: policy.Push})
}

// mayErase refuses a placeholder over a tag that the caller may not delete. When a DELETE fails, regctl pushes one over the tag
// and deletes that: it would be refused again, and leave the tag ruined. This prevents an accident; who may push may ruin a tag.
func (m pushedManifest) mayErase() error {
	if len(m.tagged) != 1 || !isPlaceholder(m.Body) {
		return nil
	}
	return m.view(false, func(v *meta.View) error {
		tag := m.tagged[0]
		if _, err := v.Tag(m.name, tag); meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
			return nil
		}
		rights, err := v.Access().Rights(m.who)
		if err != nil {
			return err
		}
		return v.Access().Guard(rights, m.name).DropTag(tag)
	})
}

// isPlaceholder says whether an image's only layer claims to be an archive, and is the two bytes {}.
func isPlaceholder(body []byte) bool {
	var image ocispec.Manifest
	empty := ocispec.DescriptorEmptyJSON.Digest
	return bytes.Contains(body, []byte(empty)) && json.Unmarshal(body, &image) == nil && image.ArtifactType == "" && image.Config.Digest != empty &&
		len(image.Layers) == 1 && image.Layers[0].Digest == empty && strings.Contains(image.Layers[0].MediaType, ".tar")
}

// bookkeeper is the actor of what the node notes because of pulls, which need no right to write.
func bookkeeper() *metav1.Actor { return &metav1.Actor{Name: "system:pulls", Method: "system"} }
