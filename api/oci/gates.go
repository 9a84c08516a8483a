package oci

import (
	"net/http"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

// Apply judges gates when a tag moves (M18), and package push waits for what they miss. This file has what they do to a pull.

// judgePull passes over a scanner, which must get what it is to judge, and a HEAD by digest, by which pushers ask what they can
// leave out.
func (c *call) judgePull(v *meta.View, d meta.Digest) (meta.Pull, error) {
	if v.VerdictPolicy() == nil || c.scanning() {
		return meta.Pull{}, nil
	}
	tag, _, err := reference(c.ref) // a proxy looks by digest for what was asked by tag
	if err != nil || tag == "" && c.r.Method == http.MethodHead {
		return meta.Pull{}, err
	}
	return v.JudgePull(c.name, tag, d, time.Now().UnixNano())
}

// heed warns, or refuses. Builders ask HEAD before they push, and signers GET what they sign: neither is refused.
func (c *call) heed(p meta.Pull) error {
	if p.Refusal != nil && c.r.Method == http.MethodGet && !c.mayPush() {
		return p.Refusal
	}
	if p.Warning != "" {
		c.warn(p.Warning)
	}
	return nil
}
