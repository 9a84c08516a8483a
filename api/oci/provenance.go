package oci

import (
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// provenance is what the mirror of another Pontoon says of the tag that it writes or deletes; nil for all other clients.
func (c *call) provenance() *metav1.Provenance {
	said := c.r.Header[meta.HeaderWritten]
	if len(said) == 0 {
		return nil
	}
	p, ok := meta.ParseWritten(said[0])
	if ok {
		p.Relayed = true
	}
	return p
}

// tellWritten answers a mirror that asks when a tag was written, and says whether one did. Its look is no pull.
func (c *call) tellWritten(tag *metav1.Tag) bool {
	asked := len(c.r.Header[meta.HeaderWritten]) > 0
	if asked {
		c.set(meta.HeaderWritten, meta.FormatWritten(meta.ProvenanceOf(tag)))
	}
	return asked
}
