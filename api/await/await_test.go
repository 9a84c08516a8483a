package await

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// fixture has an image that a policy is waiting for. It implements a ledger that fills in origins, counts proposals, and can
// simulate the loss of the leader.
type fixture struct {
	*testing.T
	*meta.Solo
	waiting    meta.Ledger
	digest     []byte
	proposals  atomic.Int64
	leaderless atomic.Bool
	// loseLeader simulates the loss of the leader after the first proposal.
	loseLeader bool
}

const body = `{"config":{"mediaType":"application/vnd.oci.image.config.v1+json"}}`

func withFixture(t *testing.T, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		sum := sha256.Sum256([]byte(body))
		r := &fixture{T: t, digest: append([]byte{1}, sum[:]...)}
		r.Solo = metatest.NewSolo(t, metatest.Now)
		r.waiting = Ledger(r)
		r.do(`set_scanners {scanners {name: "s"}}`)
		r.do(`set_verdict_policy {policy {gates {name: "g" repositories: "a" tags: "prod" severity: SEVERITY_HIGH}}}`)
		r.must(r.move(t.Context(), "dev"))
		r.proposals.Store(0)
		test(r)
	})
}

func (r *fixture) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *fixture) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if r.leaderless.Load() {
		return nil, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no leader")
	}
	if r.proposals.Add(1); c.GetEnvelope().GetOrigin() != nil {
		return nil, errors.New("a command was used twice")
	}
	result, err := r.Solo.Propose(ctx, c)
	c.Envelope.Origin = &metav1.Origin{Sequence: 1}
	if r.loseLeader && r.proposals.Load() == 1 {
		r.leaderless.Store(true)
	}
	return result, err
}

func (r *fixture) do(text string) {
	c := &metav1.Command{}
	r.must(prototext.Unmarshal([]byte(text), c))
	if report := c.GetPutReport(); report != nil {
		report.Digest = r.digest
	}
	_, err := r.Solo.Propose(r.Context(), c)
	r.must(err)
}

func (r *fixture) scan(findings string) {
	r.do(fmt.Sprintf(`put_report {repository: "a" scanner: "s" %s report {outcome: SCAN_OUTCOME_DONE}}`, findings))
}

func (r *fixture) move(ctx context.Context, tag string) error {
	_, err := r.waiting.Propose(ctx, &metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: &metav1.PutManifest{
		Repository: "a", Digest: r.digest, MediaType: meta.MediaTypeImage, Body: []byte(body), Size: int64(len(body)), Tags: []string{tag},
	}}})
	return err
}

func (r *fixture) begin() <-chan error {
	done := make(chan error, 1)
	go func() { done <- r.move(r.Context(), "prod") }()
	synctest.Wait()
	return done
}

func (r *fixture) wanted() int {
	v := r.State().View()
	defer v.Close()
	all, err := v.Wanted(metav1.Examination_EXAMINATION_SCAN, 9)
	r.must(err)
	return len(all)
}

func (r *fixture) wantResult(err error, kind metav1.Kind, since time.Time, least, most time.Duration, proposals int64) {
	r.Helper()
	if took := time.Since(since); meta.KindOf(err) != kind || (err == nil) != (kind == 0) || took < least || took > most || r.proposals.Load() != proposals {
		r.Errorf("got %v after %v and %d proposals, expected %v after %v to %v and %d", err, took, r.proposals.Load(), kind, least, most, proposals)
	}
}

func TestTagMoveRequestsScanAndResumesWithResult(t *testing.T) {
	for _, c := range []struct {
		findings  string
		kind      metav1.Kind
		proposals int64
	}{{"", 0, 3}, {`add {id: "CVE-1" severity: SEVERITY_HIGH}`, metav1.Kind_KIND_DENIED, 2}} {
		withFixture(t, func(r *fixture) {
			done := r.begin()
			if r.wanted() != 1 {
				t.Error("nothing was asked for")
			}
			time.Sleep(20 * time.Second)
			r.scan(c.findings)
			since := time.Now()
			r.wantResult(<-done, c.kind, since, 0, maxPoll, c.proposals)
		})
	}
}

func TestWaitTimesOutWithoutFurtherProposals(t *testing.T) {
	for deadline, took := range map[time.Duration]time.Duration{time.Minute: Longest, 30 * time.Second: 25 * time.Second, 2 * time.Second: time.Second} {
		withFixture(t, func(r *fixture) {
			ctx, cancel := context.WithTimeout(r.Context(), deadline)
			defer cancel()
			since := time.Now()
			r.wantResult(r.move(ctx, "prod"), metav1.Kind_KIND_PENDING, since, took, took, 2)
		})
	}
}

func TestWaitSurvivesLeaderChange(t *testing.T) {
	withFixture(t, func(r *fixture) {
		r.loseLeader = true
		done := r.begin()
		time.Sleep(5 * time.Second)
		r.leaderless.Store(false)
		if time.Sleep(requestInterval + maxPoll); r.wanted() != 1 {
			t.Error("the new leader was not asked")
		}
		r.scan("")
		since := time.Now()
		r.wantResult(<-done, 0, since, 0, maxPoll, 3)
	})
}

func TestRequestOverWaiterLimitFailsImmediately(t *testing.T) {
	withFixture(t, func(r *fixture) {
		var waiters sync.WaitGroup
		for range Places {
			done := r.begin()
			waiters.Go(func() { <-done })
		}
		since := time.Now()
		r.wantResult(r.move(r.Context(), "prod"), metav1.Kind_KIND_PENDING, since, 0, 0, Places+2)
		r.must(r.move(r.Context(), "dev"))
		r.scan("")
		waiters.Wait()
		if n := r.waiting.(*waitingLedger).room.waiters.Load(); n != 0 {
			t.Errorf("%d places are still taken", n)
		}
	})
}
