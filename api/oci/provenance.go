package oci

import (
	"cmp"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// provenance returns the origin that another Pontoon's mirror sends with a tag write or deletion. It is nil for other
// clients.
func (c *call) provenance() *metav1.Provenance {
	values := c.r.Header[meta.HeaderWritten]
	if len(values) == 0 {
		return nil
	}
	p, ok := meta.ParseWritten(values[0])
	if ok {
		p.Relayed = true
	}
	return p
}

// placeImportAfterDeletion sets the write time of an imported tag to just after that tag's last deletion, if it is
// earlier. An import sends the original time, so mirrors would otherwise consider a deleted and reimported tag older than
// the value that they copied before.
func (c *call) placeImportAfterDeletion(written *metav1.Provenance, tags []string) error {
	if written == nil || c.r.Header.Get(meta.HeaderJob) != meta.JobImport {
		return nil
	}
	return c.view(false, func(v *meta.View) error {
		for _, tag := range tags {
			deleted, err := v.TagDeletionTime(c.name, tag)
			if err != nil {
				return err
			}
			written.Time = max(written.GetTime(), deleted+1)
		}
		return nil
	})
}

// recordImportSource adds the repository from which an import copies a tag to the provenance, so that no mirror copies the tag back.
// Without a stored push time, a source would make that time unknown.
func (c *call) recordImportSource(env *metav1.Envelope) error {
	source := c.r.Header.Get(meta.HeaderImportedFrom)
	if source == "" || env.GetJob() != meta.JobImport {
		return nil
	}
	return c.view(false, func(v *meta.View) error {
		if v.RecordsPushTimes() {
			env.Provenance = cmp.Or(env.GetProvenance(), &metav1.Provenance{})
			env.Provenance.Source = meta.ImportSourcePrefix + meta.ClientText(source)
		}
		return nil
	})
}

// claimedPushTime returns the push time that a mirror or an import sends with a tag. It is nil for other clients, and
// while the cluster's command version does not support push times. The state machine decides whether the caller may set
// it.
func (c *call) claimedPushTime() (claim *metav1.PushTime, err error) {
	claim = meta.ParsePushed(c.r.Header.Get(meta.HeaderPushed))
	if claim == nil {
		return nil, nil
	}
	err = c.view(false, func(v *meta.View) error {
		if !v.RecordsPushTimes() {
			claim = nil
		}
		return nil
	})
	return claim, err
}

// mayCorrectPushTime reports whether the caller is a mirror that requests a tag's times and may correct its push time,
// which requires delete permission.
func (c *call) mayCorrectPushTime(v *meta.View) bool {
	return len(c.r.Header[meta.HeaderWritten]) > 0 && v.RecordsPushTimes() &&
		c.Access.Allows(c.identity, policy.Access{Repository: c.name, Verb: policy.Delete})
}

// setTagTimeHeaders sends a tag's write and push times if a mirror requested them, and reports whether one did. Such a
// request is not a pull.
func (c *call) setTagTimeHeaders(info *manifestInfo) bool {
	requested := len(c.r.Header[meta.HeaderWritten]) > 0
	if requested {
		c.setHeader(meta.HeaderWritten, meta.FormatWritten(meta.ProvenanceOf(info.tag)))
		c.setHeader(meta.HeaderPushed, meta.FormatPushed(meta.PushTimeOf(info.tag)))
	}
	if info.writable {
		c.setHeader(meta.HeaderPushedWritable, "true")
	}
	return requested
}

// reportQueuedDeletion sends a mirror the time at which a missing tag was deleted, so that the mirror does not copy the tag back before
// the deletion has reached its cluster.
func (c *call) reportQueuedDeletion(tag string) error {
	return c.Ledger.View(c.r.Context(), meta.Read{Local: true}, func(v *meta.View) error {
		deletion, err := v.Mirrors().QueuedDeletion(c.name, tag)
		if deletion != nil {
			c.w.Header().Set(meta.HeaderWritten, meta.FormatWritten(deletion))
		}
		return err
	})
}
