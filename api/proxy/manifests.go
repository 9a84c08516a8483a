package proxy

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// tagPatience is how long a tag that is here waits for the upstream's word. Its job goes on.
	tagPatience = 2 * time.Second
	// askTime bounds a job that fetches no layer. It ends before containerd gives up on the header of an answer, at 30 s.
	askTime = 25 * time.Second
	// noteEvery is how often the ledger hears that a tag was confirmed, if the proxy asks at every pull.
	noteEvery = time.Minute
	// skew is how far the leader's clock may be ahead of this node's. A confirmation that lies further ahead counts as old.
	skew = 5 * time.Second
	// tagTries is how often a tag is asked for that moves while it is fetched.
	tagTries = 3
)

// Doubt marks an answer that the upstream has not confirmed. The zero value is none.
type Doubt struct {
	// Why is a sentence for the client.
	Why string
	// Age is how long ago the upstream last confirmed it; 0 where that is not known.
	Age time.Duration
}

func (p *Proxy) doubt(why error, age time.Duration) Doubt {
	p.stale.Add(1)
	return Doubt{why.Error(), age}
}

func ageOf(tag *metav1.Tag) time.Duration { return time.Since(time.Unix(0, meta.Confirmed(tag))) }

// Fresh says whether a tag, which may be nil, is served without asking the upstream (PROXY-6).
func Fresh(from *meta.Proxied, tag *metav1.Tag) bool {
	age, fresh := ageOf(tag), time.Duration(from.Proxy.GetFresh())
	return tag != nil && fresh > 0 && age < fresh && age > -skew
}

// Tag answers the manifest of a tag that is not Fresh, and fetches it if need be. here is the tag's row, nil if there is none.
func (p *Proxy) Tag(ctx context.Context, from *meta.Proxied, tag string, here *metav1.Tag) (d meta.Digest, _ Doubt, err error) {
	j, err := p.tags.join(p, from, tag, func(ctx context.Context, e *errand, j *job[meta.Digest]) (err error) {
		j.result, err = e.revalidate(ctx, tag)
		return err
	})
	age, limit := max(ageOf(here), 0), time.Duration(from.Proxy.GetStale())
	usable := here != nil && (limit == 0 || age < limit)
	switch {
	case err != nil:
	case usable:
		d, err = j.within(ctx, from, tagPatience)
	default:
		d, err = j.wait(ctx)
	}
	switch {
	case err == nil || ctx.Err() != nil || absent(err) || here == nil:
		return d, Doubt{}, err
	case usable || keptHere(err):
		return meta.Digest(here.GetDigest()), p.doubt(err, age), nil
	case errors.As(err, new(limited)):
		return "", Doubt{}, err
	}
	return "", Doubt{}, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_PROXY,
		"tag %s: was last confirmed %s ago, and is served for %s: %v", tag, age.Round(time.Second), limit, err)
}

// keptHere says whether a rule of this cluster keeps a tag as it is, whatever the upstream says (META-10, META-13, META-15).
func keptHere(err error) bool {
	noun := meta.NounOf(err)
	return meta.KindOf(err) == metav1.Kind_KIND_IMMUTABLE || noun == metav1.Noun_NOUN_PIN || noun == metav1.Noun_NOUN_FREEZE
}

// errMoved is a tag that changed, here or there, while it was fetched.
var errMoved = errors.New("the tag moves while it is fetched")

func (e *errand) revalidate(ctx context.Context, tag string) (d meta.Digest, err error) {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	for range tagTries {
		if d, err = e.resolve(ctx, tag); !errors.Is(err, errMoved) {
			break
		}
	}
	return d, err
}

// resolve asks by HEAD, which Docker Hub does not count as a pull, and fetches by digest.
func (e *errand) resolve(ctx context.Context, tag string) (meta.Digest, error) {
	var row *metav1.Tag
	err := e.look(ctx, func(v *meta.View) (err error) {
		row, err = v.Tag(e.from.Repository, tag)
		_, err = there(err)
		return err
	})
	if err != nil || Fresh(e.from, row) { // another job has just ended, or another node's
		return meta.Digest(row.GetDigest()), err
	}
	head, err := e.client.HeadManifest(ctx, e.from.Upstream, tag)
	if err = e.asked(ctx, metav1.Noun_NOUN_TAG, "tag "+tag, err); absent(err) && row != nil {
		if refusal := e.follow(ctx, tag, row, ""); refusal != nil { // or the next outage would bring it back
			return "", refusal
		}
	}
	if err != nil {
		return "", err
	}
	d, err := meta.ParseDigest(head.Digest.String())
	if err != nil {
		return "", unavailable(e.from, "names tag "+tag+" by a digest that is not supported")
	}
	if d == meta.Digest(row.GetDigest()) && e.from.Proxy.GetFresh() == 0 && ageOf(row).Abs() < noteEvery {
		return d, nil
	}
	if d != meta.Digest(row.GetDigest()) {
		if err := e.Manifest(ctx, e.from, d); isUnknown(err) {
			return "", errMoved
		} else if err != nil {
			return "", err
		}
	}
	return d, e.follow(ctx, tag, row, d)
}

// follow tells the ledger what the upstream has said. The client is served although that fails, unless the tag is not to follow.
func (e *errand) follow(ctx context.Context, tag string, row *metav1.Tag, d meta.Digest) error {
	_, err := e.into.Propose(ctx, &metav1.Command{Kind: &metav1.Command_FollowTag{FollowTag: &metav1.FollowTag{
		Repository: e.from.Repository, Tag: tag, Digest: d.Bytes(), Before: row.GetDigest(),
	}}})
	switch {
	case err == nil || keptHere(err):
		return err
	case meta.KindOf(err) == metav1.Kind_KIND_PRECONDITION || isUnknown(err):
		return errMoved
	}
	e.notKept(ctx, "tag "+tag, err)
	return nil
}

func (e *errand) notKept(ctx context.Context, what string, why error) {
	if !errors.Is(ctx.Err(), context.Canceled) {
		e.unkept.Add(1)
		e.cfg.Log.WarnContext(ctx, "a pull-through cache could not store the fetched content, and will fetch it again", "repository", e.from.Repository, "what", what, "error", why)
	}
}

// Manifest returns when the repository has a manifest, as it is upstream. It does not wait for the manifest's layers or platforms.
func (p *Proxy) Manifest(ctx context.Context, from *meta.Proxied, d meta.Digest) error {
	err := p.manifest(ctx, from, d)
	if err == nil {
		p.prefetchPlatforms(ctx, from, d)
	}
	return err
}

func (p *Proxy) manifest(ctx context.Context, from *meta.Proxied, d meta.Digest) error {
	j, err := p.manifests.join(p, from, string(d), func(ctx context.Context, e *errand, j *job[struct{}]) error {
		ctx, cancel := context.WithTimeout(ctx, askTime)
		defer cancel()
		t := turn{errand: e, lock: lockName(from.Repository, d), had: func(v *meta.View) (bool, error) {
			row, err := v.Manifest(from.Repository, d)
			if row.GetLarge() {
				_, err = v.BlobLocation(d) // one that is lost is fetched again (BLOB-7)
			}
			return there(err)
		}}
		return t.take(ctx, func() error {
			err := e.fetchManifest(ctx, d)
			if err == nil {
				j.show() // nobody waits for the lock's release
			}
			return err
		})
	})
	if err == nil {
		_, err = j.wait(ctx)
	}
	return err
}

func (e *errand) fetchManifest(ctx context.Context, d meta.Digest) error {
	what := "manifest " + d.String()
	got, err := e.client.GetManifest(ctx, e.from.Upstream, d.String())
	if err := e.asked(ctx, metav1.Noun_NOUN_MANIFEST, what, err); err != nil {
		return err
	}
	e.manifestCount.fetched.Add(uint64(len(got.Body)))
	m, err := push.ParseManifest(d, got.MediaType, got.Body)
	if err != nil {
		return unavailable(e.from, fmt.Sprintf("has %s in a form that is not accepted here: %v", what, err))
	}
	return persist(ctx, func() error { return e.into.Put(ctx, m, nil, nil) }, func() bool { return true })
}

// persist repeats a push that a change of the leader, or a moment of the store, has ended, while its bytes are at hand.
func persist(ctx context.Context, keep func() error, atHand func() bool) (err error) {
	const tries = 3
	for i := 1; ; i++ {
		if err = keep(); i == tries || !passing(err) || !atHand() || !sleep(ctx, time.Duration(i)*time.Second) {
			return err
		}
	}
}
