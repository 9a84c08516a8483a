package proxy

import (
	"bytes"
	"compress/flate"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// This file records the upstream's complete lists and its missing signature tags in the metadata, so that every node can
// repeat those responses during an outage. Only a change costs a write.

// listing returns the recorded responses about a manifest, or about the repository if subject is empty. It returns nil if
// nothing can be recorded.
func (p *Proxy) listing(ctx context.Context, from *meta.Proxied, subject meta.Digest) (row *metav1.UpstreamListing, err error) {
	err = p.viewLocal(ctx, func(v *meta.View) (err error) {
		row, err = v.Proxies().Listing(from.Repository, subject)
		return err
	})
	return row, err
}

// record proposes a change of the recorded responses. A failure does not affect the client, and the next response of the
// upstream is recorded again.
func (p *Proxy) record(ctx context.Context, from *meta.Proxied, subject meta.Digest, change *metav1.RecordUpstream) {
	if p.cfg.ReadOnly != nil {
		return
	}
	change.Repository, change.Subject = from.Repository, subject.Bytes()
	command := &metav1.Command{Kind: &metav1.Command_RecordUpstream{RecordUpstream: change}}
	_, err := p.pusher.Into(from.Repository, systemCaller()).Propose(ctx, command)
	if err != nil && ctx.Err() == nil && !isUnknown(err) { // KIND_UNKNOWN: the content was evicted meanwhile
		p.cfg.Log.InfoContext(ctx, "a pull-through cache could not record a response of its upstream",
			"repository", from.Repository, "error", err)
	}
}

// recordList records a complete list. A list that is too long deletes the recorded one, which would never be updated again.
func recordList[T any](ctx context.Context, p *Proxy, from *meta.Proxied, subject meta.Digest, list []T) {
	row, err := p.listing(ctx, from, subject)
	if row == nil || err != nil {
		return
	}
	encoded, err := encodeList(list)
	if err != nil || len(encoded) > meta.MaxUpstreamList(subject) {
		encoded = nil
	}
	if !isSameList(encoded, row.GetList()) {
		p.record(ctx, from, subject, &metav1.RecordUpstream{Response: &metav1.RecordUpstream_List{List: encoded}})
	}
}

// isSameList compares two encoded lists. The compressed bytes of one list differ between releases of Go.
func isSameList(a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	plainA, errA := io.ReadAll(flate.NewReader(bytes.NewReader(a)))
	plainB, errB := io.ReadAll(flate.NewReader(bytes.NewReader(b)))
	return errA == nil && errB == nil && bytes.Equal(plainA, plainB)
}

func encodeList[T any](list []T) ([]byte, error) {
	var out bytes.Buffer
	w, err := flate.NewWriter(&out, flate.DefaultCompression)
	if err == nil {
		err = errors.Join(json.NewEncoder(w).Encode(append([]T{}, list...)), w.Close()) // nil and empty lists encode alike
	}
	return out.Bytes(), err
}

func decodeList[T any](encoded []byte) (list []T, err error) {
	err = json.NewDecoder(flate.NewReader(bytes.NewReader(encoded))).Decode(&list)
	return list, err
}

// ResolveTag is like Tag, but remembers that the upstream lacks a fallback or cosign tag of a cached manifest. If the
// upstream later fails, it returns KIND_UNKNOWN for that tag again, with a Doubt.
func (p *Proxy) ResolveTag(ctx context.Context, from *meta.Proxied, tag string, cached *metav1.Tag) (meta.Digest, Doubt, error) {
	subject := meta.SubjectOfTag(tag)
	if subject == "" {
		return p.Tag(ctx, from, tag, cached)
	}
	row, err := p.listing(ctx, from, subject)
	if err != nil {
		return "", Doubt{}, err
	}
	wait, wasAbsent := ctx, slices.Contains(row.GetAbsentTags(), tag)
	if wasAbsent && cached == nil {
		var cancel context.CancelFunc
		wait, cancel = context.WithTimeoutCause(ctx, listWait, unavailable(from, "does not respond in time"))
		defer cancel()
	}
	d, doubt, err := p.Tag(wait, from, tag, cached)
	switch {
	case err == nil && wasAbsent:
		p.record(ctx, from, subject, &metav1.RecordUpstream{Response: &metav1.RecordUpstream_PresentTag{PresentTag: tag}})
	case isAbsentUpstream(err) && !wasAbsent && row != nil:
		p.record(ctx, from, subject, &metav1.RecordUpstream{Response: &metav1.RecordUpstream_AbsentTag{AbsentTag: tag}})
	case wasAbsent && cached == nil && (meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE || isBlockedLocally(err)):
		absent := meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_TAG,
			"tag %s: the upstream of %s did not have it at the last check", tag, from.Proxy.GetRepositories())
		return "", p.markStale(fmt.Errorf("%w, so its last response is repeated", err), 0), notFoundError{err: absent}
	}
	return d, doubt, err
}
