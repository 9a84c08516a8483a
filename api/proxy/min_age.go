package proxy

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// This file implements the minimum age (PROXY-9). The node's clock only selects the moment at which admission is
// proposed. The state machine decides.

// followsWithDelay reports whether a tag is subject to a minimum age. The tag of a signature follows the upstream at once.
func (f *fetcher) followsWithDelay(tag string) bool {
	return f.from.Proxy.GetMinAge() > 0 && meta.SubjectOfTag(tag) == ""
}

// advance records that the upstream's tag points to latest, and returns the newest digest of the tag that may be served.
// admitted is false if there is none.
func (f *fetcher) advance(ctx context.Context, tag string, state tagState, latest meta.Digest) (_ meta.Digest, admitted bool, err error) {
	if latest != meta.LatestDigest(state.upstream) || state.upstream.GetMediaType() != "" { // Describe wrote that row
		if err := f.noteTag(ctx, &metav1.NoteUpstreamTag{Tag: tag, Digest: latest.Bytes()}); err != nil {
			return "", false, err
		}
		// Signatures are verified during the wait. If this job fails or is rejected, the first pull fetches them.
		key := "signatures " + string(latest)
		_, _ = f.platforms.join(f.Proxy, f.from, key, func(ctx context.Context, f *fetcher, _ *job[struct{}]) error {
			return f.FetchSignatures(ctx, f.from, latest, true)
		})
	}
	if state, err = f.readTag(ctx, tag); err != nil {
		return "", false, err
	}
	for _, d := range state.due {
		if d != latest {
			err = f.checkStillOffered(ctx, d)
		}
		if err == nil {
			err = f.Manifest(ctx, f.from, d) // it may have been evicted
		}
		if err == nil {
			err = f.proposeAdmission(ctx, d)
		}
		switch {
		case err == nil:
			return d, true, nil
		case isAbsentUpstream(err), isDeniedUpstream(err):
			err = f.noteTag(ctx, &metav1.NoteUpstreamTag{Tag: tag, Digest: latest.Bytes(), Withdrawn: d.Bytes()})
		case errors.As(err, new(tooEarlyError)):
			err = nil
		}
		if err != nil {
			return "", false, err
		}
	}
	return meta.Digest(state.cached.GetDigest()), state.cached != nil, nil
}

// tooEarlyError is the state machine's denial of an admission that this node's clock took to be due.
type tooEarlyError struct{ error }

func (e tooEarlyError) Unwrap() error { return e.error }

func (f *fetcher) proposeAdmission(ctx context.Context, d meta.Digest) error {
	admit := &metav1.AdmitImage{Repository: f.from.Repository, Digest: d.Bytes()}
	_, err := f.repo.Propose(ctx, &metav1.Command{Kind: &metav1.Command_AdmitImage{AdmitImage: admit}})
	if meta.KindOf(err) == metav1.Kind_KIND_DENIED {
		return tooEarlyError{err}
	}
	return err
}

// Admit admits a cached manifest whose meta.Wait is due. It returns nil if the manifest may be served.
func (p *Proxy) Admit(ctx context.Context, from *meta.Proxied, d meta.Digest) error {
	j, err := p.manifests.join(p, from, "admit "+string(d), func(ctx context.Context, f *fetcher, _ *job[struct{}]) error {
		ctx, cancel := context.WithTimeout(ctx, upstreamTimeout)
		defer cancel()
		if err := f.checkStillOffered(ctx, d); err != nil {
			return err
		}
		return f.proposeAdmission(ctx, d)
	})
	if err == nil {
		_, err = j.wait(ctx)
	}
	return err
}

// checkMinAge applies the minimum age as for a pull of the manifest d by a tag or digest. It fetches the manifest if
// necessary, which starts the wait.
func (p *Proxy) checkMinAge(ctx context.Context, from *meta.Proxied, reference string, d meta.Digest) error {
	if _, err := p.requireManifest(ctx, from, d); err != nil {
		return err
	}
	tag := reference
	if strings.Contains(reference, ":") {
		tag = ""
	}
	var wait meta.Wait
	err := p.viewLocal(ctx, func(v *meta.View) (err error) {
		wait, err = v.Proxies().Wait(from, tag, d, time.Now().UnixNano())
		return err
	})
	if err != nil || !wait.Due {
		return cmp.Or(err, wait.Denial)
	}
	return p.Admit(ctx, from, d)
}
